"""A service with ordering by key, retries, a dead-letter topic, health checks, metrics and a graceful shutdown.

Variables such as CURSUS_CONSUMER_BROKERS override its defaults, and MONITORING_ADDRESS sets the HTTP address.
"""

import logging
import os
import sys
from contextlib import closing

import cursus_consumer as cursus

DEFAULTS = cursus.ConsumerSettings(
    brokers=["127.0.0.1:9000"],
    group_id="billing",
    ordering="key",
    dead_letter_topic="orders.failed",
)


def process(record: cursus.Record) -> None:
    """Process an order. An empty one becomes a dead letter at once, and other errors are retried.

    Give each request that you add here a timeout, because nothing can interrupt a thread.
    """
    if not record.value:
        raise cursus.PermanentError("the order is empty")
    try:
        print(f"processed {record.topic_partition}@{record.offset}\n", end="", flush=True)
    except OSError as error:
        # Standard output stands in for a database. The run waits for it, and gives up on no record.
        raise cursus.UnavailableError("cannot write to standard output") from error


if __name__ == "__main__":
    logging.basicConfig(level=logging.INFO, stream=sys.stdout)
    settings = DEFAULTS | cursus.load_settings()
    if "topics" not in settings:
        settings.setdefault("topic", "orders")
    # `with consumer` would join the group at once. This way `run` joins, so a port that is taken or a dead-letter
    # topic that is missing causes no rebalance.
    with closing(cursus.Consumer(**settings)) as consumer:
        server = cursus.serve_monitoring(consumer, os.environ.get("MONITORING_ADDRESS") or "127.0.0.1:8000")
        consumer.stop_on_signals()
        logging.getLogger("orders").info("listening on http://%s", server.address)
        consumer.run(process)
