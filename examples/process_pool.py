"""CPU-bound processing in a process pool: parallel across partitions, and in order within each.

    python examples/process_pool.py BROKERS TOPIC GROUP

- A partition is paused while a worker processes its batch. This preserves order and provides backpressure.
- Each batch is committed after its worker finishes. If the partition was revoked, the commit is rejected and the new
  owner processes the records again.
- The main process keeps polling, to stay in the group.
- Workers are spawned, because a forked child could inherit locks held by other threads.
"""

import signal
import sys
from concurrent.futures import Future, ProcessPoolExecutor
from contextlib import suppress
from multiprocessing import get_context
from zlib import crc32

from cursus_consumer import Batch, Consumer, MaxPollIntervalError, RebalancingError, TopicPartition


def work(batch: Batch) -> str:
    """Process records in order. This runs in a worker process, on a pickled copy of the batch."""
    checksum = 0
    for record in batch:
        checksum = crc32(record.value, checksum)
    return f"{checksum:08x}"


def main(brokers: str, topic: str, group: str) -> None:
    """Submit work until SIGTERM or Ctrl-C, then finish and commit the batches in progress."""
    stopping: list[int] = []
    for ending in (signal.SIGTERM, signal.SIGINT):
        signal.signal(ending, lambda number, _: stopping.append(number))
    running: dict[TopicPartition, tuple[Batch, Future[str]]] = {}
    with (
        ProcessPoolExecutor(mp_context=get_context("spawn")) as pool,
        Consumer(brokers=brokers, topic=topic, group_id=group, commit_mode="manual") as consumer,
    ):
        while running or not stopping:
            if stopping:
                with suppress(RebalancingError):
                    consumer.pause(consumer.assignment())
            try:
                # Use a short timeout, so that finished batches are committed promptly.
                batch = consumer.poll(timeout=0.05)
            except (RebalancingError, MaxPollIntervalError) as error:
                for partition in error.stale:
                    running.pop(partition, None)
                # A pause that came just after the rebalance has paused the new assignment.
                with suppress(RebalancingError):
                    consumer.resume(set(consumer.paused()) - set(running))
                continue
            for partition, part in batch.by_partition().items():
                # A rebalance may have revoked the partition since the poll. Its next owner reads these records again.
                with suppress(RebalancingError):
                    consumer.pause(partition)
                    running[partition] = part, pool.submit(work, part)
            for partition, (part, done) in list(running.items()):
                if done.done():
                    del running[partition]
                    finish(consumer, partition, part, done.result())


def finish(consumer: Consumer, partition: TopicPartition, part: Batch, result: str) -> None:
    """Commit a processed batch and resume its partition."""
    try:
        consumer.commit_async(part)
        consumer.resume(partition)
    except RebalancingError:
        return  # The next poll also reports the rebalance, with the revoked partitions.
    print(f"{partition}: {len(part)} records up to {part[-1].offset}, {result}", flush=True)


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: process_pool.py BROKERS TOPIC GROUP")
    main(*sys.argv[1:])
