"""confluent-kafka without a framework: a loop for work that only parses, and a thread pool for work that waits."""

from queue import SimpleQueue
from threading import Thread
from typing import Any

import orjson
from confluent_kafka import Consumer
from workload import CONCURRENCY, Workload, parsed

# `consume` waits for a full batch, so a longer timeout would delay the last records.
BATCH, POLL_TIMEOUT = 1000, 0.005


def loop(consumer: Consumer, workload: Workload) -> None:
    """Handle each record on the polling thread."""
    while True:
        records: list[Any] = consumer.consume(BATCH, POLL_TIMEOUT)
        for record in records:
            workload.handle(orjson.loads(record.value()))


def thread_pool(consumer: Consumer, workload: Workload) -> None:
    """Handle each key on one thread, whose queue has no limit."""

    def work(queue: SimpleQueue[Any]) -> None:
        while True:
            record = queue.get()
            workload.handle(orjson.loads(record.value()))

    queues: list[SimpleQueue[Any]] = [SimpleQueue() for _ in range(CONCURRENCY)]
    for queue in queues:
        Thread(target=work, args=(queue,), daemon=True).start()
    while True:
        for record in consumer.consume(BATCH, POLL_TIMEOUT):
            queues[hash(record.key()) % CONCURRENCY].put(record)


def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)
    consumer = Consumer(
        {
            "bootstrap.servers": arguments.brokers,
            "group.id": arguments.group,
            "auto.offset.reset": "earliest",
            "queued.min.messages": 1_000_000,
            "fetch.queue.backoff.ms": 10,
            "fetch.wait.max.ms": 10,
        }
    )
    consumer.subscribe([arguments.topic])
    if workload.waits:
        thread_pool(consumer, workload)
    else:
        loop(consumer, workload)


if __name__ == "__main__":
    main()
