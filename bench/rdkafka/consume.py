"""The equivalent of ../poll.py for confluent-kafka-python."""

import json
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from queue import SimpleQueue
from threading import Thread
from typing import Any

from confluent_kafka import Consumer

sys.path.append(str(Path(__file__).parent.parent))

from poll import SHORT_DELAY, THREADS, Meter, Parser, parsed, selected_parser


def batches(consumer: Consumer, records: int) -> Iterator[list[Any]]:
    """Take this many records, a thousand at a time."""
    while records > 0:
        batch = consumer.consume(min(records, 1000), 10.0)
        records -= len(batch)
        yield batch


def iterate(consumer: Consumer, records: int) -> None:
    """Read every value."""
    for batch in batches(consumer, records):
        for record in batch:
            record.value()


def parse(loads: Parser, consumer: Consumer, records: int) -> None:
    """Parse every value."""
    for batch in batches(consumer, records):
        for record in batch:
            loads(record.value())


def thread_pool(consumer: Consumer, records: int) -> None:
    """Parse every value and wait. Each key belongs to one thread, whose queue has no limit."""

    def work(queue: SimpleQueue[Any]) -> None:
        while (record := queue.get()) is not None:
            json.loads(record.value())
            time.sleep(SHORT_DELAY)

    queues: list[SimpleQueue[Any]] = [SimpleQueue() for _ in range(THREADS)]
    threads = [Thread(target=work, args=(queue,), daemon=True) for queue in queues]
    for thread in threads:
        thread.start()
    for batch in batches(consumer, records):
        for record in batch:
            queues[hash(record.key()) % THREADS].put(record)
    for queue in queues:
        queue.put(None)
    for thread in threads:
        thread.join()


def main() -> None:
    """Measure one program."""
    arguments = parsed(["iterate", "parse", "wait"])
    programs: dict[str, Callable[[Consumer, int], None]] = {
        "iterate": iterate,
        "parse": partial(parse, selected_parser(arguments)),
        "wait": thread_pool,
    }
    consumer = Consumer(
        {
            "bootstrap.servers": arguments.brokers,
            "group.id": arguments.group,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([arguments.topic])
    # Start after the first batch, which is not counted.
    left = arguments.records - len(next(filter(None, batches(consumer, arguments.records))))
    meter = Meter()
    programs[arguments.program](consumer, left)
    print(json.dumps(meter.stop(left)))


if __name__ == "__main__":
    main()
