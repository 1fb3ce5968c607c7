"""The package matches the core's tables of errors, settings and statistics."""

import dataclasses
import importlib.metadata
import inspect
import pickle
from pathlib import Path
from typing import get_type_hints

import cursus_consumer
import pytest
from cursus_consumer import (
    BrokerFailure,
    ConsumerSettings,
    CursusError,
    InternalError,
    MaxPollIntervalError,
    PartitionStatistics,
    RebalancingError,
    State,
    Statistics,
    TopicPartition,
    _native,
    errors,
    testing,
)

TABLE = _native._error_table()


@pytest.mark.parametrize(("number", "code", "name", "retryable", "fatal"), TABLE, ids=[row[2] for row in TABLE])
def test_every_error_has_its_class(number: int, code: str, name: str, retryable: bool, fatal: bool) -> None:
    error_class = getattr(errors, name)
    assert issubclass(error_class, CursusError)
    assert (error_class.number, error_class.code) == (number, code)
    assert (error_class.retryable, error_class.fatal) == (retryable, fatal)
    assert issubclass(error_class, cursus_consumer.RetryableError) == retryable
    assert error_class.__doc__
    assert getattr(cursus_consumer, name) is error_class
    assert name in errors.__all__ and name in cursus_consumer.__all__
    with pytest.raises(error_class, match="test message") as caught:
        _native._raise_error(number, "test message")
    assert type(caught.value) is error_class
    assert caught.value.broker is None


def test_every_error_class_is_in_the_table() -> None:
    classes = {cls.__name__ for cls in vars(errors).values() if isinstance(cls, type) and issubclass(cls, CursusError)}
    assert classes - {"CursusError", "RetryableError"} == {row[2] for row in TABLE}


def test_timeouts_and_unreachable_brokers_are_also_builtin_errors() -> None:
    assert issubclass(errors.TimedOutError, TimeoutError)
    assert issubclass(errors.UnreachableError, ConnectionError)


def test_a_panic_is_an_ordinary_exception(capfd: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(InternalError, match="please report it: a known error number") as caught:
        _native._raise_error(999, "")
    assert isinstance(caught.value, Exception)
    capfd.readouterr()  # Discard the message of Rust's panic hook.


def test_errors_pickle() -> None:
    broker = BrokerFailure("GEN_MISMATCH", "fencing", True, {"current": "3"})
    stale = [TopicPartition("orders", 1)]
    copy = pickle.loads(pickle.dumps(RebalancingError("moved", broker=broker, stale=stale)))
    assert (str(copy), copy.broker, copy.stale, copy.owned) == ("moved", broker, stale, [])
    late = pickle.loads(pickle.dumps(MaxPollIntervalError("too late", stale=stale)))
    assert (str(late), late.broker, late.stale) == ("too late", None, stale)


def test_every_setting_has_its_type() -> None:
    assert sorted(get_type_hints(ConsumerSettings)) == sorted(_native._setting_names())
    assert ConsumerSettings.__required_keys__ == {"brokers"}


def test_every_statistic_has_its_field() -> None:
    consumer, partition = _native._statistic_names()
    assert [field.name for field in dataclasses.fields(Statistics)] == consumer
    assert [field.name for field in dataclasses.fields(PartitionStatistics)] == partition


def test_states_are_strings() -> None:
    assert [str(state) for state in State] == ["new", "running", "rebalancing", "closing", "closed"]
    assert "running" in {State.RUNNING} and f"{State.RUNNING}" == "running"


def test_version_matches_the_distribution() -> None:
    assert cursus_consumer.__version__ == importlib.metadata.version("cursus-consumer")


def test_public_names_exist_and_are_documented() -> None:
    for module in (cursus_consumer, errors, testing):
        assert sorted(module.__all__) == module.__all__
        for name in module.__all__:
            assert inspect.getdoc(getattr(module, name)) or name == "__version__", f"{name} has no docstring"


def test_package_has_a_py_typed_marker() -> None:
    assert (Path(cursus_consumer.__file__).parent / "py.typed").exists()
