"""Handles orders concurrently, retries failures, and moves records that keep failing to a dead-letter topic.

    python examples/dead_letter.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC

- Records with the same key are handled in order. A retry delays only its own key.
- A failed record is committed only after its dead letter is written. If that write fails, the program ends and reads
  the record again after a restart. A crash between the write and the commit duplicates the dead letter.
- A dead letter has the original key and value, so it can be replayed. Its origin and cause are logged.
- SIGTERM and Ctrl-C let the running handlers finish.
"""

import json
import logging
import signal
import sys

from cursus_consumer import Consumer, Record
from cursus_consumer.testing import TransactionalWriter

logger = logging.getLogger("orders")


def process(record: Record) -> None:
    """Process an order. This may wait for a database or another service."""
    logger.info("processed order %s", json.loads(record.value)["id"])


def main(brokers: str, topic: str, group: str, dead_letter_topic: str) -> None:
    """Process records until SIGTERM or Ctrl-C."""
    writer = TransactionalWriter(brokers, "dead-letters")

    def write_dead_letter(record: Record, cause: Exception) -> None:
        writer.send(dead_letter_topic, record.value, key=record.key)
        logger.warning("moved %s@%d to %s: %s", record.topic_partition, record.offset, dead_letter_topic, cause)

    with Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        for number in (signal.SIGTERM, signal.SIGINT):
            signal.signal(number, lambda _number, _frame: consumer.stop())
        consumer.run(process, ordering="key", max_retries=2, handler_timeout=30, on_failure=write_dead_letter)


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit("usage: dead_letter.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC")
    logging.basicConfig(level=logging.INFO, stream=sys.stdout)
    main(*sys.argv[1:])
