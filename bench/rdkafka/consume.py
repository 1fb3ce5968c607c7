"""The equivalent of ../poll.py for confluent-kafka-python."""

import json
import sys
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer

sys.path.append(str(Path(__file__).parent.parent))

from poll import Meter, parsed


def iterate(batch: list[Any]) -> None:
    """Read every value."""
    for record in batch:
        record.value()


def parse(batch: list[Any]) -> None:
    """Parse every value."""
    for record in batch:
        json.loads(record.value())


PROGRAMS = {"iterate": iterate, "parse": parse}


def main() -> None:
    """Read or parse every record's value, a thousand records at a time."""
    arguments = parsed(PROGRAMS)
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
        batch = consumer.consume(min(left, 1000), 10.0)
        PROGRAMS[arguments.program](batch)
        left -= len(batch)
        # Start after the first batch, which is not counted.
        if meter is None and left < arguments.records:
            meter, first = Meter(), left
    assert meter is not None
    print(json.dumps(meter.stop(first)))


if __name__ == "__main__":
    main()
