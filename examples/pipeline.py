"""Reads JSON orders, drops the free ones, adds the customer's country, and writes the rest to another topic.

    python examples/pipeline.py BROKERS TOPIC GROUP OUTPUT_TOPIC DEAD_LETTER_TOPIC

- Create both topics first. On a standalone broker, give the output topic `min_in_sync_replicas=1`.
- An order is committed only once the brokers have stored its output or its dead letter.
- An output keeps its order's key, and the outputs of one key stay in order.
- Each output is stored exactly once, even after a crash. `enrich` can still be called again for the same order.
- While the brokers cannot store outputs, the program waits, and gives up on no order.
- SIGTERM and Ctrl-C let the running handlers finish, and write their outputs.
"""

import json
import logging
import sys

from cursus_consumer import Consumer, PermanentError, Record

COUNTRIES = {"ann": "NO", "ben": "PT"}
"""Stands in for a database of customers."""


def enrich(record: Record) -> str | None:
    """Return the order with its customer's country, or None to write nothing."""
    try:
        order = json.loads(record.value)
        if order["amount"] == 0:
            return None
        country = COUNTRIES[order["customer"]]
    except (ValueError, KeyError, TypeError) as error:
        raise PermanentError("the order is not a JSON object with an amount and a known customer") from error
    return json.dumps(order | {"country": country})


def main(brokers: str, topic: str, group: str, output_topic: str, dead_letter_topic: str) -> None:
    """Enrich orders until SIGTERM or Ctrl-C."""
    with Consumer(brokers=brokers, topic=topic, group_id=group) as consumer:
        consumer.stop_on_signals()
        consumer.run(
            enrich, ordering="key", output_topic=output_topic, exactly_once=True, dead_letter_topic=dead_letter_topic
        )


if __name__ == "__main__":
    if len(sys.argv) != 6:
        sys.exit("usage: pipeline.py BROKERS TOPIC GROUP OUTPUT_TOPIC DEAD_LETTER_TOPIC")
    logging.basicConfig(level=logging.INFO, stream=sys.stdout)
    main(*sys.argv[1:])
