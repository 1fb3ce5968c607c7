"""Run librdkafka's mock cluster, print its address, and publish a Cursus topic's records at a rate until killed.

Each value is preceded by its send time, as in `cursus-bench publish --rate`.
"""

import argparse
import json
import sys
import time
from itertools import cycle, islice
from pathlib import Path
from uuid import uuid4

from confluent_kafka import Producer
from cursus_consumer import Consumer

sys.path.append(str(Path(__file__).parent.parent))

from live import TIME_BYTES

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--brokers", required=True, help="the Cursus brokers to copy from")
parser.add_argument("--topic", required=True)
parser.add_argument("--records", type=int, required=True, help="how many records to copy and repeat")
parser.add_argument("--rate", type=int, required=True, help="records per second")
arguments = parser.parse_args()

records = []
with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=f"copy-{uuid4()}") as source:
    for record in islice(source, arguments.records):
        records.append((record.key, record.value))
        source.ack(record)
producer = Producer({"test.mock.num.brokers": 1, "linger.ms": 0, "log_level": 4})
brokers = producer.list_topics(arguments.topic).brokers.values()
print(json.dumps({"brokers": [f"{broker.host}:{broker.port}" for broker in brokers]}), flush=True)

begun = time.monotonic()
for number, (key, value) in enumerate(cycle(records)):
    due = begun + number / arguments.rate
    time.sleep(max(0, due - time.monotonic()))
    sent = time.time_ns() // 1000
    producer.produce(arguments.topic, value=sent.to_bytes(TIME_BYTES, "big") + value, key=key)
    producer.poll(0)
