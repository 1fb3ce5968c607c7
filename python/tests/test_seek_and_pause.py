"""Seek, pause and resume, and their interaction with rebalances."""

from collections.abc import Callable

import pytest
from cursus_consumer import Consumer, InvalidArgumentError, InvalidStateError, RebalancingError, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import held_in_a_rebalance, partitions, poll_records, positions

MOVES: dict[str, Callable[[Consumer, TopicPartition | int], object]] = {
    "seek": lambda consumer, partition: consumer.seek(partition, 0),
    "pause": lambda consumer, partition: consumer.pause(partition),
    "resume": lambda consumer, partition: consumer.resume([partition]),
}
moves = pytest.mark.parametrize("move", MOVES.values(), ids=MOVES)


@pytest.mark.parametrize("partition", [1, TopicPartition("orders", 1)], ids=["number", "in full"])
def test_a_seek_moves_backward_and_forward(
    cluster: EmbeddedCluster, consumer: Consumer, partition: TopicPartition | int
) -> None:
    cluster.produce("orders", [str(i) for i in range(10)], partition=1)
    assert len(poll_records(consumer, 10)) == 10
    consumer.seek(partition, 3)
    assert consumer.position(partition) == 3
    assert [record.offset for record in poll_records(consumer, 7)] == list(range(3, 10))
    consumer.seek(partition, 9)
    assert [record.offset for record in poll_records(consumer, 1)] == [9]


def test_seek_keeps_earlier_batches_committable(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=1)
    batch = poll_records(consumer, 3)
    consumer.seek(1, 0)
    consumer.commit(batch[1])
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


def test_pause_is_atomic(consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    consumer.pause([])
    with pytest.raises(InvalidStateError, match=r"cannot pause orders-7, orders-9: not assigned .* owns orders-0"):
        consumer.pause([0, 7, 9])
    assert consumer.paused() == []
    consumer.pause([0, 1])
    with pytest.raises(InvalidStateError, match="cannot resume orders-7"):
        consumer.resume([0, 7])
    assert consumer.paused() == partitions(0, 1)


@moves
def test_seek_and_pause_fail_before_the_assignment(
    cluster: EmbeddedCluster, consumer: Consumer, move: Callable[[Consumer, int], object]
) -> None:
    with pytest.raises(InvalidStateError, match=r"cannot .* orders-0: not assigned to this consumer .* owns none"):
        move(consumer, 0)
    assert consumer.state == "new", "the call does not start the consumer"
    with cluster.hold("JOIN_GROUP") as hold:
        consumer.poll(timeout=0)
        cluster.wait_for(hold.is_reached)
        with pytest.raises(InvalidStateError):
            move(consumer, 0)
    assert consumer.paused() == []


@moves
def test_seek_and_pause_fail_during_a_rebalance(
    cluster: EmbeddedCluster, consumer: Consumer, group: str, move: Callable[[Consumer, int], object]
) -> None:
    consumer.start(timeout=10.0)
    with held_in_a_rebalance(cluster, consumer, group):
        with pytest.raises(RebalancingError, match=r"a rebalance ended the assignment. Poll to continue") as caught:
            move(consumer, 0)
        assert caught.value.stale == partitions(0)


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
