"""Run librdkafka's mock cluster, filled with a copy of a Cursus topic. Print its address and wait until killed."""

import argparse
import ctypes
import json
import signal
import sys
from itertools import islice
from uuid import uuid4

from confluent_kafka import Consumer as KafkaConsumer
from confluent_kafka import Producer, TopicPartition
from cursus_consumer import Consumer

BROKERS = 3
PRODUCER_TYPE = 0
# The mock answers a fetch with the batches that were produced, so small ones would slow down the readers.
LARGE_BATCHES = {"linger.ms": 5_000, "queue.buffering.max.messages": 0}


def start_mock(topic: str, partitions: int) -> str:
    """Start a cluster with a topic, whose new groups form at once, and return its addresses.

    By default each group waits 3 s, which is longer than most measurements. Only the C API can change that.
    """
    library = ctypes.CDLL(sys.modules["confluent_kafka.cimpl"].__file__)
    library.rd_kafka_conf_new.restype = ctypes.c_void_p
    library.rd_kafka_new.restype = ctypes.c_void_p
    library.rd_kafka_mock_cluster_new.restype = ctypes.c_void_p
    library.rd_kafka_mock_cluster_bootstraps.restype = ctypes.c_char_p

    error = ctypes.create_string_buffer(512)
    error_size = ctypes.c_size_t(len(error))
    settings = ctypes.c_void_p(library.rd_kafka_conf_new())
    library.rd_kafka_conf_set(settings, b"log_level", b"4", error, error_size)
    client = ctypes.c_void_p(library.rd_kafka_new(PRODUCER_TYPE, settings, error, error_size))
    if not client:
        raise SystemExit(f"librdkafka did not start: {error.value.decode()}")
    cluster = ctypes.c_void_p(library.rd_kafka_mock_cluster_new(client, BROKERS))
    library.rd_kafka_mock_group_initial_rebalance_delay_ms(cluster, 0)
    library.rd_kafka_mock_topic_create(cluster, topic.encode(), partitions, BROKERS)
    addresses: bytes = library.rd_kafka_mock_cluster_bootstraps(cluster)
    return addresses.decode()


def check_retained(mock: str, topic: str, partitions: int) -> None:
    """Fail if the cluster has deleted records, for which its readers would wait forever."""
    consumer = KafkaConsumer({"bootstrap.servers": mock, "group.id": "unused"})
    for partition in range(partitions):
        oldest, _ = consumer.get_watermark_offsets(TopicPartition(topic, partition))
        if oldest > 0:
            raise SystemExit("the mock cluster cannot retain these records: use fewer, or more partitions")
    consumer.close()


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--brokers", required=True, help="the Cursus brokers to copy from")
parser.add_argument("--topic", required=True)
parser.add_argument("--records", type=int, required=True, help="how many records to copy")
arguments = parser.parse_args()

with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=f"copy-{uuid4()}") as source:
    partitions = len(source.partitions_for(arguments.topic))
    mock = start_mock(arguments.topic, partitions)
    producer = Producer({"bootstrap.servers": mock, **LARGE_BATCHES})
    for record in islice(source, arguments.records):
        event_type = record.details().event_type
        headers: dict[str, str | bytes | None] = {"event_type": event_type} if event_type else {}
        producer.produce(arguments.topic, record.value, record.key, partition=record.partition, headers=headers)
        source.ack(record)
producer.flush()
check_retained(mock, arguments.topic, partitions)
print(json.dumps({"brokers": mock.split(",")}), flush=True)
signal.pause()
