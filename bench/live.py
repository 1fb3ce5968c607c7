"""Handle live records in a Python service, and print its context switches, CPU time and latency."""

import argparse
import json
import time
from collections.abc import Callable
from statistics import median
from threading import Event, Thread

from cursus_consumer import Consumer, Record
from meter import Meter

THREADS = 64
WARM_UP = 2.0
"""How long after the first record the measurement starts, in seconds."""
FIRST_RECORD_TIMEOUT = 30.0
TIME_BYTES = 8
"""Each value starts with its send time in microseconds, followed by JSON."""


class Measurement:
    """The handler's work, and a thread that measures the whole process. Both clients use it."""

    def __init__(self, seconds: int, stop: Callable[[], None]) -> None:
        self._delays: list[int] = []
        self._result: dict[str, float] | None = None
        self._has_record = Event()
        Thread(target=self._measure, args=(seconds, stop), daemon=True).start()

    def handle(self, value: bytes) -> None:
        """Note the record's latency, and parse its value."""
        sent = int.from_bytes(value[:TIME_BYTES], "big")
        self._delays.append(time.time_ns() // 1000 - sent)
        json.loads(value[TIME_BYTES:])
        if not self._has_record.is_set():
            self._has_record.set()

    def print_result(self) -> None:
        """Print the measurements, once the consumer has stopped."""
        if self._result is None:
            raise SystemExit("no records arrived during the measurement")
        print(json.dumps(self._result))

    def _measure(self, seconds: int, stop: Callable[[], None]) -> None:
        if self._has_record.wait(FIRST_RECORD_TIMEOUT):
            time.sleep(WARM_UP)
            first, meter = len(self._delays), Meter()
            time.sleep(seconds)
            if delays := self._delays[first:]:
                self._result = meter.stop(len(delays)) | {"p50_ms": median(delays) / 1000}
        stop()


def parsed() -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--group", required=True)
    parser.add_argument("--seconds", type=int, required=True)
    return parser.parse_args()


def main() -> None:
    """Measure a keyed handler."""
    arguments = parsed()
    brokers = arguments.brokers.split(",")
    consumer = Consumer(brokers=brokers, topic=arguments.topic, group_id=arguments.group, auto_offset_reset="latest")
    measurement = Measurement(arguments.seconds, consumer.stop)

    def handle(record: Record) -> None:
        measurement.handle(record.value)

    with consumer:
        consumer.run(handle, ordering="key", concurrency=THREADS)
    measurement.print_result()


if __name__ == "__main__":
    main()
