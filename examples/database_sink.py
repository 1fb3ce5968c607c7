"""From a topic into a database, each record once: offsets are stored with the data, in the same transaction.

    python examples/database_sink.py BROKERS TOPIC GROUP orders.db
    python examples/database_sink.py BROKERS TOPIC GROUP postgresql://localhost/orders   # with psycopg installed

- The group shares out the partitions, and nothing else: where to go on stands in the database, and `on_assigned` seeks
  there. The broker's own offsets aren't used.
- A transaction moves a partition's offset from where this batch begins to where it ends. Where it isn't there any more,
  another member has written these records, and nothing of the batch is: a late worker harms nobody.
- Kill it at any moment, start it again, start several.
"""

import sqlite3
import sys
from contextlib import closing, suppress
from typing import Any

from cursus_consumer import Batch, Consumer, MaxPollIntervalError, RebalancingError, TopicPartition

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

            self.connection, self.place = psycopg.connect(database, autocommit=True), "%s"
            self.transaction = self.connection.transaction
            # Two that make the same table at once get into each other's way.
            tables = ["select pg_advisory_xact_lock(7)", *TABLES]
        else:
            self.connection, self.place = sqlite3.connect(database, timeout=30.0), "?"
            self.transaction = lambda: self.connection
        with self.transaction():
            for statement in tables:
                self.connection.execute(statement)

    def execute(self, statement: str, *values: object) -> Any:
        """Execute a statement that has a `?` for each value."""
        return self.connection.execute(statement.replace("?", self.place), values)

    def position(self, partition: TopicPartition) -> int:
        """Where to go on. The row is there from now on, for `store` to move."""
        with self.transaction():
            self.execute("insert into progress values (?, ?, 0) on conflict do nothing", *partition)
            (position,) = self.execute(
                "select position from progress where topic = ? and partition = ?", *partition
            ).fetchone()
        return int(position)

    def store(self, partition: TopicPartition, batch: Batch, begin: int) -> bool:
        """Store records and how far that is, or neither. False where somebody else was here first."""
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
    """Store until interrupted."""
    sink = Sink(database)
    stored: dict[TopicPartition, int] = {}
    consumer = Consumer(brokers=brokers, topic=topic, group_id=group, commit_mode="manual")
    with closing(sink.connection), consumer:

        def go_on(partition: TopicPartition) -> None:
            stored[partition] = sink.position(partition)
            consumer.seek(partition, stored[partition])

        def begin(_: Consumer, partitions: list[TopicPartition]) -> None:
            for partition in partitions:
                go_on(partition)

        consumer.on_assigned(begin)
        while True:
            try:
                for partition, part in consumer.poll().by_partition().items():
                    if sink.store(partition, part, stored[partition]):
                        stored[partition] = part[-1].offset + 1
                        print(f"{partition}: {len(part)} records up to {part[-1].offset}", flush=True)
                    else:
                        # Somebody was here first. Behind a rebalance this raises, and the partition is theirs.
                        go_on(partition)
            except (RebalancingError, MaxPollIntervalError):
                continue


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit("usage: database_sink.py BROKERS TOPIC GROUP DATABASE")
    with suppress(KeyboardInterrupt):
        main(*sys.argv[1:])
