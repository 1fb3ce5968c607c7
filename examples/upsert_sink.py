"""Copies orders into PostgreSQL, each once under its own id. Set DATABASE_URL, and create this table.

CREATE TABLE orders (id text PRIMARY KEY, value bytea);
"""

import json
import os

import psycopg
from cursus_consumer import Batch, Consumer, is_network_error
from psycopg.errors import DiskFull, ReadOnlySqlTransaction

DATABASE_URL = os.environ["DATABASE_URL"]


def write(batch: Batch) -> None:
    """Insert the orders that the table does not have yet."""
    rows = [(str(json.loads(value)["id"]), value) for value in batch.values()]
    with psycopg.connect(DATABASE_URL, connect_timeout=10) as connection:  # commits, unless the block raises
        connection.cursor().executemany("INSERT INTO orders VALUES (%s, %s) ON CONFLICT (id) DO NOTHING", rows)


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="upsert-sink") as consumer:
    consumer.stop_on_signals()
    outages = (is_network_error, DiskFull, ReadOnlySqlTransaction)  # a former primary is read-only
    consumer.run_batches(write, max_records=1000, max_wait=1.0, unavailable_on=outages)
