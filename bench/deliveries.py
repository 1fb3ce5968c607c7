"""Read the records of trickle.py in a loop, and print when each value was delivered, in microseconds."""

import argparse
import json
import time

from cursus_consumer import Consumer, load_settings


def main() -> None:
    """Print a line once the consumer has joined, and the times after the last record."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--records", type=int, required=True)
    parser.add_argument("--group", required=True)
    arguments = parser.parse_args()

    delivered: dict[str, int] = {}
    settings = load_settings(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=arguments.group)
    with Consumer(**settings) as consumer:
        consumer.start(10)
        print("started", flush=True)
        for record in consumer:
            delivered[record.value.decode()] = time.time_ns() // 1000
            consumer.ack(record)
            if len(delivered) == arguments.records:
                break
    print(json.dumps(delivered))


if __name__ == "__main__":
    main()
