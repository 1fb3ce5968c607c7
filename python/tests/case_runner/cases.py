"""Loading of cases, and helpers for their offsets, deadlines and assertions."""

import json
import os
import time
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import Any

import jsonschema
from cursus_consumer import Record, TopicPartition

FOLDER = Path(__file__).resolve().parents[3] / "tests" / "cases"
GRACE = 15.0
"""The seconds past its deadline after which a step counts as hung."""
POLL_TIMEOUT = 0.05
"""The poll timeout, in seconds, when several consumers are polled round-robin."""

Arguments = dict[str, Any]


class Mismatch(Exception):
    """A step's expectation was not met."""


class Failure(Exception):
    """A failed case, with the 1-based number of the failed step if there is one."""

    def __init__(self, message: str, step: int | None) -> None:
        super().__init__(message)
        self.step = step


def unique_keys(pairs: list[tuple[str, Any]]) -> Arguments:
    if len(dict(pairs)) != len(pairs):
        raise ValueError(f"duplicate key in {[key for key, _ in pairs]}")
    return dict(pairs)


def load(path: Path) -> Any:
    return json.loads(path.read_text("utf-8"), object_pairs_hook=unique_keys)


@cache
def defaults() -> Any:
    return load(FOLDER / "defaults.json")


@cache
def validator() -> jsonschema.Draft202012Validator:
    schema = load(FOLDER / "schema.json")
    jsonschema.Draft202012Validator.check_schema(schema)
    return jsonschema.Draft202012Validator(schema)


def validate_case(case: Any) -> None:
    """Validate a case against the JSON Schema. The other languages' runners rely on this check."""
    problems = [f"{problem.json_path}: {problem.message}" for problem in validator().iter_errors(case)]
    if problems:
        raise ValueError("; ".join(problems))


def value(topic: str, partition: int, offset: int, size: int) -> bytes:
    """Build a record's expected value: its topic, partition and offset, padded with dots to `size`."""
    return f"{topic}-{partition}@{offset}".encode().ljust(size, b".")


def place(record: Record) -> str:
    return f"{record.topic}-{record.partition}@{record.offset}"


def numbers(partitions: Iterable[TopicPartition]) -> list[int]:
    """Return the sorted partition numbers."""
    return sorted(partition.partition for partition in partitions)


def by_partition(given: dict[str, Any]) -> dict[int, Any]:
    return {int(partition): what for partition, what in given.items()}


def by_number(found: Mapping[TopicPartition, int]) -> dict[int, int]:
    return {partition.partition: what for partition, what in found.items()}


def ranges(records: dict[str, list[int]]) -> dict[int, list[int]]:
    """Expand each partition's [start, end) pairs to a list of offsets."""
    return {
        int(partition): [at for first, end in zip(ends[::2], ends[1::2], strict=True) for at in range(first, end)]
        for partition, ends in records.items()
    }


def is_change(events: tuple[str, list[int]], expected: Arguments) -> bool:
    ((change, what),) = expected.items()
    return events[0] == change and what.items() <= {"partitions": events[1], "count": len(events[1])}.items()


def wire_version(case: Any) -> int:
    """Return the version to run a case on: 2, or CURSUS_TEST_WIRE_VERSION, unless the case excludes it."""
    preferred = {"1": 1, "2": 2}[os.environ.get("CURSUS_TEST_WIRE_VERSION", "2")]
    allowed: list[int] = case.get("wire_versions", [preferred])
    return preferred if preferred in allowed else allowed[0]


def within(arguments: Arguments, key: str = "within_ms") -> float:
    """Return a step's time limit in seconds."""
    return float(arguments.get(key, defaults()["within_ms"])) / 1000


def eventually(probe: Callable[[], str | None], seconds: float) -> None:
    """Retry a check until it reports no problem."""
    deadline = time.monotonic() + seconds
    while (problem := probe()) is not None:
        if time.monotonic() >= deadline:
            raise Mismatch(problem)
        time.sleep(0.005)


def equal(what: str, found: object, expected: object) -> str | None:
    return None if found == expected else f"{what} is {found!r}, expected {expected!r}"


def longest(step: Arguments) -> float:
    """Return a step's explicit time limit in seconds, or 0 if it has none."""
    ((_, arguments),) = step.items()
    return max(float(arguments.get("within_ms", 0)), float(arguments.get("timeout_ms", 0))) / 1000
