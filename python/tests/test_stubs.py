"""Checks that mypy accepts the same arguments of commits and acknowledgements as the calls do."""

import subprocess
import sys

import pytest

pytestmark = pytest.mark.second_tier

PROGRAM = """
from collections import deque

from cursus_consumer import AsyncConsumer, Batch, Consumer, Record, TopicPartition

async def main(blocking: Consumer, asynchronous: AsyncConsumer, batch: Batch, partition: TopicPartition) -> None:
    latest: dict[int, Record] = {}
    by_partition: dict[TopicPartition, int] = {}
    by_number: dict[int, int] = {}
"""
COMMITS = ["blocking.commit", "blocking.commit_async", "await asynchronous.commit", "asynchronous.commit_async"]
ACKS = ["blocking.ack", "blocking.nack", "asynchronous.ack", "asynchronous.nack"]
RECORDS = ["latest.values()", "set(batch)", "deque(batch)", "batch", "batch[0]", "[batch[0]]", "(batch[0],)", "[]"]
OFFSETS = ["", "by_partition", "by_number", "{0: 1}", "{partition: 1}", "{partition: 1, 0: 1}", "{}"]
REFUSED = ["iter(batch)", "latest", "None", "'text'", "[1]"]


def calls(methods, arguments):
    return [f"    {method}({argument})" for method in methods for argument in arguments]


def test_mypy_accepts_the_records_and_offsets_that_the_calls_accept(tmp_path):
    refused = calls(COMMITS + ACKS, REFUSED)
    lines = [*PROGRAM.splitlines(), *calls(COMMITS + ACKS, RECORDS), *calls(COMMITS, OFFSETS), *refused]
    (tmp_path / "program.py").write_text("\n".join(lines))

    command = [sys.executable, "-m", "mypy", "--strict", "program.py"]
    result = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    errors = [line for line in result.stdout.splitlines() if ": error: " in line]
    assert {lines[int(error.split(":")[1]) - 1] for error in errors} == set(refused), result
