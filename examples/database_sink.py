"""Copies a topic into PostgreSQL exactly once. Set DATABASE_URL, and create these tables.

CREATE TABLE orders (key bytea, value bytea);
CREATE TABLE checkpoints (topic text, partition integer, checkpoint text, PRIMARY KEY (topic, partition));
"""

import os

import psycopg
from cursus_consumer import Batch, Consumer, TopicPartition, handler_context, is_network_error
from psycopg.errors import DiskFull, ReadOnlySqlTransaction

DATABASE_URL = os.environ["DATABASE_URL"]
LOAD = "SELECT checkpoint FROM checkpoints WHERE topic = %s AND partition = %s"
ADD = "INSERT INTO checkpoints VALUES (%s, %s, NULL) ON CONFLICT DO NOTHING"
REPLACE = """UPDATE checkpoints SET checkpoint = %s
             WHERE topic = %s AND partition = %s AND checkpoint IS NOT DISTINCT FROM %s"""


def load(partition: TopicPartition) -> str | None:
    """Return the partition's checkpoint, or None before its first write."""
    with psycopg.connect(DATABASE_URL, connect_timeout=10) as connection:
        row = connection.execute(LOAD, (partition.topic, partition.partition)).fetchone()
    return row[0] if row else None


def write(batch: Batch) -> None:
    """Replace the checkpoint and insert the records, in one transaction."""
    call = handler_context()
    topic, partition = batch[0].topic_partition
    with psycopg.connect(DATABASE_URL, connect_timeout=10) as connection:  # commits, unless the block raises
        connection.execute(ADD, (topic, partition))
        replaced = connection.execute(REPLACE, (call.checkpoint, topic, partition, call.previous_checkpoint))
        if replaced.rowcount == 0:
            raise RuntimeError("the database has another checkpoint")
        rows = [(record.key, record.value) for record in batch]
        connection.cursor().executemany("INSERT INTO orders VALUES (%s, %s)", rows)


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="database-sink") as consumer:
    consumer.stop_on_signals()
    outages = (is_network_error, DiskFull, ReadOnlySqlTransaction)  # a former primary is read-only
    consumer.run_batches(write, load_checkpoint=load, max_records=1000, max_wait=1.0, unavailable_on=outages)
