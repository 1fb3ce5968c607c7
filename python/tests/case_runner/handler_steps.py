"""Handler steps: run, stop and dead_letters."""

import json
import time
from collections import Counter
from collections.abc import Sequence
from threading import Lock
from typing import Any

from cursus_consumer import (
    HandlerFailedError,
    PermanentError,
    Record,
    RetryAfterError,
    UnavailableError,
    handler_context,
)

from case_runner.cases import POLL_TIMEOUT, Arguments, Mismatch, equal, ranges, value, within
from case_runner.context import CaseContext

Item = Record | Sequence[Record]


def records_of(item: Item) -> Sequence[Record]:
    return [item] if isinstance(item, Record) else item


class Script:
    """The handler and failure callback of a `run` step, and the history of their calls."""

    def __init__(self, case: CaseContext, step: Arguments) -> None:
        self.case, self.step, self.lock = case, step, Lock()
        self.reader = case.reader(step["consumer"])
        self.consumer = self.reader.consumer
        self.calls = Counter[str]()
        self.completed: list[list[Arguments]] = []
        self.problems: list[Exception] = []
        """The failures of steps in `during`."""
        self.handled: dict[int, list[int]] = {}
        self.reported: list[int] = []
        self.sizes: list[int] = []
        self.failed: list[int] | None = None

    def handle(self, item: Item) -> None:
        records, context = records_of(item), handler_context()
        place = f"{records[0].partition}@{records[0].offset}"
        with self.lock:
            self.calls[place] += 1
            call = self.calls[place]
        if steps := self.step.get("during", {}).get(place if call == 1 else f"{place}#{call}"):
            self.run_during(item, steps)
        if records[0].offset in self.step.get("hang", []):
            context.wait_cancelled()
            return
        if call <= self.step.get("unavailable", {}).get(str(records[0].offset), 0):
            if "give_up_after_ms" in self.step and context.waited >= self.step["give_up_after_ms"] / 1000:
                raise PermanentError("scripted failure")
            delay = self.step.get("unavailable_delay_ms")
            raise UnavailableError("scripted outage", None if delay is None else delay / 1000)
        is_poisoned = any(record.offset in self.step.get("poison", []) for record in records)
        if is_poisoned or call <= self.step.get("fail", {}).get(str(records[0].offset), 0):
            raise self.failure()
        with self.lock:
            self.handled.setdefault(records[0].partition, []).extend(record.offset for record in records)
            self.sizes.append(len(records))
            self.stop_if_done()

    def failure(self) -> Exception:
        if "retry_after_ms" in self.step:
            return RetryAfterError(self.step["retry_after_ms"] / 1000, "scripted failure")
        return (PermanentError if self.step.get("permanent") else ValueError)("scripted failure")

    def run_during(self, item: Any, steps: list[Arguments]) -> None:
        self.reader.last = item
        try:
            self.case.run_nested(steps)
            self.completed.append(steps)
        except Exception as problem:
            self.problems.append(problem)
            self.consumer.stop(0)

    def on_failure(self, item: Item, _: Exception) -> None:
        with self.lock:
            self.reported.append(records_of(item)[0].offset)
            self.stop_if_done()
        if self.step.get("callback_fails"):
            raise ValueError("scripted callback failure")

    def stop_if_done(self) -> None:
        if len(self.sizes) + len(self.reported) == self.step.get("stop_after"):
            self.consumer.stop(self.step.get("stop_timeout_ms", 10_000) / 1000)

    def run(self) -> None:
        step = self.step
        given = step.get("options", {}) | {name: step[name] for name in ("max_records", "max_wait_ms") if name in step}
        options = {name.removesuffix("_ms"): it / 1000 if name.endswith("_ms") else it for name, it in given.items()}
        options |= {name: Exception for name in ("unavailable_on", "permanent_on") if step.get(name)}
        run = self.consumer.run_batches if "max_records" in step else self.consumer.run
        try:
            run(self.handle, on_failure=self.on_failure if "reported" in step else None, **options)
        except HandlerFailedError as error:
            self.reader.last = error.record or error.batch
            self.failed = [records_of(error.record or error.batch or [])[0].offset, error.attempts]
        if self.problems:
            raise self.problems[0]


class HandlerSteps(CaseContext):
    def do_stop(self, step: Arguments) -> None:
        self.reader(step["consumer"]).consumer.stop(step.get("timeout_ms", 10_000) / 1000)

    def do_produce_record(self, step: Arguments) -> None:
        self.cluster.produce_record(step.get("topic", "t"), 0, step["value"], json.dumps(step["fields"]))

    def do_dead_letter(self, step: Arguments) -> None:
        [record] = self.reader(step["consumer"]).consumer.poll(within(step))
        found = None
        if letter := record.dead_letter():
            fields = {
                **vars(record.details()),
                **vars(letter),
                "has_time": letter.time is not None,
                "metadata": letter.metadata and letter.metadata.decode(),
                "value": letter.original.value.decode(errors="replace"),
                "key_bytes": list(letter.original.key),
                "value_bytes": list(letter.original.value),
                "producer_id": letter.original.details().producer_id,
            }
            found = {name: fields[name] for name in step["is"] or {}}
        if problem := equal("the dead letter", found, step["is"]):
            raise Mismatch(problem)

    def do_dead_letters(self, step: Arguments) -> None:
        consumer, deadline = self.reader(step["consumer"]).consumer, time.monotonic() + within(step)
        found: list[list[int]] = []
        while len(found) < len(step["is"]) and time.monotonic() < deadline:
            for record in consumer.poll(POLL_TIMEOUT):
                metadata = json.loads(record.details().metadata or b"")
                partition, offset, cause = metadata["partition"], metadata["offset"], metadata["cause"]
                original = str(offset).encode(), value("t", partition, offset, 0)
                if problem := (
                    equal("the key and value", (record.key, record.value), original)
                    or equal("the origin", (metadata["topic"], metadata["group"]), ("t", "g"))
                    or self.check("the cause", cause, {"says": step.get("cause", "")})
                ):
                    raise Mismatch(problem)
                found.append([partition, offset, metadata["attempts"]])
        if problem := equal("the dead letters", sorted(found), step["is"]):
            raise Mismatch(problem)

    def do_run(self, step: Arguments) -> None:
        script, start = Script(self, step), time.monotonic()
        self.outcome(step.get("error"), script.run)
        if (seconds := time.monotonic() - start) < step.get("min_duration_ms", 0) / 1000:
            raise Mismatch(f"the run took only {seconds} s")
        expected = ranges(step.get("handled", {}))
        if "ordering" in step.get("options", {}):
            for offsets in (*script.handled.values(), *expected.values()):
                offsets.sort()
        if problem := (
            equal("the failure", script.failed, step.get("failed"))
            or equal("the count of completed entries of during", len(script.completed), len(step.get("during", {})))
            or equal("handled", script.handled, expected)
            or equal("reported", script.reported, step.get("reported", []))
            or equal("sizes", script.sizes, step.get("sizes", script.sizes))
        ):
            raise Mismatch(problem)
