"""Cooperative and multi-topic groups, with `Consumer` and `AsyncConsumer`."""

import asyncio
import pickle
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, suppress
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import AsyncConsumer, Batch, Consumer, InvalidStateError, RebalancingError, TopicPartition
from cursus_consumer.testing import EmbeddedCluster, TransactionalWriter
from support import TIMEOUT, partitions, poll_records, until


@pytest.fixture
def cluster(make_cluster: MakeCluster) -> EmbeddedCluster:
    cluster = make_cluster(cooperative_groups=True, session_timeout_ms=60_000)
    cluster.create_topic("orders", 2)
    cluster.fill("orders", 10, 10)
    return cluster


@pytest.fixture(params=[Consumer, BlockingAdapter])
def member(request: pytest.FixtureRequest, cluster: EmbeddedCluster) -> Iterator[MakeConsumer]:
    with ExitStack() as stack:

        def make(topic: str | None = "orders", group_protocol: str = "cooperative") -> Any:
            consumer = request.param(
                brokers=cluster.brokers,
                topic=topic,
                group_id="g",
                group_protocol=group_protocol,
                commit_mode="manual",
                heartbeat_interval_ms=50,
            )
            return stack.enter_context(closing(consumer))

        yield make


def poll_until(consumer: Consumer, condition: Callable[[], object]) -> None:
    def step() -> object:
        with suppress(RebalancingError):
            consumer.poll(0.05)
        return condition()

    until(step, "the rebalance has happened")


def test_new_owner_starts_at_the_commit_from_on_revoked(member: MakeConsumer) -> None:
    first, second = member(), member()
    revoked: list[TopicPartition] = []
    lost: list[TopicPartition] = []
    first.on_lost(lambda _, partitions: lost.extend(partitions))

    @first.on_revoked
    def commit(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        if not revoked:
            consumer.commit(dict.fromkeys(partitions, 3), TIMEOUT)
            revoked.extend(partitions)

    poll_records(first, 10)
    second.start(TIMEOUT)
    poll_until(first, second.assignment)
    assert (len(revoked), second.assignment(), lost) == (1, revoked, [])
    assert [record.offset for record in poll_records(second, 2)] == [3, 4]


@pytest.mark.parametrize("expected", ["lost", "revoked"])
def test_loss_goes_to_on_lost_or_else_on_revoked(cluster: EmbeddedCluster, member: MakeConsumer, expected: str) -> None:
    consumer = member()
    events: list[tuple[str, list[TopicPartition]]] = []
    consumer.on_revoked(lambda _, partitions: events.append(("revoked", partitions)))
    if expected == "lost":
        consumer.on_lost(lambda _, partitions: events.append(("lost", partitions)))
    poll_records(consumer, 10)
    cluster.expire_member("g", consumer.group_metadata().member)
    poll_until(consumer, lambda: events)
    assert events == [(expected, partitions(0, 1))]


def test_transaction_commits_with_ownership_tokens(cluster: EmbeddedCluster, member: MakeConsumer) -> None:
    consumer = member()
    batch = pickle.loads(pickle.dumps(consumer.poll(TIMEOUT)[:1]))
    metadata = batch.group_metadata()
    assert metadata.ownership and metadata == consumer.group_metadata()
    assert metadata.ownership not in repr([metadata, metadata.to_dict()])
    assert pickle.loads(pickle.dumps(metadata)).ownership == metadata.ownership
    with TransactionalWriter(cluster.brokers, "writer").transaction() as transaction:
        transaction.send_offsets(metadata, batch.next_offsets())
    assert cluster.committed("g", "orders")[batch[0].partition] == 1


def test_classic_group_metadata_has_no_ownership_tokens(member: MakeConsumer) -> None:
    metadata = member(group_protocol="classic").poll(TIMEOUT).group_metadata()
    assert list(metadata.to_dict()) == ["group", "topic", "member", "generation"]
    assert metadata.ownership is None


def mixed_batch(cluster: EmbeddedCluster, consumer: Consumer) -> Batch:
    """Return a pickled copy of a batch that has all the records of two topics."""
    cluster.create_topic("refunds", 1)
    cluster.fill("refunds", 2, 10)
    consumer.subscribe(["orders", "refunds"])
    consumer.start(TIMEOUT)
    until(lambda: sum(each.buffered_bytes > 0 for each in consumer.stats().partitions.values()) == 3, "all is fetched")
    batch: Batch = pickle.loads(pickle.dumps(consumer.poll(TIMEOUT)))
    return batch


def test_one_transaction_commits_a_batch_of_several_topics(cluster: EmbeddedCluster) -> None:
    with Consumer(brokers=cluster.brokers, group_id="g", group_protocol="multi_topic") as consumer:
        batch = mixed_batch(cluster, consumer)
        metadata = batch.group_metadata()
        assert metadata is not None and metadata.topic == ""
        with TransactionalWriter(cluster.brokers, "writer").transaction() as transaction:
            transaction.send_offsets(metadata, batch.next_offsets())
    assert [cluster.committed("g", topic) for topic in ("orders", "refunds")] == [{0: 5, 1: 5}, {0: 2}]


def test_a_batch_of_several_groups_must_be_split_for_a_transaction(cluster: EmbeddedCluster) -> None:
    with Consumer(brokers=cluster.brokers, group_id="g", group_template="{group}.{topic}") as consumer:
        batch = mixed_batch(cluster, consumer)
    with pytest.raises(InvalidStateError, match="each topic has its own group: split the batch"):
        batch.group_metadata()
    for partition, part in batch.by_partition().items():
        metadata = part.group_metadata()
        assert metadata is not None and metadata.group == f"g.{partition.topic}"


def test_multi_topic_group_commits_every_topic(cluster: EmbeddedCluster, member: MakeConsumer) -> None:
    cluster.create_topic("refunds", 1)
    cluster.fill("refunds", 2, 10)
    consumer = member(topic=None, group_protocol="multi_topic")
    consumer.subscribe(["orders", "refunds"])
    consumer.commit(poll_records(consumer, 12), TIMEOUT)
    assert [cluster.committed("g", topic) for topic in ("orders", "refunds")] == [{0: 5, 1: 5}, {0: 2}]
    group = consumer.describe_group(TIMEOUT)
    assert (group.topic, group.members[0].partitions) == ("orders,refunds", consumer.assignment())
    assert [each.committed for each in group.partitions.values()] == [5, 5, 2]


@pytest.mark.parametrize("method", ["commit", "commit_async"])
@pytest.mark.parametrize("ending", ["close", "stop"])
def test_on_revoked_can_commit_during_shutdown(
    cluster: EmbeddedCluster, member: MakeConsumer, method: str, ending: str
) -> None:
    consumer = member()
    revoked: list[TopicPartition] = []

    @consumer.on_revoked
    def commit(consumer: Consumer, partitions: list[TopicPartition]) -> None:
        getattr(consumer, method)(dict.fromkeys(partitions, 3))
        revoked.extend(partitions)

    for count, _ in enumerate(consumer, 1):
        if count == 10:
            getattr(consumer, ending)()
    assert (cluster.committed("g", "orders"), revoked, consumer.state) == ({0: 3, 1: 3}, partitions(0, 1), "closed")


def test_close_completes_if_on_revoked_raises(member: MakeConsumer) -> None:
    consumer = member()
    consumer.on_revoked(lambda *_: 1 / 0)
    poll_records(consumer, 10)
    with pytest.raises(ZeroDivisionError):
        consumer.close()
    assert consumer.state == "closed"


def test_on_revoked_can_commit_after_close_is_cancelled(cluster: EmbeddedCluster) -> None:
    async def main() -> None:
        consumer = AsyncConsumer(
            brokers=cluster.brokers, topic="orders", group_id="g", group_protocol="cooperative", commit_mode="manual"
        )
        batch = await consumer.poll(max_records=1)

        @consumer.on_revoked
        async def commit(*_: object) -> None:
            close.cancel()
            await asyncio.wait([close])
            await consumer.commit(batch)

        close = asyncio.create_task(consumer.close())
        await asyncio.to_thread(until, lambda: consumer.state == "closed", "the consumer is closed")

    asyncio.run(main())
    assert sum(cluster.committed("g", "orders").values()) == 1
