"""Manual assignment: reading chosen partitions without a group or commits."""

from collections.abc import Callable
from types import MappingProxyType
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import ClosedError, Consumer, InvalidArgumentError, InvalidStateError, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import partitions, poll_records, positions


@pytest.mark.parametrize(
    "named",
    [[1, 3], partitions(3, 1), iter((1, 3)), {1: None, 3: 0}, {1, 3}],
    ids=["numbers", "partitions", "iterator", "mapping", "set"],
)
def test_reads_assigned_partitions(cluster: EmbeddedCluster, standalone: Consumer, named: Any) -> None:
    cluster.fill("orders", 40, 10)
    standalone.assign(named)
    assert positions(poll_records(standalone, 20)) == [
        (partition, offset) for partition in (1, 3) for offset in range(10)
    ]
    assert standalone.assignment() == partitions(1, 3)
    assert not any(request.command in ("JOIN_GROUP", "HEARTBEAT") for request in cluster.requests())


@pytest.mark.parametrize(
    "named", [{1: 7}, {TopicPartition("orders", 1): 7}, MappingProxyType({1: 7})], ids=["number", "in full", "mapping"]
)
def test_starts_at_the_given_offsets(cluster: EmbeddedCluster, standalone: Consumer, named: Any) -> None:
    cluster.fill("orders", 40, 10)
    standalone.assign(named)
    assert [record.offset for record in poll_records(standalone, 3)] == [7, 8, 9]


def test_a_single_partition_needs_no_list(cluster: EmbeddedCluster, standalone: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    standalone.assign(TopicPartition("orders", 2))
    assert {partition for partition, _ in positions(poll_records(standalone, 10))} == {2}
    standalone.assign(1)
    assert {partition for partition, _ in positions(poll_records(standalone, 10))} == {1}


def test_iteration_and_seek_work_as_with_a_group(cluster: EmbeddedCluster, standalone: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    standalone.assign([2])
    records = iter(standalone)
    assert next(records).offset == 0
    standalone.seek(2, 9)
    assert next(records).offset == 9
    standalone.pause(2)
    assert standalone.paused() == partitions(2)
    assert standalone.lag(timeout=10.0) == {TopicPartition("orders", 2): 0}


def test_poll_before_assign_fails(standalone: Consumer) -> None:
    calls: list[Callable[[], object]] = [
        lambda: standalone.poll(timeout=0),
        lambda: standalone.start(timeout=0),
        lambda: next(iter(standalone)),
        lambda: next(standalone.batches()),
    ]
    for call in calls:
        with pytest.raises(InvalidStateError, match="set group_id to join a group, or assign partitions"):
            call()
    assert standalone.state == "new"


def test_assign_works_inside_with(cluster: EmbeddedCluster, standalone: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    with standalone as reader:
        assert reader.state == "new"
        reader.assign([0])
        assert next(iter(reader)).offset == 0
    assert standalone.state == "closed"


def test_group_operations_fail_without_a_group(cluster: EmbeddedCluster, standalone: Consumer) -> None:
    cluster.produce("orders", ["x"], partition=0)
    standalone.assign([0])
    batch = standalone.poll(timeout=10.0)
    assert batch.group_metadata() is None
    calls: list[Callable[[], object]] = [
        lambda: standalone.commit(),
        lambda: standalone.commit(batch),
        lambda: standalone.commit_async({0: 1}),
        lambda: standalone.committed(0),
        lambda: standalone.group_metadata(),
        lambda: standalone.describe_group(),
    ]
    for call in calls:
        with pytest.raises(InvalidStateError, match="needs a group, and this consumer has none: set group_id"):
            call()


def test_invalid_assignments_are_rejected(standalone: Consumer) -> None:
    assign: Any = standalone.assign
    wrong: Any
    for wrong in (None, "orders", b"\x00", 0.5):
        with pytest.raises(
            TypeError, match="partitions must be a TopicPartition or its number, or an iterable of those"
        ):
            assign(wrong)
    for wrong in ([None], [("orders", 0)], {"0": 1}, {None: 1}):
        with pytest.raises(TypeError, match="a partition must be a TopicPartition or its number"):
            assign(wrong)
    for wrong in ({0: "1"}, {0: 1.0}, {0: True}):
        with pytest.raises(TypeError, match="must be an int, not"):
            assign(wrong)
    for wrong in ([-1], {0: -1}, {0: 2**64}):
        with pytest.raises(InvalidArgumentError, match="whole number from 0 to"):
            assign(wrong)
    with pytest.raises(InvalidArgumentError, match="orders-0 is listed more than once"):
        assign({0: 1, TopicPartition("orders", 0): 2})
    with pytest.raises(InvalidArgumentError, match="returns-0 does not belong to the topic"):
        assign([TopicPartition("returns", 0)])
    assert standalone.state == "new", "a rejected call has no effect"
    standalone.close()
    with pytest.raises(ClosedError):
        assign([0])


def test_repr_shows_that_there_is_no_group(standalone: Consumer) -> None:
    assert repr(standalone) == "<Consumer of orders without a group, new>"


def test_two_consumers_each_read_every_record(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 40, 10)
    for consumer in (make_consumer(standalone=True), make_consumer(standalone=True)):
        consumer.assign(range(4))
        assert len(poll_records(consumer, 40)) == 40
