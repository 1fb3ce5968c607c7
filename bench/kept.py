"""Read a topic from Python, keep one record in 1,000, and print the memory that those hold. `memory.py` runs this."""

import argparse
import itertools
import json

from cursus_consumer import Consumer, Record


def main() -> None:
    """Measure one way to consume."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("way", choices=["loop", "batches", "partition", "key"], help="a loop, or a run's ordering")
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    arguments = parser.parse_args()
    calls = itertools.count()
    kept: list[Record] = []

    def process(record: Record) -> None:
        if next(calls) % 1_000 == 0:
            kept.append(record)

    brokers = arguments.brokers.split(",")
    with Consumer(brokers=brokers, topic=arguments.topic, group_id=arguments.way, stop_at_end=True) as consumer:
        if arguments.way == "loop":
            for record in consumer:
                process(record)
                consumer.ack(record)
        elif arguments.way == "batches":
            for batch in consumer.batches():
                for record in batch:
                    process(record)
                consumer.ack(batch)
        else:
            consumer.run(process, ordering=arguments.way)
    print(json.dumps({"records": len(kept), "held_bytes": consumer.stats().held_bytes}))


if __name__ == "__main__":
    main()
