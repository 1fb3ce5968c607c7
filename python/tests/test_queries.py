"""Offset and group queries."""

import dataclasses
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    BrokerResponseError,
    Consumer,
    GroupMember,
    GroupMetadata,
    InvalidArgumentError,
    InvalidStateError,
    PartitionDescription,
    RebalancingError,
    TimedOutError,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster, TransactionalWriter
from support import Background, duration, held_in_a_rebalance, partitions, poll_records, rebalanced


def test_begin_and_end_offsets(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    cluster.delete_records("orders", 1, 4)
    zero, one, two, _ = partitions(0, 1, 2, 3)
    assert consumer.begin_offsets([0, one], timeout=10.0) == {zero: 0, one: 4}
    assert consumer.end_offsets(two, timeout=10.0) == {two: 10}
    assert consumer.end_offsets({0, 1}, timeout=None) == {zero: 10, one: 10}
    assert consumer.end_offsets([0, 9], timeout=10.0) == {zero: 10}, "unknown partitions are omitted"
    assert consumer.begin_offsets([], timedelta(seconds=10)) == {}
    for wrong in (consumer, "0", b"0"):
        with pytest.raises(TypeError, match="partitions must be a TopicPartition"):
            consumer.begin_offsets(wrong, timeout=10.0)  # type: ignore[arg-type]
    with pytest.raises(InvalidArgumentError, match="returns-0 does not belong to the topic"):
        consumer.end_offsets(TopicPartition("returns", 0), timeout=10.0)


def test_offset_queries_default_to_the_assignment(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    assert consumer.end_offsets(timeout=10.0) == {}, "nothing is assigned yet"
    consumer.start(timeout=10.0)
    assert consumer.begin_offsets(timeout=10.0) == dict.fromkeys(partitions(0, 1, 2, 3), 0)
    assert consumer.end_offsets(None, timeout=10.0) == dict.fromkeys(partitions(0, 1, 2, 3), 10)


def test_subscription(consumer: Consumer) -> None:
    assert consumer.subscription() == ["orders"]
    consumer.close()
    assert consumer.subscription() == ["orders"]


def test_group_metadata(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    cluster.produce("orders", ["x"], partition=0)
    consumer = make_consumer(enable_auto_commit=False)
    with pytest.raises(InvalidStateError, match="there is no assignment yet"):
        consumer.group_metadata()
    batch = consumer.poll(timeout=10.0)
    stats = consumer.stats()
    assert stats.member is not None and stats.generation is not None
    found = consumer.group_metadata()
    assert found == GroupMetadata(group, "orders", stats.member, stats.generation) == batch.group_metadata()
    assert consumer.poll(timeout=0).group_metadata() is None, "an empty batch has no membership"
    assert batch[:1].group_metadata() == found
    with pytest.raises(dataclasses.FrozenInstanceError):
        found.generation = 7  # type: ignore[misc]
    asked = pytest.raises(RebalancingError, match="unavailable during a rebalance")
    with held_in_a_rebalance(cluster, consumer, group), asked:
        consumer.group_metadata()
    rebalanced(consumer)
    consumer.start(timeout=10.0)
    assert consumer.group_metadata().generation > found.generation
    assert batch.group_metadata() == found, "a batch keeps its generation"


def test_batch_offsets_commit_in_a_transaction_until_a_rebalance(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, consumer: Consumer, group: str
) -> None:
    cluster.produce("orders", ["x"], partition=0)
    writer = TransactionalWriter(cluster.brokers, "billing")
    batch = consumer.poll(timeout=10.0)
    metadata = batch.group_metadata()
    assert metadata is not None
    with writer.transaction() as transaction:
        transaction.send_offsets(metadata, batch.next_offsets())
    assert cluster.committed(group, "orders") == {0: 1}
    make_consumer(enable_auto_commit=False).start(timeout=10.0)
    with pytest.raises(BrokerResponseError) as caught, writer.transaction() as transaction:
        transaction.send_offsets(metadata, {0: 2})
    assert caught.value.broker is not None and caught.value.broker.code == "GEN_MISMATCH"
    assert cluster.committed(group, "orders") == {0: 1}


def test_describe_group_lists_members_and_progress(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.fill("orders", 40, 10)
    poll_records(consumer, 40)
    consumer.commit({0: 4})
    found = consumer.describe_group(timeout=10.0)
    me = consumer.group_metadata()
    assert (found.group, found.topic, found.state, found.generation) == (group, "orders", "Stable", me.generation)
    assert found.members == [GroupMember(me.member, partitions(0, 1, 2, 3))]
    zero, one, two, three = partitions(0, 1, 2, 3)
    rest = PartitionDescription(member=me.member, committed=None, lag=10)
    assert found.partitions == {
        zero: PartitionDescription(member=me.member, committed=4, lag=6),
        one: rest,
        two: rest,
        three: rest,
    }


QUERIES: dict[str, tuple[str, Callable[[Consumer, Any], object]]] = {
    "begin_offsets": ("METADATA", lambda consumer, timeout: consumer.begin_offsets(timeout=timeout)),
    "end_offsets": ("METADATA", lambda consumer, timeout: consumer.end_offsets([0], timeout=timeout)),
    "lag": ("METADATA", lambda consumer, timeout: consumer.lag(timeout=timeout)),
    "describe_group": ("GROUP_STATUS", lambda consumer, timeout: consumer.describe_group(timeout=timeout)),
}
query_steps = pytest.mark.parametrize(("command", "ask"), QUERIES.values(), ids=QUERIES)


@query_steps
def test_unanswered_query_times_out(
    cluster: EmbeddedCluster, consumer: Consumer, command: str, ask: Callable[[Consumer, Any], object]
) -> None:
    consumer.start(timeout=10.0)
    with cluster.hold(command), duration(0.1, 0.4), pytest.raises(TimedOutError, match="in time"):
        ask(consumer, 0.1)
    assert ask(consumer, 10.0)


@query_steps
def test_query_releases_the_gil_and_close_ends_it(
    cluster: EmbeddedCluster, consumer: Consumer, command: str, ask: Callable[[Consumer, Any], object]
) -> None:
    consumer.start(timeout=10.0)
    with cluster.hold(command) as hold:
        asking = Background(lambda: ask(consumer, None))
        cluster.wait_for(hold.is_reached)
        consumer.close(timeout=0.5)
        with pytest.raises(Exception, match="the consumer is closed"):
            asking.result()
