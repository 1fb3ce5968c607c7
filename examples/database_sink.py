"""Copies a topic into PostgreSQL without duplicates. Set DATABASE_URL, and create these tables.

CREATE TABLE orders (key bytea, value bytea);
CREATE TABLE offsets (topic text, partition integer, next bigint NOT NULL, PRIMARY KEY (topic, partition));
"""

import os

import psycopg
from cursus_consumer import Batch, Consumer, is_network_error
from psycopg.errors import DiskFull, ReadOnlySqlTransaction

DATABASE_URL = os.environ["DATABASE_URL"]
# The update changes nothing, but locks the row until the transaction ends.
LOCK = """INSERT INTO offsets VALUES (%s, %s, 0)
          ON CONFLICT (topic, partition) DO UPDATE SET next = offsets.next RETURNING next"""
ADVANCE = "UPDATE offsets SET next = greatest(next, %s) WHERE topic = %s AND partition = %s"


def write(batch: Batch) -> None:
    """Insert the records that the database does not have yet, and store the next offset in the same transaction."""
    topic, partition = batch[0].topic_partition
    with psycopg.connect(DATABASE_URL, connect_timeout=10) as connection:  # commits, unless the block raises
        [(start,)] = connection.execute(LOCK, (topic, partition))
        rows = [(record.key, record.value) for record in batch if record.offset >= start]
        connection.cursor().executemany("INSERT INTO orders VALUES (%s, %s)", rows)
        connection.execute(ADVANCE, (batch[-1].offset + 1, topic, partition))


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="database-sink") as consumer:
    consumer.stop_on_signals()
    outages = (is_network_error, DiskFull, ReadOnlySqlTransaction)  # a former primary is read-only
    consumer.run_batches(write, max_records=1000, max_wait=1.0, unavailable_on=outages)
