"""The brokers under test: an embedded cluster, or the real Wire v1 broker that CURSUS_BROKER_BIN names."""

import os
import re
import socket
import struct
from contextlib import ExitStack, contextmanager
from pathlib import Path
from urllib.request import urlopen

from cursus_consumer.testing import EmbeddedCluster
from processes import TIMEOUT, eventually, running


class RealBroker:
    """The subset of `EmbeddedCluster` that the tests use. It reads offsets without any of the consumer's code."""

    def __init__(self, process, port, metrics_port):
        self.process, self.port, self.metrics_port = process, port, metrics_port
        self.brokers = [f"127.0.0.1:{port}"]

    def request(self, text):
        with socket.create_connection(("127.0.0.1", self.port), TIMEOUT) as connection:
            connection.sendall(struct.pack(">IH", len(text) + 2, 0) + text.encode())
            with connection.makefile("rb") as stream:
                reply = stream.read(int.from_bytes(stream.read(4), "big")).decode()
        assert "OK" in reply, f"{text}: {reply or 'no reply; these tests need a Wire v1 broker'}"
        return reply

    def create_topic(self, topic, partitions):
        eventually(lambda: self.request(f"CREATE topic={topic} partitions={partitions}"))

    def produce(self, topic, values, partition):
        for value in values:
            self.request(f"PUBLISH topic={topic} acks=1 producerId=p partition={partition} message={value}")

    def end_offsets(self, topic):
        found = re.findall(r"P(\d+):earliest=\d+:latest=(\d+)", self.request(f"LIST_OFFSETS topic={topic}"))
        return {int(partition): int(end) for partition, end in found}

    def committed(self, group, topic):
        request = f"FETCH_OFFSET topic={topic} group={group} partition="
        return {it: int(self.request(f"{request}{it}").removeprefix("OK offset=")) for it in self.end_offsets(topic)}

    def metrics(self):
        with urlopen(f"http://127.0.0.1:{self.metrics_port}/metrics", timeout=TIMEOUT) as response:
            return response.read().decode()

    def kill_broker(self, _index):
        self.process.kill()


@contextmanager
def start_brokers(folder):
    if not (binary := os.environ.get("CURSUS_BROKER_BIN")):
        with EmbeddedCluster() as cluster:
            yield cluster
        return
    # The broker needs its ports in advance.
    with ExitStack() as stack:
        servers = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(3)]
        port, health_port, metrics_port = (server.getsockname()[1] for server in servers)
    (folder / "broker.yaml").write_text(
        f"broker_port: {port}\nhealth_check_port: {health_port}\nlog_dir: data\n"
        f"enable_exporter: true\nexporter_port: {metrics_port}\ndisk_flush_interval_ms: 50\nlinger_ms: 5\n"
    )
    command = [Path(binary).resolve(), "--config", "broker.yaml"]
    with running(command, folder / "broker.log", cwd=folder, env={}) as process:
        yield RealBroker(process, port, metrics_port)
