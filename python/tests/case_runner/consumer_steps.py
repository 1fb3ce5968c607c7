"""Consumer steps: poll, commit, seek, pause and close."""

import time
from typing import Any

from cursus_consumer import CursusError, RebalancingError, State

from case_runner.cases import (
    POLL_TIMEOUT,
    Arguments,
    Mismatch,
    by_partition,
    equal,
    eventually,
    is_change,
    numbers,
    place,
    ranges,
    within,
)
from case_runner.context import CaseContext, ScriptedRevocationError


class ConsumerSteps(CaseContext):
    def do_create(self, step: Arguments) -> None:
        self.outcome(step.get("error"), lambda: self.reader(step["consumer"]))

    def do_start(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        self.outcome(step.get("error"), lambda: consumer.start(timeout=within(step, "timeout_ms")))

    def do_read(self, step: Arguments) -> None:
        """Poll until exactly the expected offsets have arrived, in order."""
        reader, missing = self.reader(step["consumer"]), ranges(step["records"])
        control, deadline = by_partition(step.get("control", {})), time.monotonic() + within(step)
        reader.read = []
        while any(missing.values()):
            following = {partition: offsets[0] for partition, offsets in missing.items() if offsets}
            try:
                batch = reader.consumer.poll(timeout=max(0.0, deadline - time.monotonic()))
            except CursusError as error:
                raise Mismatch(f"poll failed before {following}: {error.code}: {error}") from error
            if not batch:
                raise Mismatch(f"timed out waiting for {following}")
            for record in batch:
                is_control = record.offset in control.get(record.partition, [])
                if record.is_control != is_control:
                    raise Mismatch(f"{place(record)} is {'a' if record.is_control else 'no'} control record")
                if not is_control:
                    reader.check_intact(record)
                if not missing.get(record.partition):
                    raise Mismatch(f"{place(record)} was not expected")
                expected = missing[record.partition].pop(0)
                if record.offset != expected:
                    raise Mismatch(f"{place(record)} arrived instead of {expected}")
            if step.get("ack"):
                reader.consumer.ack(batch)
            reader.read.append(batch)
            reader.last = batch

    def do_read_together(self, step: Arguments) -> None:
        """Poll the consumers round-robin, across rebalances, until the group has seen every expected record."""
        readers = [self.reader(name) for name in step["consumers"]]
        group, deadline = readers[0].group, time.monotonic() + within(step)
        wanted = {(group, partition, at) for partition, offsets in ranges(step["records"]).items() for at in offsets}
        following: list[dict[int, int]] = [{} for _ in readers]
        while missing := wanted - self.seen:
            if time.monotonic() >= deadline:
                raise Mismatch(f"{len(missing)} records are missing, the first is {min(missing)}")
            for reader, next_of in zip(readers, following, strict=True):
                try:
                    batch = reader.consumer.poll(timeout=POLL_TIMEOUT)
                except RebalancingError:
                    next_of.clear()
                    continue
                except CursusError as error:
                    raise Mismatch(f"poll failed: {error.code}: {error}") from error
                for record in batch:
                    reader.check_intact(record)
                    if record.offset != next_of.get(record.partition, record.offset):
                        raise Mismatch(f"{place(record)} arrived instead of {next_of[record.partition]}")
                    next_of[record.partition] = record.offset + 1
                if not batch:
                    continue
                reader.last = batch
                if step.get("commit", False):
                    try:
                        reader.consumer.commit(batch, timeout=within(step))
                    except RebalancingError:
                        continue  # Uncommitted records are redelivered.
                    except CursusError as error:
                        raise Mismatch(f"commit failed: {error.code}: {error}") from error
                self.seen.update((reader.group, record.partition, record.offset) for record in batch)

    def do_poll_nothing(self, step: Arguments) -> None:
        consumer, seconds = self.reader(step["consumer"]).consumer, step["timeout_ms"] / 1000
        # On Windows, `time.monotonic` is too coarse.
        begun = time.perf_counter()
        try:
            batch = consumer.poll(timeout=seconds)
        except CursusError as error:
            raise Mismatch(f"poll failed: {error.code}: {error}") from error
        duration = time.perf_counter() - begun
        if batch:
            raise Mismatch(f"poll returned {place(batch[0])}")
        if duration < seconds:
            raise Mismatch(f"poll ended after {duration} s")

    def do_poll_until_error(self, step: Arguments) -> None:
        reader, deadline = self.reader(step["consumer"]), time.monotonic() + within(step)
        while (left := deadline - time.monotonic()) > 0:
            try:
                batch = reader.consumer.poll(timeout=left)
            except CursusError as error:
                return self.check_error(step["error"], error)
            if batch:
                reader.last = batch
        raise Mismatch(f"{step['error']['code']} did not occur")

    def commit_arguments(self, step: Arguments) -> tuple[Any, ...]:
        """Return the arguments of the step's commit."""
        what = step["what"]
        if what == "all":
            return ()
        if what != "last" and "offsets" in what:
            return (by_partition(what["offsets"]),)
        batch = self.reader(step["consumer"]).last if what == "last" else self.batches[what["saved"]]
        if batch is None:
            raise Mismatch(f"{step['consumer']!r} has read nothing yet")
        return (batch,)

    def do_commit(self, step: Arguments) -> None:
        commit: Any = self.reader(step["consumer"]).consumer.commit
        commit_arguments, timeout = self.commit_arguments(step), within(step, "timeout_ms")
        self.outcome(step.get("error"), lambda: commit(*commit_arguments, timeout=timeout))

    def do_commit_async(self, step: Arguments) -> None:
        commit: Any = self.reader(step["consumer"]).consumer.commit_async
        commit_arguments = self.commit_arguments(step)
        timeout = within(step, "timeout_ms") if "timeout_ms" in step else None
        if step["as"] in self.commits:
            raise Mismatch(f"there is a commit {step['as']!r} already")

        def call() -> None:
            self.commits[step["as"]] = commit(*commit_arguments, timeout=timeout)

        self.outcome(step.get("error"), call)

    def do_commit_outcome(self, step: Arguments) -> None:
        pending = self.commits.pop(step["commit"])
        eventually(lambda: None if pending.done() else "the commit did not complete in time", within(step))
        self.outcome(step.get("error"), lambda: pending.result(timeout=0))

    def do_ack(self, step: Arguments) -> None:
        consumer, of = self.reader(step["consumer"]).consumer, self.reader(str(step.get("of", step["consumer"])))
        if "records" not in step:
            last: Any = of.last
            self.outcome(step.get("error"), lambda: consumer.ack(last))
            return
        records = {(record.partition, record.offset): record for batch in of.read for record in batch}
        for partition, offsets in by_partition(step["records"]).items():
            for offset in offsets:
                if (partition, offset) not in records:
                    raise Mismatch(f"{partition}@{offset} was not in the last read")
                record = records[partition, offset]
                self.outcome(step.get("error"), lambda record=record: consumer.ack(record))  # type: ignore[misc]

    def do_assign(self, step: Arguments) -> None:
        consumer, given = self.reader(step["consumer"]).consumer, step["partitions"]
        partitions = by_partition(given) if isinstance(given, dict) else given
        self.outcome(step.get("error"), lambda: consumer.assign(partitions))

    def do_subscribe(self, step: Arguments) -> None:
        consumer, pattern = self.reader(step["consumer"]).consumer, step.get("pattern")
        self.outcome(
            step.get("error"),
            lambda: consumer.subscribe_pattern(pattern) if pattern else consumer.subscribe(step["topics"]),
        )

    def do_subscription(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        eventually(lambda: equal("the subscription", consumer.subscription(), step["is"]), within(step))

    def do_seek(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        self.outcome(step.get("error"), lambda: consumer.seek(step["partition"], step["offset"]))

    def do_seek_to_end(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        self.outcome(None, lambda: consumer.seek_to_end(step["partitions"], timeout=within(step)))

    def do_pause(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        self.outcome(step.get("error"), lambda: consumer.pause(step["partitions"]))

    def do_resume(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        self.outcome(step.get("error"), lambda: consumer.resume(step["partitions"]))

    def do_listen(self, step: Arguments) -> None:
        self.reader(step["consumer"]).listen(step, self.run_nested)

    def do_end_callback(self, step: Arguments) -> None:
        reader = self.reader(step["consumer"])
        reader.may_continue.set()
        reader.has_run_steps.wait()

    def do_poll_until_callback_error(self, step: Arguments) -> None:
        try:
            self.reader(step["consumer"]).consumer.poll(timeout=within(step))
        except ScriptedRevocationError:
            return
        raise Mismatch("poll did not report the callback's error")

    def do_reached_end(self, step: Arguments) -> None:
        if problem := equal("reached_end", self.reader(step["consumer"]).consumer.reached_end, step["is"]):
            raise Mismatch(problem)

    def do_told(self, step: Arguments) -> None:
        """Poll until exactly the expected rebalance callbacks have run, in order."""
        reader, expected, deadline = self.reader(step["consumer"]), step["is"], time.monotonic() + within(step)
        while True:
            events = list(reader.events)
            if len(events) == len(expected) and all(map(is_change, events, expected, strict=True)):
                return
            over = reader.consumer.state is State.CLOSED or time.monotonic() >= deadline
            if len(events) >= len(expected) or over:
                raise Mismatch(f"the rebalance events are {events}, expected {expected}")
            try:
                batch = reader.consumer.poll(timeout=POLL_TIMEOUT)
            except RebalancingError:
                continue
            except CursusError as error:
                raise Mismatch(f"poll failed: {error.code}: {error}") from error
            if batch:
                raise Mismatch(f"poll returned {place(batch[0])}")

    def do_close(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        consumer.close(timeout=step.get("timeout_ms", 10_000) / 1000)
        if consumer.state is not State.CLOSED:
            raise Mismatch(f"it is {consumer.state}")

    def do_save(self, step: Arguments) -> None:
        batch = self.reader(step["consumer"]).last
        if batch is None:
            raise Mismatch(f"{step['consumer']!r} has read nothing yet")
        self.batches[step["as"]] = batch

    def do_remember(self, step: Arguments) -> None:
        self.remembered[step["as"]] = self.reader(step["consumer"]).statistic(step["statistic"])

    def do_state(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        eventually(lambda: equal("the state", consumer.state.value, step["is"]), within(step))

    def do_statistics(self, step: Arguments) -> None:
        reader, name = self.reader(step["consumer"]), step["name"]
        eventually(lambda: self.check(name, reader.statistic(name, step.get("partition")), step["is"]), within(step))

    def do_metric(self, step: Arguments) -> None:
        reader, name = self.reader(step["consumer"]), step["name"]
        eventually(lambda: self.check(name, reader.metric(name, step.get("partition")), step["is"]), within(step))

    def do_health(self, step: Arguments) -> None:
        def probe() -> str | None:
            health = self.reader(step["consumer"]).consumer.health()
            problem = self.check("the reason", health.reason, step["reason"])
            return problem or equal("[live, ready]", [health.live, health.ready], [step["live"], step["ready"]])

        eventually(probe, within(step))

    def do_assignment(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer

        def probe() -> str | None:
            found = numbers(consumer.assignment())
            right = {"partitions": found, "count": len(found)}
            return None if step["is"].items() <= right.items() else f"the assignment is {found}, not {step['is']}"

        eventually(probe, within(step))

    def do_position(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        eventually(lambda: equal("the position", consumer.position(step["partition"]), step["is"]), within(step))

    def do_committed(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        found = consumer.committed(step["partition"], timeout=within(step))
        if problem := equal("the committed offset", found, step["is"]):
            raise Mismatch(problem)

    def do_paused(self, step: Arguments) -> None:
        consumer = self.reader(step["consumer"]).consumer
        eventually(lambda: equal("the paused set", numbers(consumer.paused()), step["is"]), within(step))
