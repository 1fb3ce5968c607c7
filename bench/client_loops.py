"""The loops that clients.py compares. Each reads a topic once, parses every value, and commits as it does by default.

The time runs from constructing the consumer to parsing the last record. Starting at the first record would leave out
whatever a client has prefetched by then.
"""

import argparse
import json
from itertools import islice

import cursus
from cursus_consumer import Consumer
from meter import Meter


def finish(meter: Meter, parsed: int, records: int) -> dict[str, float]:
    """Return the measurement of a loop that had to parse this many records."""
    if parsed < records:
        raise SystemExit(f"the loop ended after {parsed} of {records} records: check the brokers, and run it again")
    return meter.stop(parsed)


def with_cursus_consumer(arguments: argparse.Namespace) -> dict[str, float]:
    """Read with this package's default settings."""
    parsed = 0
    meter = Meter()
    with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group) as consumer:
        for record in islice(consumer, arguments.records):
            json.loads(record.value)
            consumer.ack(record)
            parsed += 1
        return finish(meter, parsed, arguments.records)


def with_cursus_client(arguments: argparse.Namespace) -> dict[str, float]:
    """Read with Cursus's client, which by default commits after every 100 records."""
    config = cursus.ConsumerConfig(
        brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group
    )
    if arguments.commit_batch_size is not None:
        config.commit_batch_size = arguments.commit_batch_size
    parsed = 0
    meter = Meter()
    with cursus.Consumer(config) as consumer:
        for message in islice(consumer, arguments.records):
            json.loads(message.payload)
            parsed += 1
        return finish(meter, parsed, arguments.records)


LOOPS = {"cursus-consumer": with_cursus_consumer, "cursus-client": with_cursus_client}


def main() -> None:
    """Measure one loop."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("client", choices=LOOPS)
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--records", type=int, required=True)
    parser.add_argument("--group", required=True)
    parser.add_argument("--commit-batch-size", type=int, help="that setting of cursus-client")
    arguments = parser.parse_args()
    print(json.dumps(LOOPS[arguments.client](arguments)))


if __name__ == "__main__":
    main()
