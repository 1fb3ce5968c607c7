"""Runs the command line against a test cluster."""

import json
import os
import select
import struct
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

EXECUTABLE = str(Path(__file__).parents[2] / "target/c/bin/cursus-consumer")
"""The C package's build, which starts no interpreter. test_command_line_builds.py compares it with the others."""


@dataclass
class Result:
    status: int
    rows: list[dict[str, Any]]
    errors: str

    def column(self, name: str) -> list[Any]:
        assert self.status == 0, self
        return [row[name] for row in self.rows]


@contextmanager
def started(cluster: EmbeddedCluster, *options: str) -> Iterator[subprocess.Popen[str]]:
    command = [EXECUTABLE, "-b", ",".join(cluster.brokers)]
    command += ["-Xtopic_missing_timeout_ms=0", "-Xretry_backoff_max_ms=100", *options]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as process:
        try:
            yield process
        finally:
            process.kill()


def cli(cluster: EmbeddedCluster, *options: str) -> Result:
    """Run the command with JSON output."""
    with started(cluster, "-J", *options) as process:
        output, errors = process.communicate(timeout=TIMEOUT)
    assert "panicked" not in errors, errors
    return Result(process.returncode, [json.loads(line) for line in output.splitlines()], errors)


def group_changes(cluster: EmbeddedCluster) -> set[str]:
    """Return the received commands that can change a group."""
    changing = {"JOIN_GROUP", "REGISTER_GROUP", "SUBSCRIBE", "COMMIT_OFFSET", "BATCH_COMMIT", "LEAVE_GROUP"}
    return {request.command for request in cluster.requests()} & changing


class Terminal:
    def __init__(self, descriptor):
        self.descriptor, self.output = descriptor, b""

    def read_until(self, text):
        """Return all the output so far, once it contains `text`."""
        while text.encode() not in self.output:
            assert select.select([self.descriptor], [], [], TIMEOUT)[0], self.output
            chunk = os.read(self.descriptor, 65536)
            assert chunk, self.output
            self.output += chunk
        return self.output.decode(errors="replace")


@contextmanager
def on_terminal(cluster, *options, rows=30, columns=80):
    """Run the command with its standard streams on a pseudo-terminal."""
    fcntl, termios = pytest.importorskip("fcntl"), pytest.importorskip("termios")
    ours, theirs = os.openpty()
    fcntl.ioctl(theirs, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))
    with subprocess.Popen(
        [EXECUTABLE, "-b", ",".join(cluster.brokers), *options],
        stdin=theirs,
        stdout=theirs,
        stderr=theirs,
    ) as process:
        os.close(theirs)
        try:
            yield Terminal(ours)
        finally:
            process.kill()
            os.close(ours)
