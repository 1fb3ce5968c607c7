"""Collects records in a buffer, writes them together, and then acknowledges them.

    python examples/buffered_sink.py

It flushes when the buffer is full, after five seconds, after an empty poll, and before its partitions are revoked.
"""

import time

from cursus_consumer import Batch, ClosedError, Consumer, Record, RetryableError

buffer: list[Record] = []


def flush(consumer: Consumer, _partitions: object = None) -> None:
    """Write the buffered records, and only then acknowledge them."""
    batch = Batch(buffer)
    for record in batch:  # your bulk insert
        print(record.partition, record.offset, flush=True)
    buffer.clear()
    consumer.ack(batch)


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="warehouse", commit_mode="ack") as consumer:
    consumer.stop_on_signals()
    try:
        consumer.on_revoked(flush)
        flushed = time.monotonic()
        while True:
            try:
                batch = consumer.poll(timeout=1.0)
            except RetryableError:
                continue
            buffer.extend(batch)
            # A stop and the end of a job wait for the acknowledgements, and polls are empty meanwhile.
            if len(buffer) >= 1000 or not batch or time.monotonic() - flushed >= 5.0:
                flush(consumer)
                flushed = time.monotonic()
    except ClosedError:  # after stop
        pass
    finally:
        buffer.clear()  # after an error, closing would call flush again with these records
