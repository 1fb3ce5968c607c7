"""CPU-bound processing on every core: worker processes handle the records, in order for each key.

    python examples/process_pool.py BROKERS TOPIC GROUP

Each record's value is a product name, which is matched against a catalogue. Create the topic TOPIC.failed first. It
gets the records that keep failing, that take longer than 30 s, or that crash their worker.

Each worker imports this file, so only imports and definitions may be outside the `__main__` guard.
"""

import logging
import os
import sys
from difflib import SequenceMatcher
from itertools import product

from cursus_consumer import Consumer, PermanentError, Record

catalogue: list[str] = []


def load_catalogue() -> None:
    """Run once in each worker. This is the place to load a model or to open a connection."""
    colours = ("black", "blue", "green", "red", "white")
    articles = ("backpack", "bicycle", "jacket", "kettle", "umbrella")
    catalogue.extend(f"{colour} {article}" for colour, article in product(colours, articles))


def match(record: Record) -> None:
    """Print the catalogue's closest entry. The worker flushes its output before the record can be committed."""
    if not record.value:
        raise PermanentError("the product name is empty")
    name = record.value.decode()
    closest = max(catalogue, key=lambda entry: SequenceMatcher(None, name, entry).ratio())
    # A single write, so that the lines of the workers do not mix.
    sys.stdout.write(f"{record.topic_partition}@{record.offset}: {closest}\n")


def main(brokers: str, topic: str, group: str) -> None:
    """Consume until SIGTERM or Ctrl-C, then finish and commit the calls in progress."""
    logging.basicConfig()
    with Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        consumer.stop_on_signals()
        consumer.run(
            match,
            # In a container, this counts the host's cores. Use the container's CPU limit instead.
            processes=os.cpu_count() or 1,
            initializer=load_catalogue,
            ordering="key",
            handler_timeout=30,
            dead_letter_topic=f"{topic}.failed",
        )


if __name__ == "__main__":
    if len(sys.argv) != 4:
        sys.exit("usage: process_pool.py BROKERS TOPIC GROUP")
    main(*sys.argv[1:])
