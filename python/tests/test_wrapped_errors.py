"""`caused_by`, and Python's columns of the shared table of wrapped errors."""

import builtins
import json
import smtplib
from copy import deepcopy
from inspect import isfunction, signature
from pathlib import Path
from typing import Any, get_type_hints

import pytest
from conftest import MakeConsumer
from cursus_consumer import PermanentError, Record, UnavailableError, caused_by, handler_context, is_network_error
from cursus_consumer.testing import EmbeddedCluster

TABLE = Path(__file__).parents[2] / "tests/cases/wrapped-errors.json"
ERROR_CODES = Path(__file__).parents[2] / "bindings/generate/error-codes.json"


class OutageError(Exception):
    pass


CLASSES: dict[str, type[Exception]] = {
    "plain": RuntimeError,
    "outage": OutageError,
    "bad": ValueError,
    "refused": ConnectionRefusedError,
    "unavailable": UnavailableError,
    "permanent": PermanentError,
}


def build(name: str, *causes: str) -> Exception:
    error = CLASSES[name](name)
    if causes:
        error.__cause__ = build(*causes)
    return error


@pytest.mark.parametrize("column", ["python", "caused_by"])
def test_verdicts_match_the_shared_table(cluster: EmbeddedCluster, make_consumer: MakeConsumer, column: str) -> None:
    rows = json.loads(TABLE.read_text("utf-8"))
    cluster.produce("orders", ["order"] * len(rows), partition=0)
    verdicts: dict[int, str] = {}

    def handle(record: Record) -> None:
        if record.offset not in verdicts:
            verdicts[record.offset] = "given up"
            raise build(*rows[record.offset]["chain"])
        verdicts[record.offset] = "waits" if handler_context().attempt == 1 else "retried"

    follows_causes = column == "caused_by"
    make_consumer(stop_at_end=True).run(
        handle,
        unavailable_on=(is_network_error, caused_by(OutageError) if follows_causes else OutageError),
        permanent_on=caused_by(ValueError) if follows_causes else ValueError,
        on_failure=lambda *_: None,
        max_retries=1,
        retry_backoff=0.001,
    )
    for offset, row in enumerate(rows):
        assert verdicts[offset] == row[column], row["chain"]


def test_caused_by_follows_the_causes_that_is_network_error_does() -> None:
    implicit, suppressed, fallback, cycle = RuntimeError(), RuntimeError(), KeyError(), RuntimeError()
    for error in (implicit, suppressed, fallback):
        error.__context__ = TimeoutError()
    suppressed.__suppress_context__ = True
    cycle.__cause__ = cycle
    errors = [implicit, RuntimeError(TimeoutError()), suppressed, fallback, cycle]
    for predicate in (is_network_error, caused_by(OutageError, (EOFError, TimeoutError))):
        assert list(map(predicate, errors)) == [True, True, False, False, False]


def test_a_predicate_may_fail_only_on_a_cause() -> None:
    is_busy = caused_by(lambda error: error.args[0].startswith("busy"))
    assert is_busy(RuntimeError("cannot save", OSError(5, RuntimeError("busy"))))
    with pytest.raises(TypeError, match="caused_by raised IndexError"):
        is_busy(RuntimeError())


def test_caused_by_acts_as_a_function() -> None:
    predicate = caused_by(OutageError)
    assert predicate.__name__ == "is_caused_by"
    assert isfunction(predicate)
    assert predicate.__module__ == caused_by.__module__
    assert get_type_hints(predicate) == {"error": BaseException, "return": bool}
    assert list(signature(predicate).parameters) == ["error"]
    assert deepcopy(predicate) == predicate

    class ServiceError(Exception):
        is_outage = predicate

    assert ServiceError(OutageError()).is_outage()
    assert not ServiceError.is_outage(KeyError())


@pytest.mark.parametrize("tests", [(), ("OSError",), (OSError(),), (int,)])
def test_caused_by_rejects_other_arguments(tests: Any) -> None:
    with pytest.raises(TypeError, match="caused_by"):
        caused_by(*tests)


def test_a_predicate_that_returns_caused_by_without_calling_it_ends_the_run(cluster, consumer):
    cluster.produce("orders", [b"not a number"])
    with pytest.raises(TypeError, match="write caused_by"):
        consumer.run(lambda record: int(record.value), permanent_on=lambda _: caused_by(OutageError))


def test_caused_by_splits_an_exception_group():
    errors = builtins.ExceptionGroup("inserts", [RuntimeError(KeyError()), KeyError()])
    assert errors.split(caused_by(KeyError)) == (errors, None)
    assert errors.subgroup(caused_by(OSError)) is None


def imitation(module, name, *arguments, **attributes):
    return type(name, (Exception,), {"__module__": module, **attributes})(*arguments)


def test_each_row_of_the_table_of_error_codes():
    errors = {
        "postgresql": lambda code: imitation("psycopg.errors", "Error", sqlstate=code, severity="ERROR"),
        "mysql": lambda code: imitation("pymysql.err", "Error", code, "message"),
        "mongodb": lambda code: imitation("pymongo.errors", "OperationFailure", code=code),
        "smtp": lambda code: smtplib.SMTPDataError(code, b"message"),
    }
    for server, rows in json.loads(ERROR_CODES.read_text()).items():
        for row in rows:
            error, verdict = errors[server](row["code"]), row["verdict"]
            assert is_network_error(error) is (verdict == "outage"), row
            error.severity = "FATAL"
            assert is_network_error(error) is (verdict in ("outage", "outage if fatal")), row
            if server in ("mysql", "smtp") and verdict != "outage":
                hang_up = errors["mysql"](2013) if server == "mysql" else smtplib.SMTPServerDisconnected()
                hang_up.__context__ = error
                is_refusal = server == "smtp" and verdict == "other" and row["code"] >= 500
                assert is_network_error(hang_up) is not (verdict == "too large" or is_refusal), row


def verdict_on(cluster, make_consumer, error, **options):
    """Raise the error once in a run without retries, and return whether its record has waited or was given up."""
    cluster.produce("orders", ["order"], 0)
    errors, given_up = [error], []

    def handle(_):
        if errors:
            raise errors.pop()

    def on_failure(_, failure):
        given_up.append(failure)

    make_consumer(stop_at_end=True).run(handle, on_failure=on_failure, max_retries=0, retry_backoff=0.01, **options)
    return "given up" if given_up else "waited"


def wrapped(error, times):
    for _ in range(times):
        wrapper = RuntimeError("the attempt failed")
        wrapper.__cause__ = error
        error = wrapper
    return error


@pytest.mark.parametrize(
    ("root", "expected"),
    [(ValueError(), "given up"), (ConnectionRefusedError(), "waited"), (UnavailableError("down"), "waited")],
    ids=["bad record", "network", "unavailable"],
)
def test_a_predicate_is_asked_about_few_of_a_thousand_causes(cluster, make_consumer, root, expected):
    asked = []
    assert verdict_on(cluster, make_consumer, wrapped(root, 1000), permanent_on=asked.append) == expected
    assert len(asked) < 50


def test_a_deep_cause_of_a_permanent_type_still_hides_an_outage(cluster, make_consumer):
    verdict = KeyError()
    verdict.__cause__ = UnavailableError("down")
    assert verdict_on(cluster, make_consumer, wrapped(verdict, 100), permanent_on=KeyError) == "given up"


@pytest.mark.parametrize("siblings", [[], [KeyError()]], ids=["alone", "with siblings"])
@pytest.mark.parametrize(
    ("root", "expected"),
    [(ValueError(), "given up"), (UnavailableError("down"), "waited")],
    ids=["bad record", "outage"],
)
def test_a_deeply_nested_group_is_an_ordinary_failure(cluster, make_consumer, siblings, root, expected):
    error = root
    for _ in range(400):
        error = builtins.ExceptionGroup("tasks", [error, *siblings])
    assert verdict_on(cluster, make_consumer, error) == expected
