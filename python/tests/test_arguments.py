"""Invalid settings and arguments are rejected with a message that lists the valid values."""

import math
from collections.abc import Callable
from datetime import timedelta
from enum import Enum
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    AsyncConsumer,
    Consumer,
    InvalidArgumentError,
    InvalidSettingError,
    TimedOutError,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, duration

NEEDED: dict[str, Any] = {"brokers": ["127.0.0.1:9000"], "topic": "orders", "group_id": "billing"}


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"grup_id": "x"}, 'no setting "grup_id": did you mean group_id'),
        ({"topic": ["a", "b"]}, "To read several topics, set topics"),
        ({"bootstrap_servers": "x"}, r"did you mean brokers\?$"),
        ({"colour": "x"}, "the manual lists the settings"),
        ({"mode": "push"}, "it must be one of auto, polling, streaming"),
        (
            {"max_poll_interval_ms": 99},
            "max_poll_interval_ms=99 is not accepted: it must be a whole number from 100 to",
        ),
        ({"brokers": None}, "missing: brokers"),
        ({"max_poll_records": True}, "max_poll_records=true is not accepted: it must be a whole number"),
        ({"max_poll_records": 0}, "max_poll_records=0 is not accepted: it must be a whole number from 1 to 1000000"),
        ({"max_poll_records": 2.5}, "max_poll_records=2.5 is not accepted"),
        ({"max_poll_records": 2**200}, "max_poll_records=a number of over 127 bits is not accepted"),
        ({"enable_auto_commit": 2}, "enable_auto_commit=2 is not accepted: it must be true or false"),
        ({"auto_offset_reset": "newest"}, "it must be one of earliest, latest, error"),
        (
            {"read_isolation": b"read_committed"},
            "a value of type bytes is not accepted: it must be one of read_committed",
        ),
        ({"brokers": "localhost"}, 'brokers has "localhost", which is not host:port'),
        ({"brokers": []}, "missing: brokers"),
        ({"brokers": ["127.0.0.1:1", 2]}, "a list with an item of type int is not accepted"),
        ({"topic": "a\ud800"}, "topic=text with a lone surrogate is not accepted"),
        ({"brokers": ["a\ud800:1"]}, "brokers=a list containing text with a lone surrogate"),
        # These messages must match those in the engine's own settings tests.
        ({"topic": "a b"}, "^topic is not accepted: .*' ' at byte 1"),
        (
            {"topic": "a*"},
            r"^topic=\"a\*\" is not accepted: it is a pattern: use a topic name without wildcards$",
        ),
        (
            {"heartbeat_interval_ms": "0"},
            '^heartbeat_interval_ms="0" is not accepted: it must be a whole number from 10 to 300000$',
        ),
        ({"brokers": "nowhere"}, '^brokers has "nowhere", which is not host:port: the port is missing$'),
        ({"mode": "push"}, '^mode="push" is not accepted: it must be one of auto, polling, streaming$'),
        ({"heartbeat_interval_ms": 9000}, "more than a third of expected_session_timeout_ms=10000"),
    ],
    ids=lambda value: str(next(iter(value.items()))) if isinstance(value, dict) else "",
)
def test_invalid_setting_error_shows_the_value_and_the_choices(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(InvalidSettingError, match=message) as caught:
        Consumer(**{**NEEDED, **settings})
    assert isinstance(caught.value, ValueError)


def test_missing_required_settings_are_reported() -> None:
    make: Any = Consumer
    with pytest.raises(InvalidSettingError, match="missing: brokers"):
        make(topic="orders", group_id="billing")
    with pytest.raises(InvalidSettingError, match="topic is missing: set it, or set group_id"):
        make(brokers="127.0.0.1:9000")
    with pytest.raises(TypeError):
        make("127.0.0.1:9000")


def test_brokers_accepts_a_list_tuple_or_string(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["x"], partition=0)
    cluster.kill_broker(2)
    down, up = cluster.brokers[2], cluster.brokers[0]
    for brokers in ([down, up], (down, up), f"{down}, {up}"):
        with Consumer(brokers=brokers, topic="orders") as consumer:
            assert consumer.end_offsets([0], timeout=TIMEOUT) == {TopicPartition("orders", 0): 1}


TIMED: dict[str, Callable[[Consumer, Any], object]] = {
    "start": lambda consumer, timeout: consumer.start(timeout=timeout),
    "poll": lambda consumer, timeout: consumer.poll(timeout=timeout),
    "commit": lambda consumer, timeout: consumer.commit({0: 0}, timeout=timeout),
    "committed": lambda consumer, timeout: consumer.committed(0, timeout=timeout),
    "commit_async": lambda consumer, timeout: consumer.commit_async({0: 0}, timeout=timeout),
    "begin_offsets": lambda consumer, timeout: consumer.begin_offsets(timeout=timeout),
    "end_offsets": lambda consumer, timeout: consumer.end_offsets(timeout=timeout),
    "lag": lambda consumer, timeout: consumer.lag(timeout=timeout),
    "describe_group": lambda consumer, timeout: consumer.describe_group(timeout=timeout),
    "close": lambda consumer, timeout: consumer.close(timeout=timeout),
}


@pytest.mark.parametrize("call", TIMED.values(), ids=TIMED)
def test_invalid_timeouts_are_rejected(call: Callable[[Consumer, Any], object]) -> None:
    consumer = Consumer(**NEEDED)
    for time in (-1, -0.001, math.nan, -math.inf, -(10**400), timedelta(seconds=-1)):
        with pytest.raises(InvalidArgumentError, match=r"invalid timeout of .*: use 0 or more"):
            call(consumer, time)
    for wrong in ("1", b"1", True, [1], object()):
        with pytest.raises(TypeError, match="a number of seconds, a timedelta or None, not"):
            call(consumer, wrong)
    assert consumer.state == "new", "a rejected call has no effect"


def test_none_or_huge_timeout_waits_indefinitely(make_consumer: MakeConsumer, cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["x"], partition=0)
    consumer = make_consumer(commit_mode="manual")
    consumer.start(timeout=None)
    for timeout in (None, math.inf, 10**400, 1e300, 10, timedelta.max):
        cluster.produce("orders", ["x"], partition=0)
        assert len(consumer.poll(timeout)) > 0
    consumer.close(timeout=math.inf)


def test_timeouts_are_honoured(make_consumer: MakeConsumer) -> None:
    consumer = make_consumer()
    consumer.start(timeout=10.0)
    for seconds in (0, 0.0, -0.0):
        with duration(0.0, 0.1):
            assert len(consumer.poll(seconds)) == 0
    for seconds in (0.03, 0.3):
        for timeout in (seconds, timedelta(seconds=seconds)):
            with duration(seconds, seconds + 0.15):
                assert len(consumer.poll(timeout)) == 0


def test_start_with_zero_timeout_does_not_block(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer()
    with cluster.hold("JOIN_GROUP"), duration(0.0, 0.1), pytest.raises(TimedOutError, match="Still trying"):
        consumer.start(timeout=0)
    consumer.start(timeout=10)


def test_invalid_partitions_and_offsets_are_rejected(consumer: Consumer) -> None:
    consumer.start(timeout=10)
    for name in ("orders", 0.5, True, None, ("orders", 0)):
        with pytest.raises(TypeError, match="a partition must be a TopicPartition or its number, not"):
            consumer.position(name)  # type: ignore[arg-type]
    for wrong in (-1, 2**32):
        with pytest.raises(InvalidArgumentError, match=r"whole number from 0 to 2\*\*32 - 1"):
            consumer.position(wrong)
    for offset in ("1", 1.0, True, None):
        with pytest.raises(TypeError, match="must be an int, not"):
            consumer.commit({0: offset})  # type: ignore[dict-item]
    for wrong in (-1, 2**64):
        with pytest.raises(InvalidArgumentError, match=r"whole number from 0 to 2\*\*64 - 1"):
            consumer.commit({0: wrong})
    with pytest.raises(InvalidArgumentError, match="orders-0 is listed more than once"):
        consumer.commit({0: 0, TopicPartition("orders", 0): 0})
    for what in (None, 7, "orders", [1]):
        with pytest.raises(TypeError, match="expected a Batch, a Record, a list of records or a mapping"):
            consumer.commit(what)  # type: ignore[arg-type]
    with pytest.raises(TypeError, match="omit the argument"):
        consumer.commit(None)  # type: ignore[call-overload]
    with pytest.raises(TypeError):
        consumer.owned([])  # type: ignore[arg-type]


def test_partition_of_another_topic_is_rejected(consumer: Consumer) -> None:
    with pytest.raises(InvalidArgumentError, match="does not belong to the topic that this consumer reads"):
        consumer.committed(TopicPartition("returns", 0), timeout=10)
    assert consumer.position(TopicPartition("returns", 0)) is None


def test_string_enum_is_accepted_as_its_value() -> None:
    class Topics(str, Enum):  # noqa: UP042 - Unlike a StrEnum's, its str() is not its value.
        ORDERS = "orders"

    assert "orders" in repr(Consumer(brokers="127.0.0.1:9", topic=Topics.ORDERS, group_id="g"))
    assert "Topics" not in repr(Consumer(brokers="127.0.0.1:9", topic=Topics.ORDERS, group_id="g"))


def test_lone_surrogate_is_reported() -> None:
    with pytest.raises(UnicodeEncodeError, match="surrogates not allowed"):
        Consumer(brokers=["127.0.0.1:9000"], group_id="billing").subscribe(["orders", "a\ud800"])


def test_error_chains_the_exception_being_handled() -> None:
    handled = KeyError("first")
    try:
        raise handled
    except KeyError:
        with pytest.raises(InvalidArgumentError) as caught:
            TopicPartition("orders", -1)
    assert caught.value.__context__ is handled


@pytest.mark.parametrize(("topics", "kind"), [(b"orders", "bytes"), (5, "int"), (["orders", 5], "int")])
def test_topics_must_be_strings(topics: Any, kind: str) -> None:
    with pytest.raises(TypeError, match=f"topics must be a str or an iterable of str, not {kind}"):
        Consumer(brokers=["127.0.0.1:9000"], group_id="billing").subscribe(topics)


@pytest.mark.parametrize("consumer_class", [Consumer, AsyncConsumer])
@pytest.mark.parametrize("argument", [NEEDED, "orders"])
def test_positional_settings_point_to_keyword_arguments(consumer_class: Any, argument: object) -> None:
    with pytest.raises(TypeError, match=r"keyword arguments.*\*\*settings"):
        consumer_class(argument)


class Integer:
    """Like numpy's integers, this is not an `int`."""

    def __init__(self, value: int) -> None:
        self.value = value

    def __index__(self) -> int:
        return self.value


class Array(list[Integer]):
    def __index__(self) -> int:
        raise TypeError("only integer scalar arrays can be converted to a scalar index")


def test_integers_may_be_of_any_type_with_index(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", ["x"] * 5, partition=1)
    consumer: Any = make_consumer(standalone=True, fetch_wait_ms=Integer(100))
    consumer.assign(Array([Integer(0), Integer(1)]))
    consumer.start(timeout=TIMEOUT)
    consumer.pause(Integer(0))
    consumer.seek(Integer(1), Integer(3))
    assert consumer.paused() == [TopicPartition("orders", 0)]
    assert [record.offset for record in consumer.poll(timeout=Integer(45), max_records=Integer(1))] == [3]
    for wrong in (True, 1.0, [Array()]):
        with pytest.raises(TypeError, match="TopicPartition or its number"):
            consumer.pause(wrong)
