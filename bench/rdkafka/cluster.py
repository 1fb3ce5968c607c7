"""Run librdkafka's mock cluster, filled with a copy of a Cursus topic. Print its address and wait until killed."""

import argparse
import json
import signal
from itertools import islice
from uuid import uuid4

from confluent_kafka import Producer
from cursus_consumer import Consumer

parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--brokers", required=True, help="the Cursus brokers to copy from")
parser.add_argument("--topic", required=True)
parser.add_argument("--records", type=int, required=True, help="how many records to copy")
arguments = parser.parse_args()

producer = Producer({"test.mock.num.brokers": 3, "queue.buffering.max.messages": 1_000_000})
with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=f"copy-{uuid4()}") as source:
    for record in islice(source, arguments.records):
        producer.produce(arguments.topic, value=record.value, key=record.key)
producer.flush()
brokers = producer.list_topics().brokers.values()
print(json.dumps({"brokers": [f"{broker.host}:{broker.port}" for broker in brokers]}), flush=True)
signal.pause()
