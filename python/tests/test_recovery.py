"""Recovery from cluster failures: no records are lost, and the statistics show the failure."""

import pytest
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import (
    Consumer,
    GroupTopicMismatchError,
    State,
    UnknownTopicError,
    UnreachableError,
)
from cursus_consumer.testing import EmbeddedCluster
from support import duration, poll_records, positions, until


def everything(cluster: EmbeddedCluster) -> list[tuple[int, int]]:
    return [(partition, offset) for partition, end in cluster.end_offsets("orders").items() for offset in range(end)]


def test_a_leader_moves(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(metadata_refresh_ms=100, commit_mode="manual")
    records = []
    for broker in (1, 2, 0):
        for partition in range(4):
            cluster.move_leader("orders", partition, broker)
        cluster.fill("orders", 40, 10)
        records += poll_records(consumer, 40)
    assert positions(records) == everything(cluster)
    until(
        lambda: {found.leader for found in consumer.stats().partitions.values()} == {cluster.brokers[0]},
        "the statistics name the new leader",
    )


def test_lost_and_error_replies_lose_nothing(
    make_cluster: MakeCluster, make_consumer: MakeConsumer, group: str
) -> None:
    # The lost reply to JOIN_GROUP leaves a member that keeps its partitions until it expires.
    cluster = make_cluster(session_timeout_ms=5000)
    cluster.create_topic("orders", 4)
    consumer = make_consumer(brokers=cluster.brokers, enable_auto_commit=False)
    for command in ("METADATA", "FIND_COORDINATOR", "JOIN_GROUP", "SYNC_GROUP", "FETCH_OFFSET", "CONSUME"):
        cluster.lose_reply(command)
    cluster.fail_next("CONSUME", 2, "raft_apply_failed reason=test")
    cluster.fill("orders", 40, 10)
    records = poll_records(consumer, 40)
    assert set(positions(records)) == set(everything(cluster))
    consumer.commit(records, timeout=10.0)
    assert cluster.committed(group, "orders") == cluster.end_offsets("orders")


def wait_for_a_failure(consumer: Consumer) -> None:
    """Start the consumer, and wait until an attempt to connect has failed."""
    consumer.poll(timeout=0)
    until(lambda: consumer.stats().last_error, "a connection has failed")


def test_poll_keeps_its_timeout_while_the_cluster_dies(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    for broker in range(3):
        cluster.kill_broker(broker)
    for _ in range(3):
        with duration(0.2, 0.4):
            assert len(consumer.poll(timeout=0.2)) == 0
    until(lambda: consumer.stats().last_error, "the statistics have the failure")


def test_a_name_that_does_not_resolve(make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(brokers=["no-such-host.invalid:9000"])
    wait_for_a_failure(consumer)
    with pytest.raises(UnreachableError, match=r"no-such-host\.invalid:9000"):
        consumer.start(timeout=0.5)
    with duration(0.2, 0.4):
        assert len(consumer.poll(timeout=0.2)) == 0


def test_unknown_topic_is_fatal(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(topic="no-such-topic", topic_missing_timeout_ms=200)
    with pytest.raises(UnknownTopicError, match='topic "no-such-topic" does not exist') as caught:
        consumer.poll(timeout=None)
    assert caught.value.fatal and caught.value.broker is not None
    assert caught.value.broker.code == "topic_not_found"
    until(lambda: consumer.state is State.CLOSED, "it closes by itself")
    for call in (consumer.poll, consumer.start, consumer.commit, lambda: next(iter(consumer))):
        with pytest.raises(UnknownTopicError):
            call()
    error = consumer.fatal_error
    assert isinstance(error, UnknownTopicError) and str(error) == str(caught.value)
    assert consumer.stats().last_error is not None
    consumer.close()


def test_an_unknown_topic_ends_start_and_iteration(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    with pytest.raises(UnknownTopicError):
        make_consumer(topic="no-such-topic", topic_missing_timeout_ms=100).start(timeout=None)
    with pytest.raises(UnknownTopicError):
        list(make_consumer(topic="no-such-topic", topic_missing_timeout_ms=100))


def test_a_group_reads_one_topic(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    cluster.create_topic("returns", 1)
    make_consumer().start(timeout=10.0)
    other = make_consumer(topic="returns")
    with pytest.raises(GroupTopicMismatchError) as caught:
        other.start(timeout=10.0)
    for name in (group, "orders", "returns"):
        assert name in str(caught.value)
    assert caught.value.broker is not None and caught.value.broker.fields is not None
    assert caught.value.broker.fields["expected"] == "orders"
