"""Run one stage of stages.py from Python, and print what it cost from the consumer's creation to the run's end."""

import argparse
import itertools
import json
import time
from collections.abc import Callable

import orjson
from cursus_consumer import Consumer, Record, load_settings
from meter import Meter


def copy(record: Record) -> bytes:
    return record.value


def rewrite(record: Record) -> bytes:
    order = orjson.loads(record.value)
    order["country"] = "NO"
    encoded: bytes = orjson.dumps(order)
    return encoded


def stamp(_: Record) -> bytes:
    """Return the time in microseconds, as the values of `cursus-bench trickle` do."""
    return b"%d" % (time.time_ns() // 1000)


WORK: dict[str, Callable[[Record], bytes]] = {"copy": copy, "rewrite": rewrite, "stamp": stamp}


def main() -> None:
    """Measure one stage."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("work", choices=WORK)
    for name in ("brokers", "topic", "group", "output"):
        parser.add_argument(f"--{name}", required=True)
    parser.add_argument("--records", type=int, required=True)
    arguments = parser.parse_args()
    work = WORK[arguments.work]
    countdown = itertools.count(arguments.records - 1, -1)

    def handle(record: Record) -> bytes:
        if not next(countdown):
            consumer.stop()
        return work(record)

    meter = Meter()
    settings = load_settings(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group)
    with Consumer(**settings) as consumer:
        consumer.run(handle, ordering="key", output_topic=arguments.output)
        print(json.dumps(meter.stop(arguments.records)))


if __name__ == "__main__":
    main()
