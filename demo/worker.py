"""A consumer process of the demo, which processes batches and reports them to its parent.

It writes one JSON event per line to standard output. It closes when standard input ends, which also happens if the
parent dies.
"""

import argparse
import json
import sys
import threading
import time

from cursus_consumer import Batch, ClosedError, Consumer, RebalancingError, RetryableError


def emit(event: str, **fields: object) -> None:
    sys.stdout.write(json.dumps({"event": event, **fields}) + "\n")
    sys.stdout.flush()


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--group", required=True)
    parser.add_argument("--work-ms", type=float, default=0.0, help="how long a batch takes to process")
    options = parser.parse_args()

    consumer = Consumer(
        brokers=options.brokers.split(","),
        topic=options.topic,
        group_id=options.group,
        consumer_id="demo",
        group_protocol="cooperative",
        heartbeat_interval_ms=200,
        max_poll_records=500,
    )

    def stop_with_stdin() -> None:
        sys.stdin.read()
        # Unlike close, stop lets the current batch finish and be committed.
        consumer.stop()

    threading.Thread(target=stop_with_stdin, daemon=True).start()
    with consumer:
        work(consumer, options.work_ms / 1000)
    emit("closed", state=str(consumer.state))


def work(consumer: Consumer, seconds: float) -> None:
    owned: list[int] = []
    while True:
        try:
            batch = consumer.poll(timeout=0.2)
            now_owned = sorted(tp.partition for tp in consumer.assignment())
            if now_owned != owned and consumer.state == "running":
                owned = now_owned
                emit("assigned", partitions=owned)
            if not batch:
                continue
            time.sleep(seconds)
            read: dict[int, list[int]] = {}
            for record in batch:
                read.setdefault(record.partition, []).append(record.offset)
            # The records now count as processed, even if the commit fails.
            emit("processed", offsets={p: [o[0], o[-1], len(o)] for p, o in read.items()})
            commit(consumer, batch)
        except RebalancingError as error:
            emit("rebalanced", partitions=sorted(tp.partition for tp in error.stale))
        except RetryableError:
            continue
        except ClosedError:
            return


def commit(consumer: Consumer, batch: Batch) -> None:
    """Commit the batch, or report that its partitions were revoked and their new owners will process it again."""
    try:
        consumer.commit(batch)
    except RebalancingError as error:
        emit("refused", partitions=sorted(tp.partition for tp in error.stale), records=len(batch))


if __name__ == "__main__":
    main()
