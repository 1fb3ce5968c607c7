"""Rebalances as the application sees them."""

from collections.abc import Callable, Iterator
from itertools import islice

import pytest
from conftest import MakeConsumer
from cursus_consumer import Consumer, MaxPollIntervalError, RebalancingError, State, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import SHORT_TIMEOUT_MS, TIMEOUT, Background, poll_records, positions, rebalanced, until

ALL = [TopicPartition("orders", partition) for partition in range(4)]


def test_poll_raises_once_per_rebalance(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(enable_auto_commit=False)
    cluster.produce("orders", ["a"], partition=0)
    poll_records(consumer, 1)
    other = make_consumer(enable_auto_commit=False)
    other.start(timeout=10.0)
    until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
    other.close()
    until(lambda: len(consumer.assignment()) == 4, "all partitions are reassigned")
    rebalanced(consumer)
    before = consumer.stats()
    cluster.produce("orders", ["b"], partition=0)
    seen = [record.value for record in poll_records(consumer, 2)]
    assert seen == [b"a", b"b"], "nothing was committed, so it is read again"
    assert consumer.state is State.RUNNING
    assert consumer.stats().local_generation >= before.local_generation


def test_records_from_before_a_rebalance_cannot_be_committed(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    consumer = make_consumer(enable_auto_commit=False)
    cluster.fill("orders", 40, 10)
    batch = consumer.poll(timeout=10.0)
    assert len(batch.owned()) == len(batch)
    other = make_consumer(enable_auto_commit=False)
    other.start(timeout=10.0)
    rebalanced(consumer)
    consumer.start(timeout=10.0)
    generation = cluster.group(group)
    assert generation is not None
    cluster.clear_requests()
    for _ in range(2):
        for work in (batch, batch[0], batch[0].detach(), batch[:1]):
            with pytest.raises(RebalancingError, match="nothing was committed") as caught:
                consumer.commit(work)
            assert set(caught.value.stale) <= set(ALL) and caught.value.stale
            assert caught.value.owned == []
    assert len(consumer.owned(batch)) == len(batch.owned()) == 0
    commits = [request for request in cluster.requests() if "COMMIT" in request.command]
    assert commits == [], "a stale commit isn't sent"
    after = cluster.group(group)
    assert after is not None and after.generation == generation.generation, "a stale commit causes no rebalance"


def test_record_iteration_continues_across_a_rebalance(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer()
    cluster.fill("orders", 40, 10)
    records = iter(consumer)
    seen = set()
    for record in islice(records, 40):
        seen.add((record.partition, record.offset))
        consumer.ack(record)
    other = make_consumer()
    other.start(timeout=10.0)
    until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
    other.close()
    cluster.fill("orders", 40, 10)
    while len(seen) < 80:
        record = next(records)
        seen.add((record.partition, record.offset))
        consumer.ack(record)


def test_batch_iteration_continues_across_a_rebalance(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    consumer = make_consumer()
    cluster.fill("orders", 40, 10)
    seen: set[tuple[int, int]] = set()
    other = None
    for batch in consumer.batches():
        seen.update(positions(batch))
        if other is None and len(seen) == 40:
            other = make_consumer()
            other.start(timeout=10.0)
            until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
            other.close()
            cluster.fill("orders", 40, 10)
        consumer.ack(batch)
        if len(seen) == 80:
            break


def test_a_spare_member_idles_and_takes_over(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("single", 1)
    # Partitions go to members in the order of their ids.
    first = make_consumer(topic="single", consumer_id="a")
    first.start(timeout=10.0)
    spare = make_consumer(topic="single", consumer_id="b")
    spare.start(timeout=10.0)
    assert spare.state is State.RUNNING and spare.assignment() == []
    assert len(spare.poll(timeout=0.05)) == 0
    cluster.produce("single", ["x"])
    assert len(poll_records(first, 1)) == 1
    first.close()
    assert [record.value for record in poll_records(spare, 1)] == [b"x"]


def test_commits_during_rebalances_never_end_the_membership(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.fill("orders", 2000, 10)
    consumer = make_consumer(enable_auto_commit=False, max_poll_records=20)

    def read() -> set[tuple[int, int]]:
        seen: set[tuple[int, int]] = set()
        while len(seen) < 2000:
            try:
                batch = consumer.poll(timeout=10.0)
                consumer.commit(batch)
                seen.update(positions(batch))
            except RebalancingError:
                pass
        return seen

    reading = Background(read)
    for _ in range(3):
        with make_consumer(enable_auto_commit=False) as other:
            other.start(timeout=10.0)
    assert len(reading.result()) == 2000
    assert consumer.state in (State.RUNNING, State.REBALANCING)


@pytest.mark.parametrize("iterate", [iter, Consumer.batches], ids=["records", "batches"])
def test_iteration_raises_the_poll_interval_error_once_and_continues(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, iterate: Callable[[Consumer], Iterator[object]]
) -> None:
    cluster.produce("orders", ["x"], partition=0)
    consumer = make_consumer(max_poll_interval_ms=SHORT_TIMEOUT_MS)
    iteration = iterate(consumer)
    next(iteration)
    cluster.wait_for(lambda: (found := cluster.group(group)) is not None and not found.members)
    with pytest.raises(MaxPollIntervalError) as caught:
        next(iteration)
    assert caught.value.stale == ALL
    assert next(iteration)


@pytest.mark.parametrize("iterate", [iter, Consumer.batches], ids=["records", "batches"])
def test_an_iteration_may_wait_for_longer_than_the_poll_interval(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, iterate: Callable[[Consumer], Iterator[object]]
) -> None:
    consumer = make_consumer(max_poll_interval_ms=SHORT_TIMEOUT_MS)
    consumer.start(timeout=10.0)
    waiting = Background(lambda: next(iterate(consumer)))
    # Sixty heartbeats of 50 ms outlast the poll interval.
    cluster.wait_for(lambda: sum(request.command == "HEARTBEAT" for request in cluster.requests()) >= 60, TIMEOUT)
    cluster.produce("orders", ["x"], partition=0)
    waiting.result()
    assert consumer.stats().rebalances == 0
