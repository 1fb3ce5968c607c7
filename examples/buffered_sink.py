"""Collects records in a buffer, writes them together, and then commits them.

    python examples/buffered_sink.py

It flushes when the buffer is full, after five seconds, and before its partitions are revoked.
It discards the records of lost partitions, which are delivered again.
"""

import time
from contextlib import suppress

from cursus_consumer import Batch, ClosedError, Consumer, Record, RetryableError, TopicPartition

buffer: list[Record] = []


def flush(consumer: Consumer, _partitions: object = None) -> None:
    """Write the buffered records, and commit only those."""
    batch = Batch(buffer)
    for record in batch:  # your bulk insert
        print(record.partition, record.offset, flush=True)
    buffer.clear()
    with suppress(RetryableError, ClosedError):  # at worst, the records are written again
        consumer.commit(consumer.owned(batch))


def discard(_consumer: Consumer, lost: list[TopicPartition]) -> None:
    """Drop the records that can no longer be committed."""
    buffer[:] = [record for record in buffer if record.topic_partition not in lost]


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="warehouse", commit_mode="manual") as consumer:
    consumer.stop_on_signals()
    try:
        consumer.on_revoked(flush)
        consumer.on_lost(discard)
        flushed = time.monotonic()
        while True:
            with suppress(RetryableError):
                buffer.extend(consumer.poll(timeout=1.0))
            if len(buffer) >= 1000 or time.monotonic() - flushed >= 5.0:
                flush(consumer)
                flushed = time.monotonic()
    except ClosedError:  # after stop
        pass
    finally:
        buffer.clear()  # after an error, closing would write these records again, too late to commit them
