"""Test helpers for polling, waiting and running Python subprocesses."""

import os
import subprocess
import sys
import textwrap
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any, TextIO

from cursus_consumer import Consumer, RebalancingError, Record, TopicPartition
from cursus_consumer.testing import EmbeddedCluster

TIMEOUT = 45.0
"""The time limit for any expected event, in seconds."""
SHORT_TIMEOUT = 2.0
"""A timeout that a test lets expire, but only after something else has happened. It outlasts a stall of the process."""
SHORT_TIMEOUT_MS = int(SHORT_TIMEOUT * 1000)
IS_FULL = bool(os.environ.get("CURSUS_TEST_FULL"))
"""Whether to run every variant of a test, as `make deep` does."""
SLACK = 1.5
"""The delay to allow for, in seconds, beyond the scheduling delay that the system reports."""


def poll_records(consumer: Consumer[Any, Any], count: int) -> list[Record]:
    """Poll until `count` records have arrived, ignoring rebalances."""
    records: list[Record] = []
    deadline = time.monotonic() + TIMEOUT
    while len(records) < count:
        assert time.monotonic() < deadline, f"{len(records)} of {count} records: {consumer.stats()}"
        try:
            records += consumer.poll(timeout=1.0)
        except RebalancingError:
            records.clear()
    return records


def fetched(cluster: EmbeddedCluster, consumer: Consumer, topic: str) -> None:
    """Start the consumer and wait until it has prefetched the whole topic."""
    consumer.start(timeout=TIMEOUT)
    ends = cluster.end_offsets(topic)

    def at_the_ends() -> bool:
        asked = [request.text for request in cluster.requests() if request.command == "CONSUME"]
        return all(
            end == 0 or any(f" partition={partition} offset={end} " in text for text in asked)
            for partition, end in ends.items()
        )

    cluster.wait_for(at_the_ends, timeout=TIMEOUT)


def rebalanced(consumer: Consumer) -> RebalancingError:
    """Poll until a RebalancingError is raised, and return it."""
    deadline = time.monotonic() + TIMEOUT
    while time.monotonic() < deadline:
        try:
            consumer.poll(timeout=1.0)
        except RebalancingError as error:
            return error
    raise AssertionError(f"no rebalance: {consumer.stats()}")


@contextmanager
def held_in_a_rebalance(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> Iterator[None]:
    """Keep a consumer rebalancing, by expiring it and holding its next JOIN_GROUP."""
    member = consumer.stats().member
    assert member is not None
    with cluster.hold("JOIN_GROUP") as hold:
        cluster.expire_member(group, member)
        cluster.wait_for(hold.is_reached)
        assert consumer.state == "rebalancing"
        yield


def partitions(*numbers: int) -> list[TopicPartition]:
    """Partitions of `orders`."""
    return [TopicPartition("orders", number) for number in numbers]


def positions(records: Any) -> list[tuple[int, int]]:
    """Partition and offset of each record, in order."""
    return sorted((record.partition, record.offset) for record in records)


def until(condition: Callable[[], object], what: str) -> None:
    """Poll a condition until it is true. Use this only if there is no event to wait for."""
    deadline = time.monotonic() + TIMEOUT
    while not condition():
        assert time.monotonic() < deadline, f"timed out waiting until {what}"
        time.sleep(0.005)


@contextmanager
def duration(at_least: float, at_most: float) -> Iterator[None]:
    """Assert how many seconds a block takes, allowing for scheduling delays."""
    begun, before = time.monotonic(), waits()
    yield
    seconds, after = time.monotonic() - begun, waits()
    scheduling_delay = SLACK + (sum(after[who] - before.get(who, 0.0) for who in after) if before else 0.0)
    within = f"{at_least} to {at_most} s plus {scheduling_delay:.3f} s of scheduling delay"
    assert at_least <= seconds <= at_most + scheduling_delay, f"it took {seconds:.3f} s, not {within}"


def waits() -> dict[str, float]:
    """Return each thread's run-queue wait and the machine's steal time, in seconds.

    The result is empty if the system does not report them.
    """
    try:
        tasks = {task.name: (task / "schedstat").read_text().split() for task in Path("/proc/self/task").iterdir()}
        stolen = int(Path("/proc/stat").read_text().split(maxsplit=9)[8]) / os.sysconf("SC_CLK_TCK")
    except OSError:
        return {}
    if not any(int(ran) for ran, _, _ in tasks.values()):
        return {}
    return {"host": stolen} | {name: int(waited) / 1e9 for name, (_, waited, _) in tasks.items()}


class Background:
    """Runs a function on another thread and keeps its result or exception."""

    def __init__(self, run: Callable[[], Any]) -> None:
        self.outcome: Any = None
        self.error: BaseException | None = None

        def keep() -> None:
            try:
                self.outcome = run()
            except BaseException as error:
                self.error = error

        self.thread = threading.Thread(target=keep, daemon=True)
        self.thread.start()

    def result(self) -> Any:
        """Wait for the function, and return its result or raise its exception."""
        self.thread.join(TIMEOUT)
        assert not self.thread.is_alive(), "the thread didn't end"
        if self.error is not None:
            raise self.error
        return self.outcome


SETTINGS = {
    "topic": "orders",
    "group_id": "children",
    "heartbeat_interval_ms": 50,
    "fetch_wait_ms": 100,
    "retry_backoff_max_ms": 100,
}

STRICT_WARNINGS = ("-W", "error", "-W", "ignore:This process (pid=:DeprecationWarning")
"""Interpreter options that make warnings errors, except Python's own about forking a process that has threads."""


def start_python(program: str, *arguments: str, ctrl_c: bool = True) -> subprocess.Popen[str]:
    """Start a Python program that prints a line once it is ready.

    The SIGINT handler is set explicitly, because a test run started in the background inherits an ignored SIGINT.
    """
    handler = "signal.default_int_handler" if ctrl_c else "signal.SIG_IGN"
    prelude = (
        f"import os, signal, sys, time\nsignal.signal(signal.SIGINT, {handler})\n"
        f"from cursus_consumer import *\nSETTINGS = {SETTINGS!r}\n"
    )
    return subprocess.Popen(
        [
            sys.executable,
            *STRICT_WARNINGS,
            "-W",
            "ignore:unclosed",
            "-u",
            "-c",
            prelude + textwrap.dedent(program),
            *arguments,
        ],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )


def read_line(pipe: TextIO) -> str:
    """Read one line from a pipe and nothing beyond it. Return an empty string once the pipe has ended.

    `readline` would keep later lines in a buffer, which `Popen.communicate` bypasses.
    """
    with open(pipe.fileno(), "rb", buffering=0, closefd=False) as unbuffered:
        return unbuffered.readline().decode(pipe.encoding, pipe.errors)


def line_of(process: subprocess.Popen[str]) -> str:
    """Wait for the next line of a program's output."""
    assert process.stdout is not None
    line = read_line(process.stdout)
    if not line:
        _, errors = process.communicate(timeout=TIMEOUT)
        raise AssertionError(f"the program ended with {process.returncode}:\n{errors}")
    return line.strip()


def run_python(program: str, *arguments: str) -> str:
    """Run a Python program and return its output. It must exit with status 0 and write nothing to stderr."""
    process = start_python(program, *arguments)
    try:
        output, errors = process.communicate(timeout=TIMEOUT)
    except subprocess.TimeoutExpired:
        process.kill()
        output, errors = process.communicate()
        raise AssertionError(f"the program didn't end:\n{output}\n{errors}") from None
    assert (process.returncode, errors) == (0, ""), f"it ended with {process.returncode}:\n{errors}"
    return output.strip()
