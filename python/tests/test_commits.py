"""Synchronous commits. Each commits the next offsets to read, for all its partitions or none."""

from types import MappingProxyType

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    Consumer,
    InvalidArgumentError,
    InvalidStateError,
    OffsetRegressionError,
    RebalancingError,
    TimedOutError,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster
from support import Background, duration, poll_records, until

TEN_EACH = dict.fromkeys(range(4), 10)


@pytest.fixture
def read(cluster: EmbeddedCluster, consumer: Consumer) -> Consumer:
    """A consumer that has polled ten records of each partition."""
    cluster.fill("orders", 40, 10)
    poll_records(consumer, 40)
    return consumer


def test_commit_without_arguments_sends_only_finished_records(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=3)
    consumer = make_consumer(auto_commit_interval_ms=600_000)
    consumer.ack(consumer.poll(timeout=10.0)[:2])
    consumer.commit()
    assert cluster.committed(group, "orders") == {3: 2}
    assert consumer.stats().commits == 1
    consumer.commit_async().result()
    assert consumer.stats().commits == 1, "an unchanged commit is not sent"


def test_in_manual_mode_a_commit_needs_an_argument(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    for commit in (read.commit, read.commit_async):
        with pytest.raises(InvalidArgumentError, match="pass the records or the batch"):
            commit()
    read.close()
    assert cluster.committed(group, "orders") == {}


def test_a_commit_of_a_record_includes_it(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=3)
    first, record, _ = poll_records(consumer, 3)
    with pytest.raises(InvalidStateError, match="offset 0 of orders-3 is unfinished"):
        consumer.commit(record)
    consumer.commit(first)
    consumer.commit(record)
    assert cluster.committed(group, "orders") == {3: 2}
    consumer.commit(record)
    with pytest.raises(OffsetRegressionError, match="cannot commit the lower offset"):
        consumer.commit({3: 1})
    assert cluster.committed(group, "orders") == {3: 2}


def test_a_commit_of_offsets(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    read.commit({TopicPartition("orders", 0): 4, 1: 5})
    read.commit(MappingProxyType({2: 6}))
    read.commit({})
    assert cluster.committed(group, "orders") == {0: 4, 1: 5, 2: 6}
    assert read.committed(1, timeout=10.0) == 5
    assert read.stats().partitions[TopicPartition("orders", 2)].committed == 6


def test_commit_of_next_offsets(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", ["a", "b", "c"], partition=3)
    batch = consumer.poll(timeout=10.0)
    consumer.commit(batch[:2].next_offsets())
    assert cluster.committed(group, "orders") == {3: 2}
    numbers = {partition.partition: offset for partition, offset in batch.next_offsets().items()}
    consumer.commit_async(numbers).result(timeout=10.0)
    assert cluster.committed(group, "orders") == {3: 3}


def test_one_invalid_partition_fails_the_whole_commit(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    with pytest.raises(InvalidArgumentError, match="orders-1 can't be committed at 11: it was read only up to 10"):
        read.commit({0: 5, 1: 11})
    with pytest.raises(RebalancingError, match="orders-9 can't be committed: not assigned") as caught:
        read.commit({0: 5, 9: 1})
    assert caught.value.stale == [TopicPartition("orders", 9)]
    assert caught.value.owned == [TopicPartition("orders", 0)]
    read.commit({0: 5})
    with pytest.raises(OffsetRegressionError):
        read.commit({0: 4, 1: 5})
    assert cluster.committed(group, "orders") == {0: 5}


def test_records_of_another_consumer_are_rejected(
    cluster: EmbeddedCluster, read: Consumer, make_consumer: MakeConsumer
) -> None:
    other = make_consumer(group_id="another", enable_auto_commit=False)
    batch = other.poll(timeout=10.0)
    for records in (batch, batch[0], batch[0].detach()):
        with pytest.raises(InvalidArgumentError, match="read by another consumer"):
            read.commit(records)
    assert len(read.owned(batch)) == 0 and len(other.owned(batch)) == len(batch) == len(batch.owned())


def test_a_commit_survives_a_lost_reply(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    cluster.lose_reply("BATCH_COMMIT")
    read.commit(TEN_EACH, timeout=10.0)
    assert cluster.committed(group, "orders") == TEN_EACH


def test_rejected_commit_carries_the_broker_error(cluster: EmbeddedCluster, read: Consumer) -> None:
    cluster.fail_next("BATCH_COMMIT", 1, "NOT_AUTHORIZED_FOR_OPERATION command=BATCH_COMMIT permission=commit")
    with pytest.raises(Exception, match="rejected the commit") as caught:
        read.commit(TEN_EACH, timeout=10.0)
    failure = caught.value.broker  # type: ignore[attr-defined]
    assert failure.code == "NOT_AUTHORIZED_FOR_OPERATION"
    assert (failure.class_, failure.fields["permission"]) == ("authorization", "commit")


def test_close_waits_for_commits_of_other_threads(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    hold = cluster.hold("BATCH_COMMIT")
    commit = Background(lambda: read.commit(TEN_EACH))
    cluster.wait_for(hold.is_reached)
    close = Background(read.close)
    until(lambda: read.state != "running", "the consumer is closing")
    hold.release()
    commit.result()
    close.result()
    assert cluster.committed(group, "orders") == TEN_EACH
    assert read.stats().given_up == []


def test_committed_is_none_before_the_first_commit(cluster: EmbeddedCluster, read: Consumer) -> None:
    assert read.committed(0, timeout=10.0) is None
    read.commit({0: 7})
    assert read.committed(TopicPartition("orders", 0), timeout=10.0) == 7
    with cluster.hold("FETCH_OFFSET"), duration(0.1, 0.5), pytest.raises(TimedOutError):
        read.committed(0, timeout=0.1)
