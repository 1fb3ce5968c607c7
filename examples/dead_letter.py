"""Handles orders concurrently, retries failures, and moves records that keep failing to a dead-letter topic.

    python examples/dead_letter.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC

- Records with the same key are handled in order. A retry delays only its own key, and a malformed order is not retried.
- Create the dead-letter topic first. A failed record is committed only after its dead letter is written.
- A dead letter keeps the original record, so it can be redriven. `cursus-consumer -J` shows its origin and cause.
- If a dependency is down, the program waits for it and gives up on no record.
- If more than a fifth of the records fail, the handler is probably at fault, so most of those wait too.
- SIGTERM and Ctrl-C let the running handlers finish.
"""

import json
import logging
import sys

from cursus_consumer import Consumer, PermanentError, Record, UnavailableError


def process(record: Record) -> None:
    """Process an order. This may wait for a database or another service, so give each request a timeout."""
    try:
        number = json.loads(record.value)["id"]
    except (ValueError, KeyError, TypeError) as error:
        raise PermanentError("the order is not a JSON object with an id") from error
    try:
        print(f"processed order {number}\n", end="", flush=True)
    except OSError as error:
        # Standard output stands in for a database. The run waits for it, and gives up on no record.
        raise UnavailableError("cannot write to standard output") from error


def main(brokers: str, topic: str, group: str, dead_letter_topic: str) -> None:
    """Process records until SIGTERM or Ctrl-C."""
    with Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        consumer.stop_on_signals()
        consumer.run(process, ordering="key", dead_letter_topic=dead_letter_topic)


if __name__ == "__main__":
    if len(sys.argv) != 5:
        sys.exit("usage: dead_letter.py BROKERS TOPIC GROUP DEAD_LETTER_TOPIC")
    logging.basicConfig(level=logging.INFO, stream=sys.stdout)
    main(*sys.argv[1:])
