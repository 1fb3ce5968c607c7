"""The service of the repository's README. Only if its handler waits does it get as many slots as the peers' workers."""

from typing import Any

import orjson
from cursus_consumer import Consumer, Record, serve_monitoring
from workload import CONCURRENCY, Workload, parsed


def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)
    slots: dict[str, Any] = {"concurrency": CONCURRENCY} if workload.waits else {}

    def process(record: Record) -> None:
        workload.handle(orjson.loads(record.value))

    consumer = Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group)
    serve_monitoring(consumer, "127.0.0.1:0")
    with consumer:
        consumer.stop_on_signals()
        consumer.run(process, ordering="key", dead_letter_topic=f"{arguments.topic}.failed", **slots)


if __name__ == "__main__":
    main()
