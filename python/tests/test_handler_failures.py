"""How handlers' exceptions are classified and reported. The shared cases cover the policy."""

import pickle
from datetime import timedelta
from threading import Event
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import (
    Consumer,
    HandlerFailedError,
    InvalidArgumentError,
    Record,
    RetryAfterError,
    handler_context,
)
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background


@pytest.fixture(params=[Consumer, BlockingAdapter])
def consumer(request: pytest.FixtureRequest, cluster: EmbeddedCluster, group: str) -> Any:
    cluster.produce("orders", ["order"], partition=0)
    cluster.create_topic("dead", 1)
    consumer = request.param(brokers=cluster.brokers, topic="orders", group_id=group)
    yield consumer
    consumer.close()


def raising(error: Exception) -> Any:
    def function(*_: object) -> None:
        raise error

    return function


@pytest.mark.parametrize("delay", [0, 0.001, timedelta(milliseconds=1)])
def test_retry_after_replaces_the_backoff(consumer: Consumer, delay: Any) -> None:
    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(raising(RetryAfterError(delay, "busy")), max_retries=2, retry_backoff=3600)
    assert (raised.value.attempts, str(raised.value.__cause__), raised.value.handler_error) == (3, "busy", None)


def test_retry_after_pickles() -> None:
    copy = pickle.loads(pickle.dumps(RetryAfterError(timedelta(seconds=2), "busy")))
    assert (copy.delay, str(copy)) == (2, "busy")


def test_both_errors_are_kept_if_on_failure_fails(consumer: Consumer) -> None:
    first = ValueError("no amount", lambda: "cannot be pickled")

    def on_failure(*_: object) -> None:
        try:
            raise OSError
        except OSError as error:
            raise RuntimeError("no database") from error

    with pytest.raises(HandlerFailedError, match="no amount") as raised:
        consumer.run(raising(first), on_failure=on_failure, max_retries=0)
    assert (raised.value.handler_error, str(raised.value.__cause__)) == (first, "no database")
    assert "RuntimeError: no database" in consumer.health().reason
    assert pickle.loads(pickle.dumps(raised.value)).attempts == 1


def test_retry_after_a_stop_from_the_handler_is_no_dead_letter(
    cluster: EmbeddedCluster, consumer: Consumer, group: str
) -> None:
    cluster.produce("orders", ["second"], partition=0)
    attempts, reported, stopped = [], [], Event()

    def handle(record: Record) -> None:
        if record.offset == 1:
            consumer.stop()
            stopped.set()
        elif stopped.wait(TIMEOUT):
            attempts.append(handler_context().attempt)
            raise RetryAfterError(0, "the pool is closed")

    options: Any = {"ordering": "none", "max_retries": 1, "dead_letter_topic": "dead"}
    consumer.run(handle, on_failure=lambda *given: reported.append(given), **options)
    assert (attempts, reported, cluster.end_offsets("dead")) == ([1, 2], [], {0: 0})
    assert not any(cluster.committed(group, "orders").values())


@pytest.mark.parametrize(
    ("name", "value", "error"),
    [
        ("dead_letter_topic", 7, TypeError),
        ("dead_letter_topic", "not a topic", InvalidArgumentError),
        ("dead_letter_topic", "orders", InvalidArgumentError),
        ("max_consecutive_failures", -1, InvalidArgumentError),
        ("split_on_failure", "yes", TypeError),
    ],
)
def test_invalid_option_is_named(consumer: Consumer, name: str, value: Any, error: type[Exception]) -> None:
    with pytest.raises(error, match=name):
        consumer.run(print, **{name: value})


def test_none_selects_the_default(consumer: Consumer) -> None:
    with pytest.raises(HandlerFailedError):
        consumer.run(raising(ValueError()), dead_letter_topic=None, max_consecutive_failures=None)


def test_a_handler_that_stops_and_closes_another_consumer_lets_its_calls_finish(cluster, consumer, make_consumer):
    other, started, closing, cancelled = make_consumer(group_id="other"), Event(), Event(), []

    def work(_):
        started.set()
        closing.wait(TIMEOUT)
        cancelled.append(handler_context().wait_cancelled(0.3))

    def close_other(_):
        other.stop()
        closing.set()
        other.close()
        consumer.stop()

    running = Background(lambda: other.run(work))
    assert started.wait(TIMEOUT)
    consumer.run(close_other)
    running.result()
    assert (cancelled, cluster.committed("other", "orders")) == ([False], {0: 1})


def test_the_error_of_a_failed_run_names_the_cause_and_the_remedies(consumer):
    def parse(record):
        raise ValueError("hunter2")

    with pytest.raises(HandlerFailedError, match=r"with ValueError at test_handler_failures.py:\d+ in parse") as caught:
        consumer.run(parse)
    message = str(caught.value)
    assert all(name in message for name in ("dead_letter_topic", "on_failure"))
    assert "acknowledge" not in message and "hunter2" not in message
