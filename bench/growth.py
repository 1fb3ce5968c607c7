"""Process a backlog slowly from Python for a fixed time, and print how much the process grew. `memory.py` runs this."""

import argparse
import itertools
import json
import threading
import time
from pathlib import Path

from cursus_consumer import Consumer, Record

DELAY = 0.01


def memory(name: str) -> int:
    """Return a figure of this process in bytes. Unlike `ru_maxrss`, these do not start at the parent's peak."""
    fields = dict(line.split(":", 1) for line in Path("/proc/self/status").read_text().splitlines())
    return int(fields[name].split()[0]) * 1024


def main() -> None:
    """Measure one way to consume."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("way", choices=["loop", "partition", "key", "none"], help="a plain loop, or a run's ordering")
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--group", required=True)
    parser.add_argument("--seconds", type=float, required=True)
    arguments = parser.parse_args()
    calls = itertools.count()

    def process(record: Record) -> None:
        _ = record.value
        time.sleep(DELAY)
        next(calls)

    before = memory("VmRSS")
    with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group) as consumer:
        consumer.start(timeout=30.0)
        threading.Timer(arguments.seconds, consumer.stop, [1.0]).start()
        if arguments.way == "loop":
            for record in consumer:
                process(record)
                consumer.ack(record)
        else:
            consumer.run(process, ordering=arguments.way, concurrency=64, max_retries=3)
    print(json.dumps({"records": next(calls), "growth_bytes": memory("VmHWM") - before}))


if __name__ == "__main__":
    main()
