"""Run librdkafka's mock cluster, filled with a copy of a Cursus topic. Print its address and wait until killed."""

import argparse
import ctypes
import json
import signal
import sys
from itertools import islice
from uuid import uuid4

from confluent_kafka import Producer
from cursus_consumer import Consumer

BROKERS = 3
PRODUCER_TYPE = 0


def start_mock() -> str:
    """Start a cluster whose new groups form at once, and return its addresses.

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
    addresses: bytes = library.rd_kafka_mock_cluster_bootstraps(cluster)
    return addresses.decode()


parser = argparse.ArgumentParser(description=__doc__)
parser.add_argument("--brokers", required=True, help="the Cursus brokers to copy from")
parser.add_argument("--topic", required=True)
parser.add_argument("--records", type=int, required=True, help="how many records to copy")
arguments = parser.parse_args()

mock = start_mock()
producer = Producer({"bootstrap.servers": mock, "queue.buffering.max.messages": 1_000_000})
with Consumer(brokers=arguments.brokers.split(","), topic=arguments.topic, group_id=f"copy-{uuid4()}") as source:
    for record in islice(source, arguments.records):
        producer.produce(arguments.topic, value=record.value, key=record.key)
        source.ack(record)
producer.flush()
print(json.dumps({"brokers": mock.split(",")}), flush=True)
signal.pause()
