"""Handle a backlog with `run` from Python, and print what the consumer cost from its creation to its close.

`scaling.py` runs this. Environment variables give the settings and run options.
"""

import argparse
import itertools
import json

from cursus_consumer import Consumer, Record, load_settings
from meter import Meter


def main() -> None:
    """Measure one job."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("records", type=int, help="how many records the backlog has")
    parser.add_argument("--replay-at", type=int, help="each topic's last offset, at which to seek back to 0 once")
    arguments = parser.parse_args()
    replay_at = arguments.replay_at
    records = arguments.records if replay_at is None else 2 * arguments.records
    countdown = itertools.count(records - 1, -1)
    replayed: set[str] = set()

    def handle(record: Record) -> None:
        if record.offset == replay_at and record.topic not in replayed:
            replayed.add(record.topic)
            consumer.seek(record.topic_partition, 0)
        if not next(countdown):
            consumer.stop()

    meter = Meter()
    with Consumer(**load_settings()) as consumer:
        consumer.run(handle)
    print(json.dumps(meter.stop(records)))


if __name__ == "__main__":
    main()
