"""Runs the command line against a test cluster."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any

from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT


@dataclass
class Result:
    status: int
    rows: list[dict[str, Any]]
    errors: str

    def column(self, name: str) -> list[Any]:
        assert self.status == 0, self
        return [row[name] for row in self.rows]


@contextmanager
def started(cluster: EmbeddedCluster, *options: str) -> Iterator["subprocess.Popen[str]"]:
    command = [sys.executable, "-W", "error", "-m", "cursus_consumer", "-b", ",".join(cluster.brokers)]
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
    assert "Traceback" not in errors
    return Result(process.returncode, [json.loads(line) for line in output.splitlines()], errors)


def group_changes(cluster: EmbeddedCluster) -> set[str]:
    """Return the received commands that can change a group."""
    changing = {"JOIN_GROUP", "REGISTER_GROUP", "SUBSCRIBE", "COMMIT_OFFSET", "BATCH_COMMIT", "LEAVE_GROUP"}
    return {request.command for request in cluster.requests()} & changing
