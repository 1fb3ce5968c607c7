"""`run` and `run_batches`, with `Consumer` and `AsyncConsumer`."""

import pickle
import sqlite3
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from concurrent.futures import Future, wait
from contextlib import closing
from contextvars import ContextVar
from datetime import timedelta
from itertools import starmap
from threading import Barrier, Event
from types import MappingProxyType
from typing import Any
from unittest.mock import Mock

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeConsumer
from cursus_consumer import (
    Batch,
    Consumer,
    HandlerFailedError,
    InvalidArgumentError,
    InvalidStateError,
    Record,
    TimedOutError,
    handler_context,
)
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background

pytestmark = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
Committed = Callable[[], int]


@pytest.fixture
def consumer(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Consumer:
    """A consumer of twelve records in one partition, with four keys. Each value is its offset."""
    cluster.produce("orders", [(str(i % 4), str(i)) for i in range(12)], partition=0)
    return make_consumer(value_deserializer=int)


@pytest.fixture
def committed(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> Committed:
    def after_close() -> int:
        consumer.close()
        return cluster.committed(group, "orders").get(0, 0)

    return after_close


def test_keys_run_concurrently_and_in_order(consumer: Consumer, committed: Committed) -> None:
    all_keys, seen = Barrier(4, timeout=TIMEOUT), []

    def handle(record: Record) -> None:
        seen.append(record.value)
        all_keys.wait()
        if record.offset == 11:
            consumer.stop()

    consumer.run(handle, ordering="key", concurrency=4)
    assert [value // 4 for value in seen] == [0] * 4 + [1] * 4 + [2] * 4
    assert (consumer.state, committed()) == ("closed", 12)


@pytest.mark.parametrize("ordering", ["partition", "key", "none"])
def test_every_record_is_handled_once(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, ordering: Any
) -> None:
    cluster.fill("orders", 2000, 10)
    consumer, seen = make_consumer(), []

    def handle(record: Record) -> None:
        seen.append(record)
        if len(seen) == 2000:
            consumer.stop()

    consumer.run(handle, ordering=ordering)
    assert len(set(seen)) == len(seen) == 2000
    assert cluster.committed(group, "orders") == cluster.end_offsets("orders")


def test_last_failure_ends_the_run_and_the_next_run_resumes(consumer: Consumer, committed: Committed) -> None:
    calls = []

    def handle(record: Record) -> None:
        calls.append((record.offset, handler_context().attempt))
        if record.offset == 1:
            raise KeyError(handler_context().attempt)

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(handle, max_retries=2, retry_backoff=timedelta(milliseconds=1))
    assert calls == [(0, 1), (1, 1), (1, 2), (1, 3)]
    assert repr(raised.value.__cause__) == "KeyError(3)"
    copy = pickle.loads(pickle.dumps(raised.value))
    assert (copy.record.value, copy.batch, copy.attempts) == (1, None, 3)
    consumer.run(lambda _: consumer.stop())
    assert committed() == 2


def test_record_is_committed_only_if_on_failure_returns(consumer: Consumer, committed: Committed) -> None:
    def on_failure(record: Record, cause: Exception) -> None:
        assert cause.args == (record.offset,)
        if record.offset == 2:
            raise OSError

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(lambda record: {}[record.offset], on_failure=on_failure)
    cause = raised.value.__cause__
    assert isinstance(cause, OSError) and repr(cause.__context__) == "KeyError(2)"
    assert committed() == 2


@pytest.mark.parametrize(("on_failure", "cause"), [(None, TimedOutError), (lambda *_: 1 / 0, ZeroDivisionError)])
def test_return_after_a_timeout_is_a_failure(
    consumer: Consumer, committed: Committed, on_failure: Any, cause: type[Exception]
) -> None:
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(
            lambda _: handler_context().wait_cancelled(TIMEOUT),
            handler_timeout=0.2,
            max_retries=1,
            on_failure=on_failure,
        )
    assert (type(raised.value.__cause__), raised.value.attempts, committed()) == (cause, 2, 0)


@pytest.mark.parametrize("reason", ["loss", "close", "stop deadline"])
def test_handler_sees_its_cancellation(
    cluster: EmbeddedCluster, consumer: Consumer, committed: Committed, group: str, reason: str
) -> None:
    started, cancelled = Event(), Event()

    def handle(_: Record) -> None:
        context = handler_context()
        assert not context.wait_cancelled(0)
        started.set()
        if context.wait_cancelled(TIMEOUT) and context.cancelled:
            cancelled.set()

    running = Background(lambda: consumer.run(handle))
    assert started.wait(TIMEOUT)
    if reason == "loss":
        cluster.expire_member(group, consumer.group_metadata().member)
    else:
        (consumer.close if reason == "close" else consumer.stop)(0.2)
    assert cancelled.wait(TIMEOUT)
    assert (committed(), running.result()) == (0, None)


def test_handler_may_close(consumer: Consumer, committed: Committed) -> None:
    consumer.run(lambda record: record.offset == 3 and consumer.close())
    assert committed() == 3


def test_batch_fails_as_a_whole(consumer: Consumer, committed: Committed) -> None:
    def handle(batch: Batch) -> None:
        assert 7 not in batch.values()

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run_batches(handle, max_records=5, max_wait=TIMEOUT)
    assert (raised.value.batch.values(), raised.value.record, committed()) == ([5, 6, 7, 8, 9], None, 5)


def generator(*_: object) -> Iterator[None]:
    yield


async def async_generator(*_: object) -> AsyncIterator[None]:
    yield


@pytest.mark.parametrize("function", [generator, async_generator, lambda *_: generator(), lambda *_: Future(), "text"])
def test_deferred_work_is_never_a_success(consumer: Consumer, committed: Committed, function: Any) -> None:
    with pytest.raises(TypeError, match="handler"):
        consumer.run(function, on_failure=lambda *_: None)
    with pytest.raises(TypeError, match="on_failure"):
        consumer.run(lambda _: 1 / 0, on_failure=function)
    assert committed() == 0


def test_base_exception_skips_retries_and_on_failure(consumer: Consumer, committed: Committed) -> None:
    with pytest.raises(pytest.fail.Exception, match="fatal"):
        consumer.run(lambda record: record.offset == 2 and pytest.fail("fatal"), max_retries=100, on_failure=print)
    assert committed() == 2


def test_callbacks_surround_the_handlers(consumer: Consumer) -> None:
    events = []
    consumer.on_assigned(lambda *_: consumer.seek(0, 7))
    consumer.on_revoked(lambda *_: events.append("revoked"))
    consumer.run(lambda record: (consumer.stop(), events.append(record.offset)))
    assert events == [7, "revoked"]


def test_callback_error_ends_the_run(consumer: Consumer) -> None:
    consumer.on_assigned(lambda *_: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        consumer.run(print)
    consumer.on_assigned(lambda *_: None)
    assert consumer.poll(TIMEOUT)[0].offset == 0


def test_run_inside_a_callback_is_rejected(consumer: Consumer) -> None:
    consumer.on_assigned(lambda *_: consumer.run(print))
    with pytest.raises(InvalidStateError):
        consumer.poll(TIMEOUT)


def test_handlers_inherit_context_variables(consumer: Consumer) -> None:
    tenant, seen = ContextVar[str]("tenant"), []
    tenant.set("shop")
    consumer.run(lambda _: (seen.append(tenant.get()), consumer.stop()))
    assert seen == ["shop"]
    with pytest.raises(InvalidStateError, match="inside a handler"):
        handler_context()


def test_invalid_options_are_named(consumer: Consumer) -> None:
    for error, options in {
        InvalidArgumentError: {
            "concurrency": 0,
            "ordering": "topic",
            "max_retries": -1,
            "retry_backoff": -1,
            "max_records": 0,
        },
        TypeError: {"concurrency": True, "handler_timeout": "1s", "ordering": None, "retries": None},
    }.items():
        for name, value in options.items():
            with pytest.raises(error, match=name):
                consumer.run_batches(print, **{name: value})


@pytest.mark.parametrize("handler", [lambda batch: map(print, batch), lambda _: [Future()]])
def test_lazy_batch_work_is_not_committed(cluster, consumer, handler):
    cluster.produce("orders", ["a"], partition=0)
    with pytest.raises(TypeError, match="unfinished"):
        consumer.run_batches(handler)
    assert consumer.position(0) == 0


def test_a_backoff_of_none_selects_the_default(cluster, consumer):
    cluster.produce("orders", ["a"], partition=0)
    with pytest.raises(HandlerFailedError, match="attempt 2"):
        consumer.run(lambda _: 1 / 0, ordering="KEY", max_retries=1, retry_backoff=None)


CONTAINERS = {
    "list": lambda item: [None, item],
    "tuple": lambda item: (item,),
    "set": lambda item: {item},
    "deque": lambda item: deque([item]),
    "keys": lambda item: {item: 1},
    "values": lambda item: {1: item},
    "view": lambda item: {1: item}.values(),
    "nested": lambda item: [(1, [item])],
    "wait": lambda item: wait([item], timeout=0),
    "mapping proxy": lambda future: MappingProxyType({"a": future}),
    "frozendict": lambda future: frozendict(a=future),
    "values of a frozendict": lambda future: frozendict(a=future).values(),
}


def finished(error: Exception | None = None, result: Any = None) -> Future[Any]:
    future: Future[Any] = Future()
    if error:
        future.set_exception(error)
    else:
        future.set_result(result)
    return future


@pytest.mark.parametrize("wrap", CONTAINERS.values(), ids=CONTAINERS)
def test_futures_in_a_container_must_have_succeeded(consumer: Consumer, committed: Committed, wrap: Any) -> None:
    error = ValueError("disk full")
    with pytest.raises(TypeError, match="unfinished Future"):
        consumer.run(lambda _: wrap(Future()), on_failure=lambda *_: None)
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(lambda _: wrap(finished(error)), max_retries=1, retry_backoff=0.001)
    assert (raised.value.__cause__, raised.value.attempts, committed()) == (error, 2, 0)


def test_a_cancelled_future_is_a_failure(consumer: Consumer, committed: Committed) -> None:
    future: Future[None] = Future()
    future.cancel()
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(lambda _: [future])
    assert "cancelled future" in str(raised.value.__cause__) and committed() == 0


@pytest.mark.parametrize(
    "function",
    [
        lambda _: filter(print, [1]),
        lambda _: starmap(print, [()]),
        lambda _: [generator()],
        lambda _: [finished(result=generator())],
        lambda _: [finished(ValueError()), Future()],
    ],
)
def test_lazy_and_pending_work_skips_on_failure(consumer: Consumer, committed: Committed, function: Any) -> None:
    with pytest.raises(TypeError, match="unfinished"):
        consumer.run(function, on_failure=lambda *_: None)
    assert committed() == 0


def test_finished_work_and_plain_values_are_a_success(consumer: Consumer, committed: Committed) -> None:
    with closing(sqlite3.connect(":memory:")) as database:
        result = [finished(), {"a": (1, "text")}, Mock(), database.execute("select 1")]
        result.append(result)
        consumer.run(lambda _: consumer.stop() or result)
    assert committed() == 1


def test_a_finished_future_counts_as_its_outcome(consumer: Consumer, committed: Committed) -> None:
    error = ValueError("disk full")
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(lambda record: finished(error if record.offset == 3 else None))
    assert raised.value.__cause__ is error
    with pytest.raises(TypeError, match="unfinished generator"):
        consumer.run(lambda _: finished(result=generator()))
    assert committed() == 3


@pytest.mark.parametrize("wrap", [lambda it: it, lambda it: {"rows": it}, lambda it: [finished(result=it)]])
def test_only_the_start_of_plain_data_is_searched(consumer: Consumer, committed: Committed, wrap: Any) -> None:
    visits = []

    class Counted(dict[int, Any]):
        def __iter__(self) -> Iterator[int]:
            for key in super().__iter__():
                visits.append(key)
                yield key

    result = wrap(Counted({key: Counted.fromkeys(range(300)) for key in range(300)}))
    consumer.run(lambda _: consumer.stop() or result)
    assert (committed(), 0 < len(visits) < 200) == (1, True)


def test_work_is_found_late_in_a_long_result(consumer: Consumer, committed: Committed) -> None:
    with pytest.raises(TypeError, match="unfinished Future"):
        consumer.run(lambda _: [(1, finished())] * 5000 + [(1, Future())])
    with pytest.raises(TypeError, match="unfinished Future"):
        consumer.run_batches(lambda _: [None] * 499 + [Future()])
    assert committed() == 0
