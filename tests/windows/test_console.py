"""Presses Ctrl-C and Ctrl-Break in the console of a running consumer. Needs Windows, and run.py's installations."""

import os
import signal
import subprocess
import sys
import sysconfig
from contextlib import contextmanager
from pathlib import Path
from urllib.request import ProxyHandler, build_opener

import pytest
from cursus_consumer.testing import EmbeddedCluster
from machines import WORK

TIMEOUT = 30
RECORDS = 10
COMMAND = Path(sysconfig.get_path("scripts"), "cursus-consumer.exe")

# Only a process that is attached to a console can send it an event. This one may be ended by the event too.
PRESS = """
import ctypes, sys
kernel = ctypes.windll.kernel32
kernel.FreeConsole()
assert kernel.AttachConsole(int(sys.argv[1]))
if not kernel.GenerateConsoleCtrlEvent(int(sys.argv[2]), 0):
    print("refused")
"""

PRELUDE = """
import asyncio, sys
from cursus_consumer import AsyncConsumer, Consumer
settings = dict(brokers=[sys.argv[1]], topic=sys.argv[2], group_id=sys.argv[3])
"""

BLOCKING = """
try:
    with Consumer(**settings) as consumer:
        for record in consumer:
            consumer.commit(record)
            print(record.offset)
except KeyboardInterrupt:
    pass
"""

ASYNCIO = """
async def main():
    assert isinstance(asyncio.get_running_loop(), asyncio.ProactorEventLoop)
    async with AsyncConsumer(**settings) as consumer:
        async for record in consumer:
            await consumer.commit(record)
            print(record.offset)
try:
    asyncio.run(main())
except KeyboardInterrupt:
    pass
"""

HANDLERS = """
with Consumer(**settings) as consumer:
    consumer.stop_on_signals()
    consumer.run(lambda record: print(record.offset))
"""

ASYNC_HANDLERS = """
async def main():
    async with AsyncConsumer(**settings) as consumer:
        consumer.stop_on_signals()
        await consumer.run(lambda record: print(record.offset))
asyncio.run(main())
"""

PROGRAMS = {
    "blocking": [sys.executable, "-u", "-c", PRELUDE + BLOCKING],
    "asyncio": [sys.executable, "-u", "-c", PRELUDE + ASYNCIO],
    "async handlers": [sys.executable, "-u", "-c", PRELUDE + ASYNC_HANDLERS],
    "handlers": [sys.executable, "-u", "-c", PRELUDE + HANDLERS],
    "worker processes": [sys.executable, Path(__file__).with_name("worker_processes.py")],
    "node": [os.environ["CURSUS_NODE"], WORK / "node/worker.mjs"],
    "c": [WORK / "c/bin/poll.exe"],
}


@pytest.fixture(params=[1, 2], ids=["v1", "v2"])
def cluster(request):
    with EmbeddedCluster(wire_version=request.param) as cluster:
        cluster.create_topic("orders", 1)
        cluster.fill("orders", RECORDS, 10)
        yield cluster


@contextmanager
def started(*command):
    """Start a program in a hidden console of its own."""
    if not Path(command[0]).exists():
        pytest.skip(f"{command[0]} was not built")
    streams = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
    with subprocess.Popen(command, creationflags=subprocess.CREATE_NO_WINDOW, **streams) as process:
        try:
            yield process
        finally:
            process.kill()


def read_records(process):
    for _ in range(RECORDS):
        assert process.stdout.readline(), process.stderr.read()


def assert_stops(process, cluster, key=signal.CTRL_C_EVENT, status=0):
    command = [sys.executable, "-c", PRESS, str(process.pid), str(int(key))]
    if subprocess.run(command, capture_output=True, check=False).stdout and key == signal.CTRL_BREAK_EVENT:
        pytest.skip("this system cannot generate Ctrl-Break")
    _, errors = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, errors) == (status, b"")
    assert cluster.committed("billing", "orders") == {0: RECORDS}
    assert "LEAVE_GROUP" in {request.command for request in cluster.requests()}


@pytest.mark.parametrize("name", PROGRAMS)
def test_ctrl_c_commits_and_leaves_the_group(cluster, name):
    with started(*PROGRAMS[name], cluster.brokers[0], "orders", "billing") as process:
        read_records(process)
        assert_stops(process, cluster)


def test_worker_processes_end_with_a_killed_parent(cluster):
    with started(*PROGRAMS["worker processes"], cluster.brokers[0], "orders", "billing") as process:
        read_records(process)
        process.kill()
        # The workers share the pipes, which therefore end only when all of them have exited.
        process.communicate(timeout=TIMEOUT)


@pytest.mark.parametrize("key", [signal.CTRL_C_EVENT, signal.CTRL_BREAK_EVENT], ids=["ctrl-c", "ctrl-break"])
def test_the_command_stops_on_a_key(cluster, key):
    with started(COMMAND, "orders", "-b", cluster.brokers[0], "-gbilling", "--commit", "--follow", "-J") as process:
        read_records(process)
        cluster.wait_for(lambda: cluster.committed("billing", "orders") == {0: RECORDS}, timeout=TIMEOUT)
        assert_stops(process, cluster, key, status=130)


def test_the_command_ends_quietly_when_its_reader_exits(cluster):
    with started(COMMAND, "orders", "-b", cluster.brokers[0], "--from", "earliest", "--follow", "-J") as process:
        read_records(process)
        process.stdout.close()
        cluster.fill("orders", RECORDS, 10)
        assert (process.wait(TIMEOUT), process.stderr.read()) == (0, b"")


@pytest.mark.parametrize("program", ["worker.exe", "service.exe"])
def test_the_c_services_serve_their_probes_and_stop_on_ctrl_c(cluster, program, monkeypatch):
    cluster.create_topic("orders.failed", 1)
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    monkeypatch.setenv("MONITORING_ADDRESS", "127.0.0.1:0")
    with started(WORK / "c/bin" / program) as process:
        url = process.stdout.readline().split()[-1].decode()
        read_records(process)
        with build_opener(ProxyHandler({})).open(f"{url}/livez", timeout=TIMEOUT) as response:
            assert response.status == 200
        assert_stops(process, cluster)
