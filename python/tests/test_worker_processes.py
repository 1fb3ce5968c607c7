"""`run(processes=…)` in this process. test_worker_process_programs.py covers signals, output and the main module."""

import asyncio
import logging
import multiprocessing
import os
import signal
import sys
import sysconfig
import threading
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import psutil
import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    AsyncConsumer,
    Consumer,
    DeadLetter,
    HandlerFailedError,
    InvalidArgumentError,
    InvalidStateError,
    TimedOutError,
    caused_by,
    is_network_error,
)
from cursus_consumer._handlers.processes import pool, starts, worker
from cursus_consumer.testing import EmbeddedCluster
from support import SHORT_TIMEOUT, TIMEOUT, Background, poll_records, until
from worker_handlers import Journal, OrderError, Service, broken_predicate, is_404, note_order, shout

pytestmark = pytest.mark.usefixtures("spawning")

Job = Callable[..., Consumer]
unix_only = pytest.mark.skipif(sys.platform == "win32", reason="needs Unix signals or fork")
HAS_GIL = not sysconfig.get_config_var("Py_GIL_DISABLED")


@pytest.fixture
def journal(tmp_path: Path) -> Journal:
    return Journal(tmp_path)


@pytest.fixture
def service(journal: Journal) -> Iterator[Service]:
    yield Service(journal)
    assert multiprocessing.active_children() == []


@pytest.fixture
def job(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Job:
    """Write values to one partition, and return a consumer that stops at its end."""
    cluster.create_topic("failed", 1)

    def make(*values: Any, **settings: Any) -> Consumer:
        cluster.produce("orders", values, 0)
        return make_consumer(**{"stop_at_end": True, "retry_backoff_max_ms": 100} | settings)

    return make


@pytest.fixture
def letters(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Callable[[], list[DeadLetter]]:
    def read() -> list[Any]:
        reader = make_consumer(topic="failed", group_id="reader", commit_mode="manual")
        return [record.dead_letter() for record in poll_records(reader, cluster.end_offsets("failed")[0])]

    return read


def calls(journal: Journal, kind: str = "call") -> list[tuple[str, int]]:
    """The value and the attempt of each call."""
    return [(name, int(attempt)) for name, _, attempt, _ in journal.read(kind)]


def pids(journal: Journal) -> list[int]:
    return [int(words[-1]) for words in journal.read("call")]


def failures_of(consumer: Consumer, service: Service, **options: Any) -> list[Exception]:
    """Run with one worker and by default no retry, and return the causes that `on_failure` gets."""
    causes: list[Exception] = []
    options.setdefault("max_retries", 0)
    consumer.run(service, processes=1, on_failure=lambda _, cause: causes.append(cause), **options)
    return causes


def is_running(pid: int | str) -> bool:
    try:
        return bool(psutil.Process(int(pid)).status() != psutil.STATUS_ZOMBIE)
    except psutil.NoSuchProcess:
        return False


def reason_of(consumer: Consumer) -> str:
    return consumer.health().reason or ""


def innermost_line(error: BaseException) -> str | None:
    return traceback.extract_tb(error.__traceback__)[-1].line


def test_workers_handle_one_partition_at_once_and_override_the_setting(
    job: Job, service: Service, journal: Journal, cluster: EmbeddedCluster, group: str
) -> None:
    job(("a", "meet"), ("b", "meet"), concurrency=1).run(service, processes=2, ordering="key")
    assert len(set(pids(journal)) - {os.getpid()}) == 2
    assert cluster.committed(group, "orders")[0] == 2


def test_the_initializer_and_the_deserializers_run_in_the_worker(job: Job, service: Service, journal: Journal) -> None:
    consumer = job(("k", "show"), ("k", "show"), key_deserializer=shout, value_deserializer=shout)
    consumer.run(service, processes=1, concurrency=1, initializer=service.load)
    [[pid]] = journal.read("load")
    assert journal.read("show") == [["loaded", f"K-{pid}", f"SHOW-{pid}", "orders-0"]] * 2
    assert journal.read("exit") == [[pid]]


def test_an_outage_is_recognised_by_its_cause(job: Job, service: Service, journal: Journal) -> None:
    is_outage = caused_by(KeyError, caused_by(ConnectionRefusedError))
    assert failures_of(job("wrapped_outage"), service, unavailable_on=is_outage) == []
    assert calls(journal) == [("wrapped_outage", 1)] * 3


def test_a_failure_keeps_its_type_causes_traceback_and_location(
    job: Job, service: Service, journal: Journal, letters: Callable[[], list[DeadLetter]]
) -> None:
    consumer = job("bad_order", "permanent")
    bad, _ = failures_of(consumer, service, max_retries=1, dead_letter_topic="failed")
    assert isinstance(bad, OrderError)
    assert (str(bad), bad.order, repr(bad.__cause__)) == ("order 7 is bad", "7", "KeyError('price')")
    assert innermost_line(bad) == 'raise OrderError("7") from KeyError("price")'
    assert "in bad_order" in "".join(traceback.format_exception(bad))
    assert calls(journal) == [("bad_order", 1), ("bad_order", 2), ("permanent", 1)]
    location = letters()[0].location
    assert location is not None and location.startswith("worker_handlers.py:") and location.endswith(" in bad_order")


def test_an_error_that_cannot_travel_is_classified_and_gets_a_stand_in(
    job: Job, service: Service, journal: Journal
) -> None:
    consumer = job("not_loadable", "not_picklable", "good")
    not_loadable, not_picklable = failures_of(consumer, service, permanent_on=is_404, max_retries=1)
    assert str(not_loadable) == "KeywordError: not found"
    assert innermost_line(not_loadable) == 'raise KeywordError("not found", status=404)'
    assert str(not_picklable).startswith("ValueError: <unlocked")
    assert calls(journal) == [("not_loadable", 1), ("not_picklable", 1), ("not_picklable", 2), ("good", 1)]
    assert len(set(pids(journal))) == 1


@pytest.mark.second_tier
def test_an_error_of_httpx_fails_only_its_record(job: Job, service: Service, journal: Journal) -> None:
    [cause] = failures_of(job("not_found", "good"), service, unavailable_on=is_network_error)
    assert "404 Not Found" in str(cause)
    assert calls(journal, "done") == [("good", 1)]


def test_the_error_of_a_failed_run_has_the_original_cause(job: Job, service: Service) -> None:
    with pytest.raises(HandlerFailedError) as raised:
        job("good", "bad_order").run(service, processes=1)
    assert raised.value.record is not None and raised.value.record.offset == 1
    assert isinstance(raised.value.__cause__, OrderError)
    assert "raise OrderError" in "".join(traceback.format_exception(raised.value))


@pytest.mark.parametrize(
    ("value", "ending"),
    [
        pytest.param("segfault", "was killed by SIGSEGV", marks=unix_only),
        ("exit_3", "exited with status 3"),
        pytest.param("crash_beside_child", "exited with status 3", marks=unix_only),
    ],
)
def test_a_record_that_crashes_its_worker_becomes_a_letter(
    job: Job, service: Service, journal: Journal, letters: Callable[[], list[DeadLetter]], value: str, ending: str
) -> None:
    try:
        job("good", value, "good").run(service, processes=1, max_retries=0, dead_letter_topic="failed")
    finally:
        journal.set("go")
    assert calls(journal) == [("good", 1), (value, 1), (value, 1), ("good", 1)]
    [letter] = letters()
    assert (letter.offset, letter.attempts, letter.cause) == (1, 1, f"WorkerDiedError: the worker process {ending}")


def test_a_first_crash_spends_no_attempt_and_disturbs_no_other_call(
    job: Job, service: Service, journal: Journal, caplog: pytest.LogCaptureFixture
) -> None:
    consumer = job(("a", "hold"), ("b", "crash_once"))
    running = Background(lambda: consumer.run(service, processes=2, ordering="key"))
    until(lambda: journal.read("done"), "the record is handled again")
    journal.set("go")
    running.result()
    assert sorted(calls(journal)) == [("crash_once", 1), ("crash_once", 1), ("hold", 1)]
    assert "exited with status 3 during the call for offset 1 of orders-0" in caplog.text


def test_splitting_finds_the_record_that_crashes_a_batch(
    job: Job, service: Service, journal: Journal, letters: Callable[[], list[DeadLetter]]
) -> None:
    options: dict[str, Any] = {"split_on_failure": True, "dead_letter_topic": "failed"}
    job("exit_3", "good").run_batches(service.each, processes=1, max_records=2, max_wait=TIMEOUT, **options)
    assert [letter.offset for letter in letters()] == [0]
    assert calls(journal, "done") == [("good", 1)]


def test_the_death_of_an_idle_worker_fails_nothing(
    job: Job, service: Service, journal: Journal, cluster: EmbeddedCluster, caplog: pytest.LogCaptureFixture
) -> None:
    consumer = job("good", stop_at_end=False)
    running = Background(lambda: consumer.run(service, processes=1))
    until(lambda: consumer.stats().handler_seconds.count == 1, "the record is handled")
    psutil.Process(pids(journal)[0]).kill()
    until(lambda: "while it was idle" in caplog.text, "the death is noticed")
    cluster.produce("orders", ["good"], 0)
    until(lambda: consumer.stats().handler_seconds.count == 2, "a new worker has handled a record")
    consumer.stop()
    running.result()
    assert calls(journal) == [("good", 1)] * 2
    assert consumer.stats().handler_failures == 0 and "during the call" not in caplog.text


def test_a_timeout_kills_a_runaway_call_before_its_key_continues(job: Job, service: Service, journal: Journal) -> None:
    seen: list[tuple[type, bool]] = []

    def on_failure(_: object, cause: Exception) -> None:
        seen.append((type(cause), psutil.pid_exists(pids(journal)[0])))

    consumer = job("runaway", "good")
    consumer.run(service, processes=1, handler_timeout=SHORT_TIMEOUT, max_retries=0, on_failure=on_failure)
    assert seen == [(TimedOutError, False)]
    assert calls(journal) == [("runaway", 1), ("good", 1)]


def test_a_call_that_heeds_its_cancellation_keeps_its_worker(job: Job, service: Service, journal: Journal) -> None:
    [cause] = failures_of(job("cooperate", "uncancelled"), service, handler_timeout=SHORT_TIMEOUT)
    assert isinstance(cause, TimedOutError)
    assert journal.read("cancelled") == [["False", "True", "True"]]
    assert len(set(pids(journal))) == 1


def test_close_kills_a_running_call(
    job: Job, service: Service, journal: Journal, cluster: EmbeddedCluster, group: str
) -> None:
    consumer = job("good", "keep_the_gil")
    running = Background(lambda: consumer.run(service, processes=1))
    until(lambda: len(calls(journal)) == 2, "the second call runs")
    consumer.close()
    running.result()
    assert cluster.committed(group, "orders")[0] == 1


def test_starting_a_worker_does_not_count_towards_the_timeout(job: Job, service: Service, journal: Journal) -> None:
    consumer = job("crash_once")
    options: dict[str, Any] = {"handler_timeout": SHORT_TIMEOUT, "initializer": service.load_replacement_slowly}
    running = Background(lambda: consumer.run(service, processes=1, **options))
    until(lambda: journal.read("load"), "the new worker loads")
    time.sleep(SHORT_TIMEOUT + 0.2)
    journal.set("go")
    running.result()
    assert calls(journal, "done") == [("crash_once", 1)]
    assert consumer.stats().handler_timeouts == 0


def test_other_workers_take_over_while_a_new_one_starts(job: Job, service: Service, journal: Journal) -> None:
    # Both workers get a call first, because the repeat of the crashed call would take an unused one.
    consumer = job(("a", "meet"), ("b", "meet"), ("a", "crash_once"), *[("b", "good")] * 50)
    running = Background(
        lambda: consumer.run(service, processes=2, ordering="key", initializer=service.load_third_slowly)
    )
    until(lambda: calls(journal, "done").count(("good", 1)) == 50, "the other key's records are handled")
    assert consumer.health().ready
    journal.set("go")
    running.result()
    assert calls(journal, "done")[-1] == ("crash_once", 1)


def test_a_leak_gives_up_no_record(job: Job, service: Service, journal: Journal, cluster: EmbeddedCluster) -> None:
    consumer = job(("a", "fill_memory"), ("b", "fill_memory"), ("a", "allocate"))
    consumer.run(service, processes=2, ordering="key", dead_letter_topic="failed")
    assert cluster.end_offsets("failed") == {0: 0}
    assert ("allocate", 1) in calls(journal, "done")


def test_a_worker_is_replaced_for_a_repeat_if_all_are_used(job: Job, service: Service, journal: Journal) -> None:
    consumer = job("crash_twice", "good", stop_at_end=False)
    running = Background(lambda: failures_of(consumer, service, initializer=service.load))
    until(lambda: journal.read("done"), "the third worker is used")
    consumer.seek(0, 0)
    until(lambda: ("crash_twice", 1) in calls(journal, "done"), "the record is repeated")
    consumer.stop()
    running.result()
    assert len(set(pids(journal)[:4])) == 4
    assert journal.read("exit")[0] == [str(pids(journal)[2])]


def test_a_repeat_tries_a_used_worker_while_no_new_one_can_start(job: Job, service: Service, journal: Journal) -> None:
    consumer = job(("a", "meet"), ("b", "meet"), ("a", "crash_once"))
    consumer.run(service, processes=2, ordering="key", initializer=service.meet_outage_from_third_load)
    assert calls(journal, "done")[-1] == ("crash_once", 1)


def test_workers_are_replaced_after_their_calls_at_different_times(
    job: Job, service: Service, journal: Journal, caplog: pytest.LogCaptureFixture
) -> None:
    job(*["good"] * 12).run(service, processes=2, initializer=service.load, max_calls_per_process=4)
    counts = Counter(pids(journal))
    assert len(journal.read("done")) == 12 and max(counts.values()) == 4
    assert sorted(counts[int(pid)] for [pid] in journal.read("load")[:2]) == [2, 4]
    assert {int(pid) for [pid] in journal.read("exit")} >= set(counts)
    assert caplog.text == ""


def test_a_replaced_worker_that_does_not_exit_is_killed(
    job: Job, service: Service, journal: Journal, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    for module in (worker, pool):
        monkeypatch.setattr(module, "EXIT_TIMEOUT", 0.1)
    job("good", "good").run(service, processes=1, initializer=service.hang_at_exit, max_calls_per_process=1)
    assert len(set(pids(journal))) == 2
    assert caplog.text.count("while it was being replaced") == 1


@unix_only
@pytest.mark.parametrize(
    "ending",
    ["convert", pytest.param("exit_3", marks=pytest.mark.skipif(sys.platform != "linux", reason="needs Linux"))],
)
def test_the_programs_of_a_killed_or_crashed_worker_end_before_its_key_continues(
    job: Job, service: Service, journal: Journal, ending: str
) -> None:
    def on_failure(record: object, cause: Exception) -> None:
        until(lambda: not any(is_running(pid) for [pid] in journal.read("program")), "the programs have ended")
        journal.set("checked")

    try:
        consumer = job("start_programs", ending)
        consumer.run(service, processes=1, handler_timeout=SHORT_TIMEOUT, max_retries=0, on_failure=on_failure)
        assert journal.is_set("checked") and len(journal.read("program")) >= 3
        assert [is_running(pid) for [pid] in journal.read("daemon")] == [True]
    finally:
        for [pid] in journal.read("daemon"):
            psutil.Process(int(pid)).kill()


@unix_only
def test_a_frozen_worker_is_killed_while_it_is_sent_a_large_record(
    job: Job, service: Service, journal: Journal, cluster: EmbeddedCluster
) -> None:
    consumer = job("good", stop_at_end=False)
    running = Background(lambda: failures_of(consumer, service, handler_timeout=SHORT_TIMEOUT))
    until(lambda: consumer.stats().handler_seconds.count == 1, "the record is handled")
    psutil.Process(pids(journal)[0]).suspend()
    cluster.produce("orders", ["x" * 5_000_000, "good"], 0)
    until(lambda: len(journal.read("done")) == 2, "a new worker has handled the next record")
    consumer.stop()
    assert [type(cause) for cause in running.result()] == [TimedOutError]
    assert not is_running(pids(journal)[0])


def test_a_run_is_not_ready_until_its_workers_have_started(
    job: Job, service: Service, journal: Journal, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    consumer = job(stop_at_end=False)
    running = Background(lambda: consumer.run(service, processes=1, initializer=service.load_slowly))
    until(lambda: "are starting: one has been in its initializer for" in reason_of(consumer), "the reason says why")
    until(lambda: journal.is_set("loading"), "the worker has finished its imports")
    monkeypatch.setattr(starts, "SLOW_START", 0)
    until(lambda: "slow to start: one has been in its initializer for" in caplog.text, "the log says why")
    if sys.platform != "win32":
        assert (", at worker_handlers.py:" in caplog.text) == HAS_GIL
    journal.set("go")
    until(lambda: consumer.health().ready, "the run is ready")
    consumer.stop()
    running.result()
    assert caplog.text.count("slow to start") == 1


def test_a_run_is_not_ready_while_no_worker_is_usable(
    job: Job, service: Service, journal: Journal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(starts, "READINESS_GRACE", 0)
    journal.set("first")
    consumer = job("crash_once", stop_at_end=False)
    running = Background(lambda: consumer.run(service, processes=1, initializer=service.meet_outage_from_third_load))
    expected = "no worker process is usable: the last one could not start (UnavailableError)"
    until(lambda: reason_of(consumer) == expected, "the reason says why")
    journal.set("go")
    until(lambda: journal.read("done") and consumer.health().ready, "the run is ready")
    consumer.stop()
    running.result()


def test_the_first_workers_wait_out_an_outage(job: Job, service: Service, journal: Journal) -> None:
    options: dict[str, Any] = {"initializer": service.meet_outage_in_first_load, "unavailable_on": ConnectionError}
    assert failures_of(job("good"), service, **options) == []
    assert calls(journal, "done") == [("good", 1)]


@pytest.mark.parametrize("destination", ["argument", "setting", "callback"])
def test_with_a_destination_an_initializer_waits_out_a_network_error(
    job: Job, service: Service, journal: Journal, caplog: pytest.LogCaptureFixture, destination: str
) -> None:
    topic = {"dead_letter_topic": "failed"}
    options: Any = {"argument": topic, "setting": {}, "callback": {"on_failure": print}}[destination]
    consumer = job("good", **(topic if destination == "setting" else {}))
    consumer.run(service, processes=1, initializer=service.meet_outage_at_secret_url, **options)
    assert calls(journal, "done") == [("good", 1)]
    assert "models.invalid/latest" in caplog.text
    assert "hunter" not in caplog.text


def test_without_a_destination_an_initializers_network_error_ends_the_run(job: Job, service: Service) -> None:
    with pytest.raises(InvalidStateError, match=r"failed with ConnectionRefusedError.*models\.invalid") as raised:
        job("good").run(service, processes=1, initializer=service.meet_outage_at_secret_url)
    assert "hunter" not in str(raised.value)


def test_a_worker_classifies_the_errors_that_its_handler_returns(
    job: Job, service: Service, journal: Journal, letters: Callable[[], list[DeadLetter]]
) -> None:
    job("return_full_disk_once", "return_errors").run(service, processes=1, dead_letter_topic="failed")
    assert calls(journal, "done") == [("return_full_disk_once", 1)] * 2 + [("return_errors", 1)]
    [letter] = letters()
    assert "[PermanentError: first; PermanentError: second]" in letter.cause


def test_a_lasting_outage_of_the_first_workers_ends_the_run(
    job: Job, service: Service, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool, "FIRST_START_PATIENCE", 0.2)
    with pytest.raises(InvalidStateError, match=r"initializer .* failed with UnavailableError"):
        job("good").run(service, processes=1, initializer=service.meet_outage_until_go)


@unix_only
def test_a_deleted_working_directory_ends_the_run(
    job: Job, service: Service, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    release = tmp_path / "release"
    release.mkdir()
    monkeypatch.chdir(release)
    with pytest.raises(InvalidStateError, match="the working directory has been deleted"):
        job("crash_once").run(service, processes=1, initializer=release.rmdir)


@unix_only
@pytest.mark.parametrize("value", ["segfault", "overflow"])
def test_a_crash_names_its_place_and_logs_its_stack_once(
    job: Job, service: Service, letters: Callable[[], list[DeadLetter]], caplog: pytest.LogCaptureFixture, value: str
) -> None:
    job(value, value).run(service, processes=1, max_retries=0, dead_letter_topic="failed")
    line = getattr(Service, value).__code__.co_firstlineno + (2 if value == "segfault" else 1)
    location = f"worker_handlers.py:{line} in {value}"
    assert [letter.location for letter in letters()] == [location] * 2
    assert f"of orders-0, at {location}" in caplog.text
    assert caplog.text.count(", in __call__\n") == 1


@unix_only
@pytest.mark.parametrize(
    ("value", "ending"),
    [("sleep", " in sleep"), ("runaway", " in runaway, in re.prefixmatch")],
)
def test_a_timeout_names_its_place_and_logs_its_stack_once(
    job: Job,
    service: Service,
    letters: Callable[[], list[DeadLetter]],
    caplog: pytest.LogCaptureFixture,
    value: str,
    ending: str,
) -> None:
    consumer = job(value, value)
    consumer.run(service, processes=1, handler_timeout=SHORT_TIMEOUT, max_retries=0, dead_letter_topic="failed")
    first, second = (letter.location or "" for letter in letters())
    if HAS_GIL:
        assert first == second and first.startswith("worker_handlers.py:") and first.endswith(ending)
        assert first in caplog.text
        assert caplog.text.count(", in __call__\n") == 1
    else:
        assert first == second == ""
    assert caplog.text.count("load it in the run's initializer") == 1


def place_of_stuck_call(consumer: Consumer) -> Any:
    """Ask as the engine does, which names the stuck job and wants no other call of a worker process."""
    places: list[Any] = []
    jobs = list(consumer._place_watch.run()._running_jobs())
    request: Any = SimpleNamespace(stuck_jobs=jobs, includes_calls=False, answer=lambda _, place: places.append(place))
    consumer._place_watch.answer(request)
    (place,) = places
    return place


def is_stuck_in(consumer: Consumer, function: str) -> bool:
    place = place_of_stuck_call(consumer)
    return place is not None and f", in {function}\n" in place.stack


@unix_only
@pytest.mark.skipif(not HAS_GIL, reason="reads no other thread without the GIL")
def test_a_stuck_call_names_its_place_and_continues(job: Job, service: Service, journal: Journal) -> None:
    consumer = job(("a", "hold"))
    running = Background(lambda: consumer.run(service, processes=1))
    until(lambda: calls(journal), "the call runs")
    until(lambda: is_stuck_in(consumer, "hold"), "the diagnosis gets the place")
    journal.set("go")
    running.result()
    assert calls(journal) == calls(journal, "done") == [("hold", 1)]


@unix_only
@pytest.mark.skipif(not HAS_GIL, reason="reads no other thread without the GIL")
def test_a_deep_background_thread_is_never_taken_for_the_call(
    job: Job, service: Service, journal: Journal, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(worker, "_PLACE_LIFETIME", -1)
    consumer = job("hold_beside_deep_thread")
    running = Background(lambda: consumer.run(service, processes=1))
    until(lambda: journal.is_set("deep"), "the thread is deep")
    places = [place_of_stuck_call(consumer) for _ in range(1_000)]
    journal.set("go")
    running.result()
    assert {", in hold_beside_deep_thread\n" in place.stack for place in places if place is not None} == {True}


@pytest.mark.skipif(sys.platform != "linux" or not HAS_GIL, reason="needs the GIL, and the state of a process")
def test_a_stuck_call_that_computes_with_the_gil_names_its_place(job: Job, service: Service, journal: Journal) -> None:
    consumer = job("runaway")
    running = Background(lambda: consumer.run(service, processes=1))
    until(lambda: calls(journal), "the call runs")
    until(lambda: is_stuck_in(consumer, "runaway"), "the diagnosis gets the place")
    consumer.close(timeout=0.1)
    running.result()


@pytest.fixture
def wake(journal: Journal) -> Iterator[Callable[[], object]]:
    """End `Service.wait_in_native_code`."""
    os.mkfifo(journal.folder / "wake")
    with (journal.folder / "wake").open("r+b", buffering=0) as pipe:
        yield lambda: pipe.write(b"!")


@unix_only
def test_the_diagnosis_does_not_interrupt_a_call_that_waits_with_the_gil(
    job: Job, service: Service, journal: Journal, wake: Callable[[], object]
) -> None:
    consumer = job("wait_in_native_code")
    running = Background(lambda: failures_of(consumer, service, max_retries=0))
    until(lambda: journal.is_set("waiting"), "the call waits")
    until(lambda: place_of_stuck_call(consumer) is None, "the worker does not answer")
    wake()
    assert running.result() == []
    assert calls(journal, "done") == [("wait_in_native_code", 1)]


@unix_only
def test_the_diagnosis_does_not_interrupt_an_initializer_that_waits_with_the_gil(
    job: Job,
    service: Service,
    journal: Journal,
    wake: Callable[[], object],
    caplog: pytest.LogCaptureFixture,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    consumer = job("good")
    running = Background(lambda: failures_of(consumer, service, initializer=service.load_in_native_code))
    until(lambda: journal.is_set("waiting"), "the initializer waits")
    monkeypatch.setattr(starts, "SLOW_START", 0)
    until(lambda: "slow to start" in caplog.text or running.error, "the place was looked for")
    wake()
    assert running.result() == []
    assert calls(journal, "done") == [("good", 1)]


@unix_only
def test_the_lines_of_forked_children_arrive_whole(
    job: Job, service: Service, caplog: pytest.LogCaptureFixture
) -> None:
    assert failures_of(job("log_from_forks"), service) == []
    lines = Counter(record.getMessage() for record in caplog.records if record.name == "orders")
    caplog.clear()
    assert lines == {letter * 100_000: 10 for letter in "abcw"}


def test_a_stop_repeats_no_record(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, journal: Journal, group: str
) -> None:
    cluster.create_topic("wide", 12)
    cluster.produce("wide", [(str(number), "v") for number in range(24_000)])
    consumer = make_consumer(topic="wide")
    running = Background(lambda: consumer.run(partial(note_order, journal, time.sleep), processes=2, ordering="key"))
    until(lambda: consumer.stats().handler_seconds.count > 200, "records are handled")
    consumer.stop()
    running.result()
    assert sum(cluster.committed(group, "wide").values()) == len(journal.read("done")) < 24_000


def test_a_rebalance_does_not_wait_for_workers_that_start(
    job: Job, service: Service, journal: Journal, make_consumer: MakeConsumer
) -> None:
    consumer = job("good", stop_at_end=False, revocation_timeout_ms=120_000)
    journal.set("first")
    running = Background(lambda: consumer.run(service, processes=1, initializer=service.load_replacement_slowly))
    until(lambda: journal.read("load") and consumer.assignment(), "the worker loads")
    other = make_consumer()
    other.start(timeout=TIMEOUT)
    until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
    consumer.stop()
    running.result()
    assert calls(journal) == []


def test_log_records_reach_the_handlers_of_the_parent(
    job: Job, service: Service, journal: Journal, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO, "orders")
    job("log").run(service, processes=1)
    info, error = (record for record in caplog.records if record.name == "orders")
    assert (info.getMessage(), info.funcName, info.process) == ("offset 0", "log", pids(journal)[0])
    assert vars(info)["tags"] == ["new"] and "lock" in vars(info)["lock"]
    assert error.exc_info is not None and isinstance(error.exc_info[1], OrderError)
    assert 'raise OrderError("7")' in caplog.text
    assert {frame.f_globals["__name__"] for frame, _ in traceback.walk_tb(error.exc_info[2])} == {"worker_handlers"}


@pytest.mark.second_tier
def test_each_call_has_a_span_in_the_parent(job: Job, service: Service, journal: Journal) -> None:
    from cursus_consumer.opentelemetry import instrument
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor
    from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

    provider, exporter = TracerProvider(), InMemorySpanExporter()
    provider.add_span_processor(SimpleSpanProcessor(exporter))
    consumer = job("trace", "permanent")
    instrument(consumer, tracer_provider=provider)
    failures_of(consumer, service)
    good, failed, report = exporter.get_finished_spans()
    assert good.status.is_ok and failed.status.description == "PermanentError: never"
    assert report.parent is not None and report.parent.span_id == failed.context.span_id
    assert journal.read("parent") == [[str(good.context.trace_id), str(good.context.span_id)]]


@unix_only
def test_the_programs_that_a_handler_starts_can_be_terminated(job: Job, service: Service) -> None:
    assert signal.getsignal(signal.SIGTERM) != signal.SIG_IGN
    assert failures_of(job("end_a_child"), service) == []


@pytest.mark.parametrize(
    ("value", "options", "kind", "text"),
    [
        ("system_exit", {}, SystemExit, "7"),
        ("deferred", {}, TypeError, "returned an unfinished generator"),
        ("bad_order", {"permanent_on": broken_predicate}, TypeError, "a predicate in permanent_on raised"),
    ],
)
def test_what_ends_a_run_on_threads_ends_it_here(
    job: Job, service: Service, value: str, options: dict[str, Any], kind: type[BaseException], text: str
) -> None:
    consumer = job("good", value)
    with pytest.raises(kind, match=text):
        consumer.run(service, processes=1, dead_letter_topic="failed", **options)
    assert poll_records(consumer, 1)[0].offset == 1


def test_a_failing_initializer_ends_the_run_before_any_call(job: Job, service: Service, journal: Journal) -> None:
    consumer = job("good")
    with pytest.raises(InvalidStateError, match=r"initializer .* failed with FileNotFoundError: model\.bin") as raised:
        consumer.run(service, processes=2, initializer=service.fail_second_load, dead_letter_topic="failed")
    assert isinstance(raised.value.__cause__, FileNotFoundError)
    assert calls(journal) == []
    assert poll_records(consumer, 1)[0].offset == 0


def test_a_failing_initializer_ends_a_run_without_records(consumer: Consumer, service: Service) -> None:
    with pytest.raises(InvalidStateError, match="exited with status 3 while it started"):
        Background(lambda: consumer.run(service, processes=1, initializer=partial(os._exit, 3))).result()


def test_a_replacement_that_cannot_start_is_no_fault_of_a_record(
    job: Job, service: Service, cluster: EmbeddedCluster
) -> None:
    with pytest.raises(InvalidStateError, match="FileNotFoundError"):
        job("crash_once").run(service, processes=1, initializer=service.fail_second_load, dead_letter_topic="failed")
    assert cluster.end_offsets("failed") == {0: 0}


def test_a_replacement_waits_out_an_outage(job: Job, service: Service, caplog: pytest.LogCaptureFixture) -> None:
    assert failures_of(job("crash_once"), service, initializer=service.meet_outage_in_second_load) == []
    assert "could not start (UnavailableError: the model store is down)" in caplog.text


@pytest.mark.parametrize(
    ("arguments", "settings", "kind", "text"),
    [
        ({"handler": lambda _: None}, {}, TypeError, "the handler cannot be pickled .* top level of a module"),
        ({"initializer": lambda: None}, {}, TypeError, "the initializer cannot be pickled"),
        ({"unavailable_on": caused_by(lambda _: True)}, {}, TypeError, "unavailable_on or permanent_on cannot be"),
        ({}, {"value_deserializer": lambda raw: raw}, TypeError, "value_deserializer cannot be pickled"),
        ({"initializer": "load"}, {}, TypeError, "initializer must be callable, not str"),
        ({"initializer": asyncio.sleep}, {}, TypeError, "initializer is a coroutine function"),
        ({"initializer": print, "processes": None}, {}, InvalidArgumentError, "processes is not set"),
        ({"handler": partial(print, threading.Lock())}, {}, TypeError, "of type lock .* in the initializer"),
        ({"max_calls_per_process": 5, "processes": None}, {}, InvalidArgumentError, "processes is not set"),
        ({"max_calls_per_process": 0}, {}, InvalidArgumentError, "max_calls_per_process=0 is not accepted"),
        ({"max_calls_per_process": 1.5}, {}, TypeError, "max_calls_per_process must be an int, not float"),
        ({"processes": 0}, {}, InvalidArgumentError, "processes=0 is not accepted"),
        ({"processes": True}, {}, TypeError, "processes must be an int, not bool"),
        ({"processes": "2"}, {}, TypeError, "processes must be an int, not str"),
        ({"concurrency": 16}, {}, InvalidArgumentError, "concurrency=16 differs from processes=2"),
    ],
)
def test_a_mistake_in_the_arguments_leaves_the_consumer_usable(
    job: Job, arguments: dict[str, Any], settings: dict[str, Any], kind: type[Exception], text: str
) -> None:
    consumer = job("good", **settings)
    with pytest.raises(kind, match=text):
        consumer.run(**{"handler": print, "processes": 2} | arguments)
    handled: list[object] = []
    consumer.run(handled.append, processes=None)
    assert len(handled) == 1


def test_an_object_without_a_pickle_is_named_with_its_remedy(consumer: Consumer, service: Service) -> None:
    vars(service)["part"] = multiprocessing.get_context("spawn").Value("i")
    with pytest.raises(TypeError, match=r"holds an object of type Synchronized in `part` .*multiprocessing\.Manager"):
        consumer.run(service.good, processes=1)
    vars(service)["part"] = consumer
    with pytest.raises(TypeError, match=r"holds an object of type Consumer in `part` .*consumer stays in this process"):
        consumer.run(service.good, processes=1)


def test_processes_is_no_setting_and_asyncio_refuses_it(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    with pytest.raises(Exception, match="processes"):
        make_consumer(processes=2)

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g") as consumer:
            for run in (consumer.run, consumer.run_batches):
                with pytest.raises(TypeError, match=r"AsyncConsumer does not take processes.*use Consumer"):
                    await run(print, processes=2)

    asyncio.run(main())
