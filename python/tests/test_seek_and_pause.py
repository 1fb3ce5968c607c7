"""Seek, pause and resume, and their interaction with rebalances."""

from collections.abc import Callable

import pytest
from cursus_consumer import Consumer, InvalidArgumentError, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import partitions, poll_records, positions

MOVES: dict[str, Callable[[Consumer, TopicPartition | int], object]] = {
    "seek": lambda consumer, partition: consumer.seek(partition, 0),
    "pause": lambda consumer, partition: consumer.pause(partition),
    "resume": lambda consumer, partition: consumer.resume([partition]),
}
moves = pytest.mark.parametrize("move", MOVES.values(), ids=MOVES)


def test_a_commit_of_earlier_records_stops_at_a_seek(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=1)
    batch = poll_records(consumer, 3)
    consumer.seek(1, 2)
    consumer.commit(batch)
    assert cluster.committed(group, "orders") == {1: 2}


def test_pause_affects_only_the_given_partitions(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    consumer.pause([0, TopicPartition("orders", 1)])
    consumer.pause(0)
    assert consumer.paused() == partitions(0, 1)
    cluster.fill("orders", 40, 10)
    assert {partition for partition, _ in positions(poll_records(consumer, 20))} == {2, 3}
    assert len(consumer.poll(timeout=0)) == 0
    consumer.resume(TopicPartition("orders", 0))
    assert {partition for partition, _ in positions(poll_records(consumer, 10))} == {0}
    consumer.resume(iter([0, 1]))
    assert consumer.paused() == []
    assert {partition for partition, _ in positions(poll_records(consumer, 10))} == {1}


@moves
def test_partition_of_another_topic_is_rejected(
    consumer: Consumer, move: Callable[[Consumer, TopicPartition], object]
) -> None:
    consumer.start(timeout=10.0)
    with pytest.raises(
        InvalidArgumentError, match="returns-0 does not belong to the topic that this consumer reads, orders"
    ):
        move(consumer, TopicPartition("returns", 0))


def test_invalid_partition_is_rejected(consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    several: list[Callable[..., object]] = [
        consumer.pause,
        consumer.resume,
        lambda what: consumer.begin_offsets(what, timeout=10.0),
        lambda what: consumer.end_offsets(what, timeout=10.0),
    ]
    for call in several:
        for wrong in ("orders", b"\x00", bytearray(b"\x00"), 0.5, object()):
            with pytest.raises(
                TypeError, match="partitions must be a TopicPartition or its number, or an iterable of those"
            ):
                call(wrong)
        for wrong in ([None], ["0"], [0.5], [True], [("orders", 0)], True):
            with pytest.raises(TypeError, match="a partition must be a TopicPartition or its number, not"):
                call(wrong)
        for wrong in (-1, [0, -1], [2**32]):
            with pytest.raises(InvalidArgumentError, match=r"whole number from 0 to 2\*\*32 - 1"):
                call(wrong)
        with pytest.raises(ZeroDivisionError):
            call(1 // i for i in range(3))
    for call in several[:2]:
        with pytest.raises(TypeError, match="not NoneType"):
            call(None)
    assert consumer.paused() == []


def test_invalid_offset_is_rejected(consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    seek: Callable[..., object] = consumer.seek
    for wrong in (None, "1", 1.0, float("nan"), True):
        with pytest.raises(TypeError, match="must be an int, not"):
            seek(0, wrong)
    for wrong in (-1, 2**64):
        with pytest.raises(InvalidArgumentError, match=r"whole number from 0 to 2\*\*64 - 1"):
            seek(0, wrong)
    with pytest.raises(TypeError, match="a partition must be a TopicPartition or its number, not list"):
        seek([0], 1)
    assert consumer.position(0) == 0
