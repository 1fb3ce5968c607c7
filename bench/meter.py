"""Arguments and measurements of the Python readers, which match those of the other languages."""

import argparse
import resource
import time
from collections.abc import Iterable


class Meter:
    """A measurement in progress. A reader starts it when the first records have arrived."""

    def __init__(self) -> None:
        self.usage = resource.getrusage(resource.RUSAGE_SELF)
        self.begun = time.perf_counter()

    def stop(self, records: int) -> dict[str, float]:
        """Return the resources used since the start."""
        seconds = time.perf_counter() - self.begun
        before, now = self.usage, resource.getrusage(resource.RUSAGE_SELF)
        return {
            "records": records,
            "seconds": seconds,
            "user_seconds": now.ru_utime - before.ru_utime,
            "system_seconds": now.ru_stime - before.ru_stime,
            "page_faults": now.ru_minflt - before.ru_minflt,
            "waits": now.ru_nvcsw - before.ru_nvcsw,
            "peak_bytes": now.ru_maxrss * 1024,
        }


def parsed(description: str | None, ways: Iterable[str]) -> argparse.Namespace:
    """Read a reader's command line."""
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("way", choices=ways, help="how to consume")
    parser.add_argument("work", help="what to do with each record or batch")
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--records", type=int, required=True)
    parser.add_argument("--group", required=True)
    return parser.parse_args()
