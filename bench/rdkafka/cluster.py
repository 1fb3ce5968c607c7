"""Run librdkafka's mock cluster, filled to its retention limit. Print its address and wait until killed."""

import json
import signal
import sys

from confluent_kafka import Producer

topic, records, size = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
producer = Producer({"test.mock.num.brokers": 3, "queue.buffering.max.messages": 1_000_000})
for i in range(records):
    producer.produce(topic, value=b"v" * size, key=str(i))
producer.flush()
brokers = producer.list_topics().brokers.values()
print(json.dumps({"brokers": [f"{broker.host}:{broker.port}" for broker in brokers]}), flush=True)
signal.pause()
