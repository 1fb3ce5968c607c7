"""The equivalent of ../poll.py for confluent-kafka-python."""

import json
import sys
from pathlib import Path

from confluent_kafka import Consumer

sys.path.append(str(Path(__file__).parent.parent))

from poll import Meter, parsed


def main() -> None:
    """Take every record's value, a thousand records at a time."""
    arguments = parsed([])
    consumer = Consumer(
        {
            "bootstrap.servers": arguments.brokers,
            "group.id": arguments.group,
            "enable.auto.commit": False,
            "auto.offset.reset": "earliest",
        }
    )
    consumer.subscribe([arguments.topic])
    left, meter, first = arguments.records, None, 0
    while left > 0:
        for record in consumer.consume(1000, 10.0):
            record.value()
            left -= 1
        # Start after the first batch, which is not counted.
        if meter is None and left < arguments.records:
            meter, first = Meter(), left
    assert meter is not None
    print(json.dumps(meter.stop(first)))


if __name__ == "__main__":
    main()
