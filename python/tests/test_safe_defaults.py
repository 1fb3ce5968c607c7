"""Tests how this package treats failed calls in a run with no option, or with only a destination for them.

The engine's part, such as whole outages and jobs with many bad records, is in tests/simulation/scenes/safe_defaults.rs.
"""

import asyncio
import errno
import smtplib
import socket
import sqlite3
import time
from collections.abc import Callable
from concurrent.futures import Future
from contextlib import closing, suppress
from pathlib import Path
from threading import Barrier, Event
from types import SimpleNamespace
from typing import Any
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeConsumer, Run
from cursus_consumer import (
    AsyncConsumer,
    Batch,
    Consumer,
    HandlerFailedError,
    PermanentError,
    Record,
    RetryAfterError,
    UnavailableError,
    handler_context,
)
from cursus_consumer.testing import EmbeddedCluster
from servers import http_reply, scripted_server
from support import TIMEOUT, Background, until

both_classes = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
Verdict = Callable[..., str]


def error_with(name: str = "ServiceError", **fields: object) -> Exception:
    error: Exception = type(name, (Exception,), {})()
    vars(error).update(fields)
    return error


def chain(error: Exception, *causes: Exception) -> Exception:
    if causes:
        error.__cause__ = chain(*causes)
    return error


def windows_error(number: int) -> OSError:
    error: OSError = type("WindowsOSError", (OSError,), {"winerror": number})()
    return error


class BodyError(Exception):
    def __getattr__(self, name: str) -> object:
        raise AttributeError(name) if name.startswith("_") else KeyError(name)


class BrokenResponseError(Exception):
    @property
    def response(self) -> object:
        raise RuntimeError("no response was set")


@pytest.fixture
def verdict(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Verdict:
    """Run a handler whose first call is `fail`, and return what became of its record."""

    def verdict(fail: Callable[[], object], method: str = "run", **options: Any) -> str:
        cluster.produce("orders", ["order"], 0)
        events: list[str] = []

        def handle(_: object) -> object:
            if not events:
                events.append("committed")
                return fail()
            events.append("waits" if handler_context().attempt == 1 else "retried")
            return None

        with_defaults = {"on_failure": lambda *_: events.append("given up"), "retry_backoff": 0.001} | options
        getattr(make_consumer(stop_at_end=True), method)(handle, **with_defaults)
        return events[-1]

    return verdict


def raising(error: Exception) -> Callable[[], None]:
    def fail() -> None:
        raise error

    return fail


ERRORS: dict[str, tuple[Exception, str]] = {
    "refused": (ConnectionRefusedError(), "waits"),
    "full disk": (OSError(errno.ENOSPC, "full"), "waits"),
    "full quota": (chain(RuntimeError(), OSError(errno.EDQUOT, "full")), "waits"),
    "full disk on Windows": (windows_error(39), "waits"),
    "full quota on Windows": (windows_error(1295), "waits"),
    "denied on Windows": (windows_error(5), "retried"),
    "denied": (OSError(errno.EACCES, "denied"), "retried"),
    "full disk in psycopg": (chain(RuntimeError(), error_with(sqlstate="53100")), "waits"),
    "full disk in psycopg2": (error_with(pgcode="53100"), "waits"),
    "too many temporary files": (error_with(sqlstate="53400"), "retried"),
    "bare errno": (error_with(errno=errno.ENOSPC), "retried"),
    "response": (error_with(response=SimpleNamespace(status_code=503)), "waits"),
    "response of a cause": (chain(RuntimeError(), error_with(response=SimpleNamespace(status=502))), "waits"),
    "parsed response": (error_with(response={"ResponseMetadata": {"HTTPStatusCode": 503}}), "waits"),
    "headers": (error_with(status=429, headers={}), "waits"),
    "headers in meta": (error_with(status_code=429, meta=SimpleNamespace(headers={})), "waits"),
    "Stripe": (error_with(http_status=429, headers={}, code="rate_limit"), "waits"),
    "Stripe's refusal": (error_with(http_status=402, headers={}, code="card_declined"), "retried"),
    "HTTP 529": (error_with(response=SimpleNamespace(status_code=529)), "waits"),
    "class": (error_with("HttpError", code=504), "waits"),
    "HTTP 500": (error_with(response=SimpleNamespace(status_code=500)), "retried"),
    "HTTP 400 with a code": (error_with(response=SimpleNamespace(status_code=400), headers={}, code=503), "retried"),
    "bare code": (error_with(code=429), "retried"),
    "bare status": (error_with(status=503, status_code=503), "retried"),
    "SMTP 504": (smtplib.SMTPResponseException(504, b"not implemented"), "retried"),
    "broken property": (BrokenResponseError(), "retried"),
    "broken __getattr__": (BodyError(), "retried"),
    "permanent": (chain(PermanentError(), ConnectionError()), "given up"),
    "retry after": (chain(RetryAfterError(0), ConnectionError()), "retried"),
    "wrapped permanent": (chain(RuntimeError(), PermanentError(), ConnectionError()), "retried"),
    "group": (ExceptionGroup("", [PermanentError(), RetryAfterError(0), ConnectionError()]), "waits"),
}


@pytest.mark.parametrize(("error", "expected"), ERRORS.values(), ids=ERRORS)
def test_an_unclassified_outage_waits(verdict: Verdict, error: Exception, expected: str) -> None:
    assert verdict(raising(error)) == expected


@both_classes
def test_a_record_that_always_times_out_is_given_up_once_others_have_succeeded(cluster, make_consumer):
    cluster.produce("orders", ["slow", "quick", "quick"], 0)
    given_up = []

    def handle(record):
        if record.offset == 0:
            raise TimeoutError

    consumer = make_consumer(stop_at_end=True, max_poll_interval_ms=1000)
    consumer.run(handle, ordering="none", concurrency=1, on_failure=lambda record, _: given_up.append(record.offset))
    assert (given_up, consumer.reached_end) == ([0], True)


RETRY_AFTER = {"Retry-After": "0.3"}
BUSY_REPLIES = {
    "response": error_with(response=SimpleNamespace(status_code=503, headers=RETRY_AFTER)),
    "headers": error_with(status=429, headers={"retry-after": "0.3"}),
    "headers in meta": error_with(status_code=429, meta=SimpleNamespace(headers=RETRY_AFTER)),
    "parsed response": error_with(response={"ResponseMetadata": {"HTTPStatusCode": 503, "HTTPHeaders": RETRY_AFTER}}),
    "httplib2": error_with("HttpError", status_code=429, resp={"retry-after": "0.3"}),
    "behind a network error": chain(ConnectionError(), error_with(status=429, headers=RETRY_AFTER)),
    "group": ExceptionGroup("", [ConnectionError(), error_with(status=429, headers=RETRY_AFTER)]),
}


@pytest.mark.parametrize("error", BUSY_REPLIES.values(), ids=BUSY_REPLIES)
def test_retry_after_is_the_least_delay(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, error: Exception
) -> None:
    cluster.produce("orders", ["first", "second"], 0)
    calls: list[tuple[int, int, float]] = []

    def handle(record: Record) -> None:
        calls.append((record.offset, handler_context().attempt, time.monotonic()))
        if len(calls) == 1:
            raise error

    consumer = make_consumer(stop_at_end=True)
    consumer.run(handle, ordering="none", concurrency=1, retry_backoff=0.001, on_failure=lambda *_: None)
    assert sorted(call[:2] for call in calls) == [(0, 1), (0, 1), (1, 1)]
    failed, retried = (began for offset, _, began in calls if offset == 0)
    assert retried - failed >= 0.3


@pytest.mark.parametrize("header", ["", "soon", "-1", "nan", "inf", "Wed, 21 Oct 2015 07:28:00 GMT", None])
def test_an_unusable_retry_after_leaves_the_backoff(verdict: Verdict, header: str | None) -> None:
    assert verdict(raising(error_with(status=429, headers={"Retry-After": header}))) == "waits"


@pytest.mark.parametrize(("value", "expected"), [("zeroblob(100000)", "waits"), ("NULL", "retried")])
def test_a_full_sqlite_database_waits(verdict: Verdict, value: str, expected: str) -> None:
    def insert() -> None:
        with closing(sqlite3.connect(":memory:")) as database:
            database.executescript("CREATE TABLE orders (value NOT NULL); PRAGMA max_page_count = 2")
            database.execute(f"INSERT INTO orders VALUES ({value})")

    assert verdict(insert) == expected


def insert_with_sqlite3(file: Path) -> None:
    with closing(sqlite3.connect(file, timeout=0)) as database:
        database.execute("INSERT INTO orders VALUES (1)")


def insert_with_sqlalchemy(file: Path) -> None:
    from sqlalchemy import NullPool, create_engine

    with create_engine(f"sqlite:///{file}?timeout=0", poolclass=NullPool).begin() as database:
        database.exec_driver_sql("INSERT INTO orders VALUES (1)")


@pytest.mark.parametrize(
    "insert", [insert_with_sqlite3, pytest.param(insert_with_sqlalchemy, marks=pytest.mark.second_tier)]
)
def test_a_locked_sqlite_database_waits(verdict: Verdict, tmp_path: Path, insert: Callable[[Path], None]) -> None:
    with closing(sqlite3.connect(tmp_path / "shop.db")) as other:
        other.executescript("CREATE TABLE orders (id); BEGIN IMMEDIATE")
        assert verdict(lambda: insert(tmp_path / "shop.db")) == "waits"


@pytest.mark.parametrize(
    ("statement", "code", "expected"),
    [
        ("INSERT INTO orders VALUES (4)", "SQLITE_BUSY_SNAPSHOT", "waits"),
        ("DROP TABLE orders", "SQLITE_LOCKED", "retried"),
        ("SELECT missing FROM orders", "SQLITE_ERROR", "retried"),
    ],
)
def test_only_a_conflict_with_another_sqlite_connection_waits(
    verdict: Verdict, tmp_path: Path, statement: str, code: str, expected: str
) -> None:
    file = tmp_path / "shop.db"
    with closing(sqlite3.connect(file, autocommit=True)) as ours, closing(sqlite3.connect(file)) as other:
        ours.executescript("PRAGMA journal_mode = WAL; CREATE TABLE orders (id); INSERT INTO orders VALUES (1), (2)")
        with closing(ours.execute("SELECT * FROM orders")), pytest.raises(sqlite3.OperationalError) as raised:
            if code == "SQLITE_BUSY_SNAPSHOT":
                other.executescript("INSERT INTO orders VALUES (3)")
            ours.execute(statement)
    assert raised.value.sqlite_errorname == code
    assert verdict(raising(raised.value)) == expected


@both_classes
@pytest.mark.parametrize(
    ("error", "options", "expected"),
    [
        (ConnectionError(), {"permanent_on": OSError}, "given up"),
        (chain(RuntimeError(), ConnectionError()), {"permanent_on": OSError}, "retried"),
        (ConnectionError(), {"unavailable_on": KeyError}, "waits"),
        (KeyError(), {"unavailable_on": KeyError}, "waits"),
    ],
)
def test_permanent_on_overrides_and_unavailable_on_adds(
    verdict: Verdict, error: Exception, options: dict[str, Any], expected: str
) -> None:
    assert verdict(raising(error), **options) == expected


@both_classes
def test_an_outage_ends_a_run_without_a_destination(verdict: Verdict) -> None:
    with pytest.raises(HandlerFailedError) as raised:
        verdict(raising(ConnectionError()), on_failure=None)
    assert raised.value.attempts == 1


@both_classes
@pytest.mark.parametrize("is_returned", [False, True])
def test_an_outage_of_on_failure_waits(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, is_returned: bool
) -> None:
    cluster.produce("orders", ["order"], 0)
    errors: list[Exception] = [OSError(errno.ENOSPC, "full"), ConnectionError()]
    saved = []

    def save(record: Record, _: Exception) -> Exception | None:
        if not errors:
            return saved.append(record.value)
        if is_returned:
            return errors.pop()
        raise errors.pop()

    make_consumer(stop_at_end=True).run(lambda _: 1 / 0, on_failure=save, retry_backoff=0.001)
    assert (saved, cluster.committed(group, "orders")[0]) == ([b"order"], 1)


@pytest.mark.parametrize("wrap", [lambda it: it, lambda it: chain(RuntimeError(), it)], ids=["same", "wrapped"])
def test_on_failure_can_end_the_run_with_the_handlers_timeout(
    cluster: EmbeddedCluster, consumer: Consumer, wrap: Callable[[Exception], Exception]
) -> None:
    cluster.produce("orders", ["order"], 0)

    def give_up(_: object, cause: Exception) -> None:
        raise wrap(cause)

    def hang(_: object) -> None:
        handler_context().wait_cancelled()

    with pytest.raises(HandlerFailedError):
        Background(lambda: consumer.run(hang, handler_timeout=0.01, max_retries=0, on_failure=give_up)).result()


def finished(result: object) -> Future[object]:
    future: Future[object] = Future()
    future.set_result(result)
    return future


RESULTS: dict[str, tuple[object, str]] = {
    "error": (ValueError(), "retried"),
    "permanent": (PermanentError(), "given up"),
    "outage": (ConnectionError(), "waits"),
    "list": ([1, PermanentError()], "given up"),
    "end of a long list": ([None] * 5000 + [ValueError()], "retried"),
    "nested lists": ([[None], [None, [ValueError()]]], "retried"),
    "tuple": ((None, ValueError()), "retried"),
    "outage after a permanent error": ([PermanentError(), UnavailableError()], "waits"),
    "cancellation": ([asyncio.CancelledError()], "retried"),
    "result of a future": ([finished(ValueError())], "retried"),
    "values": ([None, "error", [ValueError]], "committed"),
}


@both_classes
@pytest.mark.parametrize(("result", "expected"), RESULTS.values(), ids=RESULTS)
def test_a_returned_error_counts_as_raised(verdict: Verdict, result: object, expected: str) -> None:
    assert verdict(lambda: result) == expected


def test_gather_with_an_exception_fails_a_batch(cluster: EmbeddedCluster, group: str, run: Run) -> None:
    cluster.produce("orders", ["1"] * 50 + ["bad"], 0)

    async def store(record: Record) -> int:
        return int(record.value)

    async def store_all(batch: Batch) -> object:
        return await asyncio.gather(*map(store, batch), return_exceptions=True)

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, stop_at_end=True) as consumer:
            with pytest.raises(HandlerFailedError, match=r"ValueError.* in store") as raised:
                await consumer.run_batches(store_all)
            assert isinstance(raised.value.__cause__, ValueError)

    run(main())
    assert cluster.committed(group, "orders").get(0, 0) <= 50


def test_a_plain_run_loses_no_update_of_a_counter(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", ["order"] * 400)
    counter = 0

    def count(_: object) -> None:
        nonlocal counter
        loaded = counter
        time.sleep(0.001)
        counter = loaded + 1

    make_consumer(stop_at_end=True).run(count)
    assert counter == 400


@pytest.mark.parametrize("method", ["run", "run_batches"])
def test_a_plain_async_run_loses_no_update_of_a_counter(
    cluster: EmbeddedCluster, group: str, run: Run, method: str
) -> None:
    cluster.produce("orders", ["order"] * 400)
    counter = 0

    async def count(item: Record | Batch) -> None:
        nonlocal counter
        loaded = counter
        await asyncio.sleep(0.05 if isinstance(item, Batch) else 0.001)
        counter = loaded + (len(item) if isinstance(item, Batch) else 1)

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, stop_at_end=True) as consumer:
            await getattr(consumer, method)(count)

    run(main())
    assert counter == 400


@both_classes
@pytest.mark.parametrize("is_setting", [False, True])
def test_an_ordering_gives_16_slots(cluster: EmbeddedCluster, make_consumer: MakeConsumer, is_setting: bool) -> None:
    cluster.produce("orders", ["order"] * 16, 0)
    settings, options = ({"ordering": "none"}, {}) if is_setting else ({}, {"ordering": "none"})
    barrier, arrivals = Barrier(16, timeout=TIMEOUT), []
    make_consumer(stop_at_end=True, **settings).run(lambda _: arrivals.append(barrier.wait()), **options)
    assert sorted(arrivals) == list(range(16))


@pytest.mark.parametrize("options", [{}, {"ordering": "key"}], ids=["default", "key"])
def test_a_lost_call_holds_its_key_when_its_partition_comes_back(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, options: dict[str, Any]
) -> None:
    cluster.produce("orders", [("order-1", "paid"), ("order-1", "shipped")], 0)
    consumer = make_consumer()
    is_stalled, may_return, is_shipped, writes, assignments = Event(), Event(), Event(), [], []
    consumer.on_assigned(lambda _, partitions: assignments.append(partitions))

    def write(record: Record) -> None:
        if not is_stalled.is_set():
            is_stalled.set()
            assert may_return.wait(TIMEOUT)
        writes.append(record.value)
        if record.value == b"shipped":
            is_shipped.set()

    running = Background(lambda: consumer.run(write, **options))
    try:
        assert is_stalled.wait(TIMEOUT)
        cluster.expire_member(group, consumer.stats().member)
        until(lambda: len(assignments) == 2, "the partition comes back")
        assert not is_shipped.wait(2)
    finally:
        may_return.set()
    assert is_shipped.wait(TIMEOUT)
    consumer.stop()
    running.result()
    assert writes == [b"paid", b"paid", b"shipped"]


def connect(port: int) -> None:
    socket.create_connection(("127.0.0.1", port), TIMEOUT).close()


def post(port: int) -> None:
    try:
        urlopen(f"http://127.0.0.1:{port}", b"order", TIMEOUT).close()
    except HTTPError as error:
        with suppress(OSError):
            error.close()
        raise


@both_classes
@pytest.mark.parametrize("method", ["run", "run_batches"])
@pytest.mark.parametrize(("reply", "call"), [("refuse", connect), (http_reply(503), post)], ids=["refused", "503"])
def test_a_real_outage_waits(verdict: Verdict, method: str, reply: str | bytes, call: Callable[[int], None]) -> None:
    with scripted_server(reply) as port:
        assert verdict(lambda: call(port), method) == "waits"
