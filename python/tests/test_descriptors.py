"""A consumer whose process runs out of file descriptors says so, and recovers."""

import os
import signal
import subprocess
import sys

import pytest
from support import TIMEOUT, line_of, run_python, start_python

pytestmark = pytest.mark.skipif(sys.platform == "win32", reason="requires setrlimit")

PRELUDE = """
import asyncio, resource

limits = resource.getrlimit(resource.RLIMIT_NOFILE)
settings = dict(brokers=sys.argv[1], topic="orders", group_id="billing")
signal.signal(signal.SIGUSR1, lambda *_: resource.setrlimit(resource.RLIMIT_NOFILE, limits))

def exhaust():
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, limits[1]))
"""

BLOCKING = """
with Consumer(**settings) as consumer:
    for record in consumer:
        if record.offset == 0:
            exhaust()
        print(record.offset)
        consumer.ack(record)
        if record.offset == 1:
            break
"""

ASYNCIO = """
async def main():
    async with AsyncConsumer(**settings) as consumer:
        async for record in consumer:
            if record.offset == 0:
                exhaust()
            print(record.offset)
            consumer.ack(record)
            if record.offset == 1:
                break

asyncio.run(main())
"""


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
@pytest.mark.parametrize("program", [BLOCKING, ASYNCIO], ids=["blocking", "asyncio"])
def test_consumer_warns_and_resumes(make_cluster, program, host):
    cluster = make_cluster(brokers=1)
    address = cluster.brokers[0].replace("127.0.0.1", host)
    cluster.advertise(0, address)
    cluster.create_topic("orders", 1)
    cluster.fill("orders", 1, 10)
    with start_python(PRELUDE + program, address) as process:
        try:
            assert line_of(process) == "0"
            cluster.cut_connections()
            warning = process.stderr.readline()
            assert "run out of file descriptors" in warning
            assert "ulimit -n" in warning
            cluster.fill("orders", 1, 10)
            process.send_signal(signal.SIGUSR1)
            assert line_of(process) == "1"
            assert process.wait(TIMEOUT) == 0
        finally:
            process.kill()


def test_pending_calls_need_no_descriptors_of_their_own(cluster):
    program = """
async def main():
    resource.setrlimit(resource.RLIMIT_NOFILE, (64, limits[1]))
    async with AsyncConsumer(**settings) as consumer:
        await consumer.start()
        print(await asyncio.gather(*(consumer.committed(0) for _ in range(200))) == [None] * 200)

asyncio.run(main())
"""
    assert run_python(PRELUDE + program, ",".join(cluster.brokers)) == "True"


FEW_IMPORTS = """
import resource, sys
from cursus_consumer import Consumer, RetryAfterError

consumer = Consumer(brokers=sys.argv[1], topic="orders", group_id="billing", mode="polling")
assert "logging" not in sys.modules

def exhaust():
    resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
"""


def run_with_few_imports(program, cluster):
    # -S, because another package's .pth file may import the modules in question.
    command = [sys.executable, "-S", "-c", FEW_IMPORTS + program, ",".join(cluster.brokers)]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert ended.returncode == 0, ended.stderr
    assert "Traceback" not in ended.stderr
    return ended


def test_the_warning_is_printed_if_logging_cannot_be_imported(cluster):
    program = """
exhaust()
while not consumer.stats().last_error:
    consumer.poll(timeout=0.01)
consumer.close(0)
"""
    assert "run out of file descriptors" in run_with_few_imports(program, cluster).stderr


def test_monitoring_callbacks_and_delays_need_no_descriptor(cluster):
    program = """
consumer.start()
exhaust()
consumer.on_assigned(lambda *_: sys.stdout.write("assigned "))
consumer.poll(timeout=0)
print(consumer.health().live, bool(consumer.metrics()), RetryAfterError("Fri, 01 Jan 2100 00:00:00 GMT").delay)
consumer.close(0)
"""
    assert run_with_few_imports(program, cluster).stdout == "assigned True True None\n"
