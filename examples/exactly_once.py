"""An exactly-once consume-process-produce loop. exactly_once.rs is the Rust version.

    python examples/exactly_once.py BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID

A `read_committed` consumer of the output sees each result once, even if this program is killed and restarted with the
same arguments.

- Results and offsets are written in one transaction. The consumer itself commits nothing.
- Fence before joining. A killed run may have a commit in flight. Beginning a transaction fences that commit or waits
  for it, so the committed offsets cannot change after the consumer has fetched them.
- Offsets carry the batch's generation. Brokers reject a transaction from an older generation, whose partitions may have
  a new owner.
- A rejected batch needs no seek. All later batches of its generation are rejected too, and the next generation starts
  at the committed offsets.
- After a retryable error of the writer, such as an unknown commit outcome, it starts over: it fences, and joins again.
- Any other error ends the program. Restart it to recover.

Use one transactional id per process, because processes that share one fence each other. See docs/transactions.md.
"""

import signal
import sys
from contextlib import suppress

from cursus_consumer import Batch, BrokerResponseError, Consumer, Record, RetryableError
from cursus_consumer.testing import TransactionalWriter


def process(record: Record) -> str:
    """Compute a record's result. The writer requires text values, and keys without whitespace."""
    return f"{record.partition}/{record.offset} {record.value.decode(errors='replace').upper()}"


def is_stale_generation(error: BrokerResponseError, generation: int) -> bool:
    """Whether the group has a newer generation than the batch. Only then is it safe to skip the batch.

    A broker that just restarted may briefly report an older one or an unknown member. Continuing then would commit past
    the rejected batch.
    """
    if error.broker is None or error.broker.code != "GEN_MISMATCH":
        return False
    return int((error.broker.fields or {}).get("current", 0)) > generation


def transact(writer: TransactionalWriter, batch: Batch, output: str) -> None:
    """Write a batch's results and offsets in one transaction."""
    member = batch.group_metadata()
    if member is None:  # An empty batch.
        return
    try:
        with writer.transaction() as transaction:
            transaction.send_offsets(member, batch.next_offsets())
            for record in batch:
                transaction.publish(output, process(record), key=record.key)
    except BrokerResponseError as error:
        if not is_stale_generation(error, member.generation):
            raise
    else:
        print(f"{len(batch)} records of generation {member.generation}", flush=True)


def consume(brokers: str, topic: str, output: str, group: str, transactional_id: str) -> None:
    """Process records until the program is killed or an error requires a restart."""
    writer = TransactionalWriter(brokers.split(","), transactional_id)
    writer.begin()
    writer.abort()
    consumer = Consumer(
        brokers=brokers.split(","),
        topic=topic,
        group_id=group,
        commit_mode="manual",
        max_poll_records=50,  # Each batch becomes one transaction.
        heartbeat_interval_ms=500,  # Detect rebalances quickly, because transactions fail until then.
    )
    with consumer:
        while True:
            try:
                batch = consumer.poll()
            except RetryableError:
                continue
            transact(writer, batch, output)


def main(*arguments: str) -> None:
    """Consume until interrupted, starting over after each outage."""
    while True:
        try:
            consume(*arguments)
        except RetryableError as error:
            print(f"starting over: {error}", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) != 6:
        sys.exit("usage: exactly_once.py BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID")
    # Unlike stop_on_signals, an exception also ends a wait of the writer.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
