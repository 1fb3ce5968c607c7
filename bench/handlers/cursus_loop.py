"""A plain loop, which is the equivalent of confluent-kafka's."""

import orjson
from cursus_consumer import Consumer
from workload import Workload, parsed


def main() -> None:
    """Run until the workload ends the process."""
    arguments = parsed()
    workload = Workload(arguments)
    with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group) as consumer:
        for record in consumer:
            workload.handle(orjson.loads(record.value))
            consumer.ack(record)


if __name__ == "__main__":
    main()
