"""The equivalent of ../live.py for confluent-kafka-python. Each key belongs to one thread of a pool."""

import sys
from pathlib import Path
from queue import SimpleQueue
from threading import Event, Thread
from typing import Any

from confluent_kafka import Consumer

sys.path.append(str(Path(__file__).parent.parent))

from live import THREADS, Measurement, parsed

# The mock cluster holds an empty fetch for this whole time, even if a record arrives. The default is 500 ms.
FETCH_WAIT_MS = 10


def main() -> None:
    """Measure the pool."""
    arguments = parsed()
    consumer = Consumer(
        {
            "bootstrap.servers": arguments.brokers,
            "group.id": arguments.group,
            "auto.offset.reset": "latest",
            "fetch.wait.max.ms": FETCH_WAIT_MS,
        }
    )
    consumer.subscribe([arguments.topic])
    stopped = Event()
    measurement = Measurement(arguments.seconds, stopped.set)

    def work(queue: SimpleQueue[Any]) -> None:
        while True:
            measurement.handle(queue.get().value())

    queues: list[SimpleQueue[Any]] = [SimpleQueue() for _ in range(THREADS)]
    for queue in queues:
        Thread(target=work, args=(queue,), daemon=True).start()
    while not stopped.is_set():
        record = consumer.poll(1.0)
        if record is not None and record.error() is None:
            queues[hash(record.key()) % THREADS].put(record)
    consumer.close()
    measurement.print_result()


if __name__ == "__main__":
    main()
