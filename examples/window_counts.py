"""Counts the records of each key and minute in the SQLite file counts.db, exactly once.

Each value is JSON with its time, such as {"time": "2026-05-04T12:30:59Z"}. All members must share the file.
"""

import json
import sqlite3
from collections.abc import Generator
from contextlib import closing, contextmanager
from datetime import UTC, datetime

from cursus_consumer import Batch, Consumer, Record, TopicPartition, handler_context

TABLES = [
    "counts (key BLOB, minute TEXT, count INTEGER NOT NULL, PRIMARY KEY (key, minute))",
    "rejected (value BLOB, cause TEXT)",
    "checkpoints (partition TEXT PRIMARY KEY, checkpoint TEXT)",
]
COUNT = "INSERT INTO counts VALUES (?, ?, 1) ON CONFLICT DO UPDATE SET count = count + 1"
REPLACE = "UPDATE checkpoints SET checkpoint = ? WHERE partition = ? AND checkpoint IS ?"


@contextmanager
def transaction() -> Generator[sqlite3.Connection]:
    """Take the database's write lock, and commit unless the block raises."""
    with closing(sqlite3.connect("counts.db")) as database, database:
        database.execute("BEGIN IMMEDIATE")
        yield database


def minute_of(record: Record) -> str:
    """Return the record's window. It must not depend on the clock, or a refill would count differently."""
    time = datetime.fromisoformat(json.loads(record.value)["time"])
    return time.astimezone(UTC).strftime("%Y-%m-%dT%H:%MZ")


def load(partition: TopicPartition) -> str | None:
    """Create the tables, and return the partition's checkpoint."""
    with transaction() as database:
        for table in TABLES:
            database.execute(f"CREATE TABLE IF NOT EXISTS {table}")
        row = database.execute("SELECT checkpoint FROM checkpoints WHERE partition = ?", [str(partition)]).fetchone()
    return row[0] if row else None


def write(batch: Batch) -> None:
    """Replace the checkpoint and count the records, in one transaction."""
    call = handler_context()
    partition = str(batch[0].topic_partition)
    with transaction() as database:
        database.execute("INSERT OR IGNORE INTO checkpoints VALUES (?, NULL)", [partition])
        if database.execute(REPLACE, (call.checkpoint, partition, call.previous_checkpoint)).rowcount == 0:
            raise RuntimeError("the database has another checkpoint")
        for record in batch:
            try:
                minute = minute_of(record)
            except (KeyError, OverflowError, TypeError, ValueError) as error:
                database.execute("INSERT INTO rejected VALUES (?, ?)", (record.value, repr(error)))
            else:
                database.execute(COUNT, (record.key, minute))


def is_busy_or_full(error: BaseException) -> bool:
    """Return True if the database is locked, or its disk is full."""
    return getattr(error, "sqlite_errorname", None) in ("SQLITE_BUSY", "SQLITE_FULL")


with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="counts-sink") as consumer:
    consumer.stop_on_signals()
    consumer.run_batches(write, load_checkpoint=load, max_records=1000, max_wait=1.0, unavailable_on=is_busy_or_full)
