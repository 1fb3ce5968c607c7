"""Read a topic once with confluent-kafka, and print the measurements of poll.py."""

import json
import os
import pickle
import time
from collections.abc import Callable
from operator import methodcaller
from queue import SimpleQueue
from threading import Thread
from typing import Any

import orjson
from confluent_kafka import Consumer, TopicPartition
from meter import Meter, parsed

Work = Callable[[Any], Any]

# Our defaults for the size of a batch, and for the concurrency of a keyed run.
BATCH, THREADS = 500, 16
POLL_TIMEOUT = 10.0
NO_RECORDS = f"no records arrived within {POLL_TIMEOUT} s"
# By default, librdkafka stops fetching for a second when it has 100,000 records, and requests wait behind an empty
# fetch. Its queue keeps its limit of 64 MiB, which is also ours.
TUNING = {"queued.min.messages": 1_000_000, "fetch.queue.backoff.ms": 10, "fetch.wait.max.ms": 10}


def fields(message: Any) -> tuple[object, ...]:
    return message.topic(), message.partition(), message.offset(), message.key(), message.value()


def read_records(messages: list[Any]) -> None:
    for message in messages:
        message.value()


def mix(message: Any) -> None:
    if message.offset() % 100 == 99:
        time.sleep(0.05)


def calls(consumer: Consumer) -> dict[str, Work]:
    """Return the equivalents of work.py."""

    def partitions_of(message: Any) -> list[TopicPartition]:
        return [TopicPartition(message.topic(), message.partition())]

    def commit_offsets(messages: list[Any]) -> None:
        last = {message.partition(): message for message in messages}
        offsets = [TopicPartition(each.topic(), each.partition(), each.offset() + 1) for each in last.values()]
        consumer.commit(offsets=offsets, asynchronous=False)

    return {
        # For a record
        "value": methodcaller("value"),
        "parse": lambda message: orjson.loads(message.value()),
        "mix": mix,
        "commit-async": lambda message: consumer.commit(message=message, asynchronous=True),
        "commit-record": lambda message: consumer.commit(message=message, asynchronous=False),
        "assignment": lambda _: consumer.assignment(),
        "position": lambda message: consumer.position(partitions_of(message)),
        "group-metadata": lambda _: consumer.consumer_group_metadata(),
        "committed": lambda message: consumer.committed(partitions_of(message)),
        "fields": fields,
        "details": lambda message: message.headers()[0][1],
        "serialize": lambda message: pickle.dumps(fields(message)),
        "serialize-and-load": lambda message: pickle.loads(pickle.dumps(fields(message))),
        # For a batch
        "nothing": len,
        "records": read_records,
        "keys": lambda messages: [message.key() for message in messages],
        "offsets": lambda messages: [message.offset() for message in messages],
        "commit-finished": lambda _: consumer.commit(asynchronous=False),
        "commit-offsets": commit_offsets,
    }


def poll(consumer: Consumer, work: Work, records: int) -> None:
    while records > 0:
        # `consume` waits for a full batch.
        messages = consumer.consume(min(BATCH, records), POLL_TIMEOUT)
        if not messages:
            raise SystemExit(NO_RECORDS)
        work(messages)
        records -= len(messages)


def loop(consumer: Consumer, work: Work, records: int) -> None:
    """Take the records in batches, which is faster than a `poll` for each."""

    def each(messages: list[Any]) -> None:
        for message in messages:
            work(message)

    poll(consumer, each, records)


def poll_one(consumer: Consumer, work: Work, records: int) -> None:
    for _ in range(records):
        message = consumer.poll(POLL_TIMEOUT)
        if message is None:
            raise SystemExit(NO_RECORDS)
        work((message,))


def pool(consumer: Consumer, work: Work, records: int) -> None:
    """Handle each key on one thread, whose queue has no limit."""

    def serve(queue: SimpleQueue[Any]) -> None:
        while (message := queue.get()) is not None:
            work(message)

    queues: list[SimpleQueue[Any]] = [SimpleQueue() for _ in range(THREADS)]
    threads = [Thread(target=serve, args=(queue,), daemon=True) for queue in queues]
    for thread in threads:
        thread.start()
    loop(consumer, lambda message: queues[hash(message.key()) % THREADS].put(message), records)
    for queue, thread in zip(queues, threads, strict=True):
        queue.put(None)
        thread.join()


WAYS = {"loop": loop, "poll": poll, "poll-one": poll_one, "pool": pool}


def main() -> None:
    """Measure one program."""
    arguments = parsed(__doc__, WAYS)
    settings = {"bootstrap.servers": arguments.brokers, "group.id": arguments.group, "auto.offset.reset": "earliest"}
    consumer = Consumer({**settings, **TUNING})
    consumer.subscribe([arguments.topic])
    work = calls(consumer)[arguments.work]
    poll_one(consumer, len, 1)
    meter, left = Meter(), arguments.records - 1
    WAYS[arguments.way](consumer, work, left)
    print(json.dumps(meter.stop(left)), flush=True)
    # Closing would wait for every queued commit.
    os._exit(0)


if __name__ == "__main__":
    main()
