"""Copies a topic into a database exactly once, by storing offsets in the same transaction as the data.

    python examples/database_sink.py BROKERS TOPIC GROUP orders.db
    python examples/database_sink.py BROKERS TOPIC GROUP postgresql://localhost/orders   # with psycopg installed

- The group only assigns partitions. `on_assigned` seeks to the offsets in the database, and the broker's committed
  offsets are not used.
- Each transaction advances the stored offset with a compare-and-swap. If another member has already written the
  records, the comparison fails and nothing is written, so a stale worker is harmless.
- You can kill and restart the program at any time, and run several instances.
"""

import sqlite3
import sys
from contextlib import closing, suppress
from typing import Any

from cursus_consumer import Batch, ClosedError, Consumer, RebalancingError, RetryableError, TopicPartition

TABLES = [
    """create table if not exists orders
        (topic text, partition integer, position bigint, key text, value text,
        primary key (topic, partition, position))""",
    """create table if not exists progress
        (topic text, partition integer, position bigint not null, primary key (topic, partition))""",
]


class Sink:
    """The tables, in SQLite or PostgreSQL."""

    def __init__(self, database: str) -> None:
        tables = TABLES
        self.connection: Any
        if database.startswith("postgresql://"):
            import psycopg

            self.connection, self.placeholder = psycopg.connect(database, autocommit=True), "%s"
            self.transaction = self.connection.transaction
            # Concurrent CREATE TABLE statements conflict in PostgreSQL, so take a lock first.
            tables = ["select pg_advisory_xact_lock(7)", *TABLES]
        else:
            self.connection, self.placeholder = sqlite3.connect(database, timeout=30.0), "?"
            self.transaction = lambda: self.connection
        with self.transaction():
            for statement in tables:
                self.connection.execute(statement)

    def execute(self, statement: str, *values: object) -> Any:
        """Execute a statement that has a `?` for each value."""
        return self.connection.execute(statement.replace("?", self.placeholder), values)

    def position(self, partition: TopicPartition) -> int:
        """Return the stored offset, creating the row that `store` updates if necessary."""
        with self.transaction():
            self.execute("insert into progress values (?, ?, 0) on conflict do nothing", *partition)
            (position,) = self.execute(
                "select position from progress where topic = ? and partition = ?", *partition
            ).fetchone()
        return int(position)

    def store(self, partition: TopicPartition, batch: Batch, begin: int) -> bool:
        """Store the records and the next offset atomically. Returns False if the stored offset is not `begin`."""
        with self.transaction():
            moved = self.execute(
                "update progress set position = ? where topic = ? and partition = ? and position = ?",
                batch[-1].offset + 1,
                *partition,
                begin,
            )
            if moved.rowcount != 1:
                return False
            for record in batch:
                content = record.key.decode(), record.value.decode()
                self.execute("insert into orders values (?, ?, ?, ?, ?)", *partition, record.offset, *content)
        return True


def main(brokers: str, topic: str, group: str, database: str) -> None:
    """Store until SIGTERM or Ctrl-C."""
    sink = Sink(database)
    stored: dict[TopicPartition, int] = {}
    consumer = Consumer(brokers=brokers, topic=topic, group_id=group, commit_mode="manual")
    with closing(sink.connection), consumer:

        def seek_to_stored(partition: TopicPartition) -> None:
            stored[partition] = sink.position(partition)
            consumer.seek(partition, stored[partition])

        def begin(_: Consumer, partitions: list[TopicPartition]) -> None:
            for partition in partitions:
                seek_to_stored(partition)

        consumer.on_assigned(begin)
        consumer.stop_on_signals()
        while True:
            try:
                for partition, part in consumer.poll().by_partition().items():
                    if sink.store(partition, part, stored[partition]):
                        stored[partition] = part[-1].offset + 1
                        print(f"{partition}: {len(part)} records up to {part[-1].offset}", flush=True)
                    else:
                        # Another member wrote these records. If the partition was revoked, the seek raises,
                        # but the rest of the batch must still be stored: it may not be delivered again.
                        with suppress(RebalancingError):
                            seek_to_stored(partition)
            except RetryableError:
                continue
            except ClosedError:
                break


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit("usage: database_sink.py BROKERS TOPIC GROUP DATABASE")
    main(*sys.argv[1:])
