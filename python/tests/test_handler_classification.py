"""`UnavailableError`, `unavailable_on` and `permanent_on`. The shared cases cover the policy."""

import builtins
import pickle
from datetime import timedelta
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import (
    Consumer,
    HandlerFailedError,
    InvalidArgumentError,
    PermanentError,
    RetryAfterError,
    UnavailableError,
    handler_context,
)
from cursus_consumer.testing import EmbeddedCluster

ERRORS: list[tuple[Exception, str]] = [
    (ConnectionResetError(), "repeated"),
    (FileNotFoundError(), "given up"),
    (ValueError(), "retried"),
]
if Group := getattr(builtins, "ExceptionGroup", None):
    ERRORS += [
        (Group("", [KeyError(), Group("", [ValueError(), ConnectionError()])]), "repeated"),
        (Group("", [PermanentError(), UnavailableError()]), "repeated"),
        (Group("", [PermanentError(), KeyError()]), "given up"),
        (Group("", [KeyError(), ValueError()]), "retried"),
        (Group("", [KeyError(), RetryAfterError(0)]), "retried"),
    ]


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("is_batched", [False, True])
def test_types_match_subclasses_and_members_of_groups(
    cluster: EmbeddedCluster, consumer: Consumer, is_batched: bool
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
        "unavailable_on": ConnectionError,
        "permanent_on": [OSError, KeyError],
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
def test_only_exception_types_are_accepted(consumer: Consumer) -> None:
    for name in ("unavailable_on", "permanent_on"):
        for given in ("OSError", OSError(), int, KeyboardInterrupt, (OSError, None), lambda _: True):
            with pytest.raises(TypeError, match=f"{name} must be a subclass of Exception"):
                consumer.run(print, **{name: given})


def test_unavailable_error_checks_its_delay_and_pickles() -> None:
    with pytest.raises(TypeError, match="delay must be a number of seconds"):
        UnavailableError("down", "5")
    with pytest.raises(InvalidArgumentError, match="0 seconds or more"):
        UnavailableError("down", -1)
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
