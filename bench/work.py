"""The work that the Python and asyncio readers perform on each record or batch. operations.py selects it by name."""

import argparse
import pickle
from collections import deque
from collections.abc import Callable
from functools import partial
from operator import attrgetter, methodcaller
from typing import Any

import orjson
from cursus_consumer import Batch, PermanentError, Record, caused_by, is_network_error, load_settings

Work = Callable[[Any], Any]

WRAPPED = RuntimeError("the order was not stored")
WRAPPED.__cause__ = ConnectionRefusedError()

# How long a handler waits for a record, in seconds.
DELAYS: dict[str, Callable[[Record], float]] = {
    "wait": lambda _: 0.01,
    "mix": lambda record: 0.05 if record.offset % 100 == 99 else 0,
}


def settings_of(arguments: argparse.Namespace) -> Any:
    """Return the consumer's arguments. Environment variables give the other settings and the run options."""
    settings = load_settings(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group)
    return {**settings, "value_deserializer": orjson.loads if arguments.work == "deserializer" else None}


def finisher(consumer: Any, name: str) -> Work:
    """Return what finishes a record or batch after this work."""
    finishes_itself = name.startswith(("commit-", "nack"))
    return nothing if finishes_itself else consumer.ack


def nothing(_: object) -> None:
    pass


def fail_one_in_50(error_type: type[Exception], record: Record) -> None:
    if record.offset % 50 == 49:
        raise error_type("the customer is unknown")


def read_records(batch: Batch) -> None:
    for record in batch:
        _ = record.value


def parse_records(batch: Batch) -> None:
    for record in batch:
        orjson.loads(record.value)


def index(batch: Batch) -> None:
    for place in range(len(batch)):
        _ = batch[place]


def calls(consumer: Any) -> dict[str, Work]:
    """Return the work that does not wait. `attrgetter` and `methodcaller` add less time than a lambda."""
    is_refused = caused_by(ConnectionRefusedError)
    kept: list[Record] = []
    recent: deque[Record] = deque(maxlen=1_000)
    latest: dict[bytes, Record] = {}

    def keep_latest(record: Record) -> None:
        latest[record.key] = record

    def pause_and_resume(record: Record) -> None:
        consumer.pause([record.topic_partition])
        consumer.resume([record.topic_partition])

    return {
        # For a record
        "value": attrgetter("value"),
        "deserializer": attrgetter("value"),
        "parse": lambda record: orjson.loads(record.value),
        "compute": lambda _: sum(range(1_000)),
        "fail": partial(fail_one_in_50, ValueError),
        "reject": partial(fail_one_in_50, PermanentError),
        "commit-async": consumer.commit_async,
        "pause-resume": pause_and_resume,
        "paused": lambda _: consumer.paused(),
        "subscription": lambda _: consumer.subscription(),
        "assignment": lambda _: consumer.assignment(),
        "position": lambda record: consumer.position(record.topic_partition),
        "group-metadata": lambda _: consumer.group_metadata(),
        "state": lambda _: (consumer.state, consumer.reached_end, consumer.fatal_error),
        "health": lambda _: consumer.health(),
        "stats": lambda _: consumer.stats(),
        "metrics": lambda _: consumer.metrics(),
        "fields": attrgetter("topic", "partition", "offset", "key", "value", "is_control"),
        "details": lambda record: record.details().event_type,
        "dead-letter": lambda record: record.dead_letter().original,
        "detach": methodcaller("detach"),
        "keep-all": kept.append,
        "keep-recent": recent.append,
        "keep-latest": keep_latest,
        "serialize": pickle.dumps,
        "serialize-and-load": lambda record: pickle.loads(pickle.dumps(record)),
        "is-network-error": lambda _: is_network_error(WRAPPED),
        "caused-by": lambda _: is_refused(WRAPPED),
        # For a batch
        "nothing": nothing,
        "records": read_records,
        "parse-records": parse_records,
        "index": index,
        "slice": lambda batch: batch[: len(batch) // 2],
        "by-partition": methodcaller("by_partition"),
        "keys": methodcaller("keys"),
        "values": methodcaller("values"),
        "offsets": attrgetter("offsets"),
        "arrow": methodcaller("__arrow_c_array__"),
        "owned": methodcaller("owned"),
        "next-offsets": methodcaller("next_offsets"),
        "batch-metadata": methodcaller("group_metadata"),
        "nack": consumer.nack,
        "seek": lambda batch: consumer.seek(batch[-1].topic_partition, batch[-1].offset + 1),
    }


def requests(consumer: Any) -> dict[str, Work]:
    """Return the work that waits for a broker. With an `AsyncConsumer`, its result must be awaited."""

    def commit_finished(batch: Batch) -> Any:
        consumer.ack(batch)
        return consumer.commit()

    return {
        # For a record
        "commit-record": consumer.commit,
        "committed": lambda record: consumer.committed(record.topic_partition),
        "lag": lambda _: consumer.lag(),
        "begin-offsets": lambda record: consumer.begin_offsets([record.topic_partition]),
        "end-offsets": lambda record: consumer.end_offsets([record.topic_partition]),
        "partitions-for": lambda record: consumer.partitions_for(record.topic),
        "describe-group": lambda _: consumer.describe_group(),
        # For a batch
        "commit-batch": consumer.commit,
        "commit-finished": commit_finished,
        "commit-offsets": lambda batch: consumer.commit(batch.next_offsets()),
    }
