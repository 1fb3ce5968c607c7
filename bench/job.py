"""Handle a backlog with `run` from Python, and print what the consumer cost from its creation to its close.

`scaling.py` runs this. Environment variables give the settings and run options.
"""

import itertools
import json
import sys

from cursus_consumer import Consumer, Record, load_settings
from meter import Meter


def main() -> None:
    """Stop after the number of records that the argument gives."""
    records = int(sys.argv[1])
    countdown = itertools.count(records - 1, -1)

    def handle(record: Record) -> None:
        _ = record.value
        if not next(countdown):
            consumer.stop()

    meter = Meter()
    with Consumer(**load_settings()) as consumer:
        consumer.run(handle)
    print(json.dumps(meter.stop(records)))


if __name__ == "__main__":
    main()
