"""A service with retries and a dead-letter topic, and with as many slots as the peers have workers."""

import orjson
from cursus_consumer import Consumer, Record
from workload import CONCURRENCY, Workload, parsed


def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)

    def handle(record: Record) -> None:
        workload.handle(orjson.loads(record.value))

    with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group) as consumer:
        consumer.run(handle, ordering="key", concurrency=CONCURRENCY, dead_letter_topic=f"{arguments.topic}.failed")


if __name__ == "__main__":
    main()
