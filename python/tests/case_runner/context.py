"""The state of a running case: its cluster, its consumers, and values saved by steps."""

import json
import threading
from collections.abc import Callable
from typing import Any

from cursus_consumer import Batch, Consumer, CursusError, PendingCommit, Record, State, TopicPartition
from cursus_consumer.testing import EmbeddedCluster, Hold, TransactionalWriter
from support import Background

from case_runner.cases import (
    GRACE,
    Arguments,
    Mismatch,
    by_partition,
    defaults,
    longest,
    numbers,
    place,
    value,
    wire_version,
    within,
)


class ScriptedRevocationError(Exception):
    """The error that the revocation callback raises if its case sets `fails`."""


class Reader:
    """A consumer with its most recent batches and rebalance events."""

    def __init__(self, consumer: Consumer, settings: Arguments) -> None:
        self.consumer = consumer
        self.topic: str = settings.get("topic", "t")
        self.group: str = settings.get("group_id", "")
        self.last: Batch | Record | None = None
        self.read: list[Batch] = []
        """The batches from the last `read` step."""
        self.events: list[tuple[str, list[int]]] = []
        """The rebalance events received so far."""
        self.may_continue = threading.Event()
        self.has_run_steps = threading.Event()

    def listen(self, step: Arguments, run: Callable[[list[Arguments]], None]) -> None:
        """Record rebalance events, and follow the scripts of a `listen` step, whose nested steps go to `run`."""
        seek, script = by_partition(step.get("seek", {})), step.get("on_revoked", {})

        def assigned(consumer: Consumer, partitions: list[TopicPartition]) -> None:
            self.events.append(("assigned", numbers(partitions)))
            if len(self.events) == 1:
                run(step.get("during", []))
            for partition in partitions:
                if partition.partition in seek:
                    consumer.seek(partition, seek[partition.partition])

        def revoked(_: Consumer, partitions: list[TopicPartition]) -> None:
            is_first = all(change != "revoked" for change, _ in self.events)
            self.events.append(("revoked", numbers(partitions)))
            if not is_first:
                return
            if script.get("waits"):
                self.may_continue.wait()
            try:
                run(script.get("steps", []))
            finally:
                self.has_run_steps.set()
            if script.get("fails"):
                raise ScriptedRevocationError

        self.consumer.on_assigned(assigned)
        self.consumer.on_revoked(revoked)

    def check_intact(self, record: Record) -> None:
        """Check that a record's key and value match its partition and offset."""
        expected = value(record.topic, record.partition, record.offset, len(record.value))
        right = (record.key, record.value) == (str(record.offset).encode(), expected)
        if not right or record.topic not in self.consumer.subscription():
            raise Mismatch(f"{place(record)} came with the key {record.key!r} and the value {record.value[:100]!r}")

    def metric(self, name: str, partition: int | None) -> int | None:
        family = next(family for family in self.consumer.metrics() if family.name == f"cursus_consumer_{name}")
        for sample in family.samples:
            if partition is None or sample.labels["partition"] == str(partition):
                return int(sample.value) if isinstance(sample.value, float) else sample.value.count
        return None

    def statistic(self, name: str, partition: int | None = None) -> Any:
        statistics: Any = self.consumer.stats()
        if partition is not None:
            found = {where.partition: found for where, found in statistics.partitions.items()}
            if partition not in found:
                return None
            statistics = found[partition]
        if not hasattr(statistics, name):
            raise Mismatch(f"there is no statistic {name!r}")
        measure = getattr(statistics, name)
        if isinstance(measure, State):
            return measure.value
        if isinstance(measure, dict):
            return len(measure)
        return "\n".join(measure) if isinstance(measure, list) else measure


class CaseContext:
    def __init__(self, case: Any, mode: str, make_consumer: Callable[..., Any] = Consumer) -> None:
        self.case = case
        self.mode = mode
        self.make_consumer = make_consumer
        self.cluster = EmbeddedCluster(
            wire_version=wire_version(case), **{**defaults()["cluster"], **case.get("cluster", {})}
        )
        for topic, partitions in case.get("topics", {}).items():
            self.cluster.create_topic(topic, partitions)
        self.readers: dict[str, Reader] = {}
        self.creation_lock = threading.Lock()
        self.holds: dict[str, Hold] = {}
        self.batches: dict[str, Any] = {}
        self.remembered: Arguments = {}
        self.seen: set[tuple[str, int, int]] = set()
        self.begun: dict[str, Background] = {}
        self.commits: dict[str, PendingCommit] = {}
        self.writers: dict[str, TransactionalWriter] = {}

    def run(self, step: Arguments) -> None:
        """Run a step, given as `{name: arguments}`."""
        ((name, arguments),) = step.items()
        getattr(self, f"do_{name}")(arguments)

    def run_nested(self, steps: list[Arguments]) -> None:
        """Run the steps of a handler call or a callback, on its thread."""
        for step in steps:
            try:
                self.run(step)
            except Mismatch as problem:
                raise Mismatch(f"{json.dumps(step)}: {problem}") from problem

    def run_with_watchdog(self, step: Arguments) -> None:
        """Run a step under a watchdog, so that a call that ignores its timeout fails instead of hanging."""
        limit = max(within({}), longest(step)) + GRACE
        running = Background(lambda: self.run(step))
        running.thread.join(limit)
        if running.thread.is_alive():
            raise Mismatch(f"the step hung for {limit} s")
        running.result()

    def end(self) -> None:
        """Release all holds, close the consumers and stop the cluster."""
        for hold in self.holds.values():
            hold.release()
        for reader in self.readers.values():
            reader.may_continue.set()
            reader.consumer.close(timeout=5.0)
        self.cluster.stop()

    def describe(self) -> str:
        consumers = [f"{name}: {reader.consumer.stats()}" for name, reader in self.readers.items()]
        requests = [f"to broker {request.broker}: {request.text}" for request in self.cluster.requests()[-20:]]
        return "\n".join([*consumers, "last requests:", *requests])

    def substitute(self, text: str) -> str:
        """Replace `$addressN` and `$portN` with the address and port of broker N."""
        # Substitute in reverse order, because `$port1` is a prefix of `$port10`.
        for index, address in reversed(list(enumerate(self.cluster.brokers))):
            text = text.replace(f"$address{index}", address).replace(f"$port{index}", address.rpartition(":")[2])
        return text

    def reader(self, name: str) -> Reader:
        """Return a consumer by name, creating it on first use."""
        with self.creation_lock:
            if name not in self.readers:
                self.readers[name] = self.make(name)
            return self.readers[name]

    def make(self, name: str) -> Reader:
        if name not in self.case["consumers"]:
            raise Mismatch(f"the case has no consumer {name!r}")
        settings = {"brokers": self.cluster.brokers, **defaults()["consumer"], **self.case["consumers"][name]}
        settings.setdefault("mode", self.mode)
        # A null value removes a default setting.
        settings = {setting: given for setting, given in settings.items() if given is not None}
        settings["brokers"] = [self.substitute(broker) for broker in settings["brokers"]]
        return Reader(self.make_consumer(**settings), settings)

    def outcome(self, expected: Any, call: Callable[[], object]) -> None:
        """Check that a call fails with the expected error, or succeeds if none is expected."""
        try:
            call()
        except CursusError as error:
            if expected is None:
                raise Mismatch(f"the call failed with {error.code}: {error}") from error
            self.check_error(expected, error)
        else:
            if expected is not None:
                raise Mismatch(f"the call succeeded, but {expected['code']} was expected")

    def check_error(self, expected: Any, error: CursusError) -> None:
        shown = f"{error.code}: {error}"
        if error.code != expected["code"]:
            raise Mismatch(f"{expected['code']} was expected, but got {shown}")
        for what in ("stale", "owned"):
            found = numbers(getattr(error, what, []))
            if found != expected.get(what, found):
                raise Mismatch(f"the {what} partitions are {found}: {shown}")
        for word in map(self.substitute, expected.get("says", [])):
            if word not in str(error):
                raise Mismatch(f"the error lacks {word!r}: {shown}")

    def check(self, what: str, found: Any, check: Arguments) -> str | None:
        ((kind, than),) = check.items()
        number = isinstance(found, int | float)
        if kind in ("same_as", "differs_from") and than not in self.remembered:
            raise Mismatch(f"nothing was remembered as {than!r}")
        kinds: dict[str, Callable[[], bool]] = {
            "equal": lambda: found == than,
            "at_least": lambda: number and found >= than,
            "at_most": lambda: number and found <= than,
            "present": lambda: (found is not None) == than,
            "says": lambda: isinstance(found, str) and than in found,
            "same_as": lambda: found == self.remembered[than],
            "differs_from": lambda: found != self.remembered[than],
        }
        return None if kinds[kind]() else f"{what} is {found!r}, expected {check}"
