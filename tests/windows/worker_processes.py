"""A service with two worker processes, which prints the worker's process id for each record."""

import os
import sys

from cursus_consumer import Consumer


def handle(record):
    os.write(1, b"%d\n" % os.getpid())


if __name__ == "__main__":
    with Consumer(brokers=[sys.argv[1]], topic=sys.argv[2], group_id=sys.argv[3]) as consumer:
        consumer.stop_on_signals()
        consumer.run(handle, processes=2)
