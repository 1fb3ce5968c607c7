"""`UnavailableError`, `unavailable_on` and `permanent_on`. The shared cases cover the policy."""

import asyncio
import pickle
import time
from datetime import timedelta
from email.utils import formatdate
from math import inf, nan
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import (
    Consumer,
    HandlerFailedError,
    PermanentError,
    RetryAfterError,
    UnavailableError,
    handler_context,
    is_network_error,
)
from cursus_consumer.testing import EmbeddedCluster
from support import poll_records

ERRORS: list[tuple[Exception, str]] = [
    (ConnectionResetError(), "repeated"),
    (FileNotFoundError(), "given up"),
    (ValueError(), "retried"),
    (ExceptionGroup("", [KeyError(), ExceptionGroup("", [ValueError(), ConnectionError()])]), "repeated"),
    (ExceptionGroup("", [PermanentError(), UnavailableError()]), "repeated"),
    (ExceptionGroup("", [PermanentError(), KeyError()]), "given up"),
    (ExceptionGroup("", [KeyError(), ValueError()]), "retried"),
    (ExceptionGroup("", [KeyError(), RetryAfterError(0)]), "retried"),
]


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("is_batched", [False, True])
@pytest.mark.parametrize(
    ("unavailable_on", "permanent_on"),
    [(ConnectionError, [OSError, KeyError]), (is_network_error, (OSError, lambda error: isinstance(error, KeyError)))],
    ids=["types", "predicates"],
)
def test_options_match_subclasses_and_members_of_groups(
    cluster: EmbeddedCluster, consumer: Consumer, is_batched: bool, unavailable_on: Any, permanent_on: Any
) -> None:
    cluster.produce("orders", ["order"] * len(ERRORS), partition=0)
    raised, outcomes = set(), []

    def finish(outcome: str) -> None:
        outcomes.append(outcome)
        if len(outcomes) == len(ERRORS):
            consumer.stop()

    def handle(item: Any) -> None:
        offset = (item[0] if is_batched else item).offset
        if offset not in raised:
            raised.add(offset)
            raise ERRORS[offset][0]
        finish("repeated" if handler_context().attempt == 1 else "retried")

    options: Any = {
        "unavailable_on": unavailable_on,
        "permanent_on": permanent_on,
        "on_failure": lambda *_: finish("given up"),
        "max_retries": 1,
        "retry_backoff": 0.001,
    }
    if is_batched:
        consumer.run_batches(handle, max_records=1, **options)
    else:
        consumer.run(handle, **options)
    assert outcomes == [outcome for _, outcome in ERRORS]


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_only_exception_types_and_predicates_are_accepted(consumer: Consumer) -> None:
    for name in ("unavailable_on", "permanent_on"):
        for given in ("OSError", OSError(), int, KeyboardInterrupt, (OSError, None)):
            with pytest.raises(TypeError, match=f"{name} must be a subclass of Exception"):
                consumer.run(print, **{name: given})
        with pytest.raises(TypeError, match="remove its async"):
            consumer.run(print, **{name: asyncio.sleep})


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("name", ["unavailable_on", "permanent_on"])
def test_a_failing_predicate_ends_the_run_and_keeps_the_record(cluster, consumer, name):
    cluster.produce("orders", ["order"], partition=0)
    given_up = []
    with pytest.raises(TypeError, match=f"{name} raised AttributeError when it was given ZeroDivisionError"):
        consumer.run(lambda _: 1 / 0, on_failure=lambda *it: given_up.append(it), **{name: lambda it: it.status})
    assert (given_up, poll_records(consumer, 1)[0].offset) == ([], 0)


def test_a_handler_timeout_does_not_make_the_error_of_on_failure_an_outage(cluster, consumer):
    cluster.produce("orders", ["order"], partition=0)

    def on_failure(*_):
        raise RuntimeError

    options = {"handler_timeout": 0.01, "on_failure": on_failure, "unavailable_on": is_network_error}
    with pytest.raises(HandlerFailedError):
        consumer.run(lambda _: handler_context().wait_cancelled(), **options)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_an_unusable_delay_selects_the_backoff(cluster, make_consumer):
    delays = [-1, nan, inf, 10**400, None, True, [], timedelta(seconds=-1), "", "soon", "-1", formatdate(0)]
    errors = [error for delay in delays for error in (UnavailableError("busy", delay), RetryAfterError(delay))]
    assert {error.delay for error in errors} == {None}
    errors[0].delay = -1
    cluster.produce("orders", ["order"] * len(errors), partition=0)
    unraised, calls = dict(enumerate(errors)), {}

    def handle(record):
        if error := unraised.pop(record.offset, None):
            raise error
        calls[record.offset] = handler_context().attempt, handler_context().waited > 0

    make_consumer(stop_at_end=True).run(handle, max_retries=1, retry_backoff=0.005)
    assert list(calls.values()) == [(1, True), (2, False)] * len(delays)


def test_a_retry_without_a_delay_spends_an_attempt_during_an_outage(cluster, make_consumer):
    cluster.produce("orders", ["order"], partition=0)
    errors, attempts = [UnavailableError(), RetryAfterError(None)], []

    def handle(_):
        attempts.append(handler_context().attempt)
        if errors:
            raise errors.pop(0)

    make_consumer(stop_at_end=True).run(handle, max_retries=1, retry_backoff=0.005)
    assert attempts == [1, 1, 2]


def test_a_delay_may_be_a_retry_after_header():
    assert UnavailableError("busy", " 120").delay == RetryAfterError("120").delay == 120
    later = time.time() + 3600
    for date in (formatdate(later, usegmt=True), time.asctime(time.gmtime(later))):
        assert 3000 < UnavailableError("busy", date).delay <= 3600


def test_unavailable_error_pickles() -> None:
    copy = pickle.loads(pickle.dumps(UnavailableError("down", timedelta(seconds=2))))
    assert (copy.delay, str(copy), UnavailableError().delay) == (2, "down", None)


def test_the_more_specific_type_wins(cluster, consumer):
    cluster.produce("orders", ["order"], partition=0)
    errors = [ConnectionError(), OSError(), FileNotFoundError()]

    def handle(_):
        raise errors.pop(0)

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(handle, unavailable_on=OSError, permanent_on=(FileNotFoundError, Exception), max_retries=3)
    assert (type(raised.value.__cause__), raised.value.attempts) == (FileNotFoundError, 1)
