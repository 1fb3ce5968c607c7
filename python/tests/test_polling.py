"""Poll and iteration: records arrive once and in order, and only finished ones are committed."""

import threading
import time
from collections.abc import Callable, Iterator

import pytest
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import (
    Batch,
    Consumer,
    ConsumerSettings,
    InvalidArgumentError,
    InvalidStateError,
    OffsetGapError,
    Record,
    State,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster, TransactionalWriter
from support import TIMEOUT, Background, fetched, poll_records, positions, until


def test_the_first_example(make_cluster: MakeCluster) -> None:
    cluster = make_cluster()
    cluster.create_topic("orders", 2)
    cluster.produce("orders", [("k", "v")], partition=0)
    with Consumer(brokers=cluster.brokers, topic="orders", group_id="billing") as consumer:
        batch = consumer.poll(timeout=10.0)
        for record in batch:
            seen = (record.topic, record.partition, record.offset, record.key, record.value)
            assert seen == ("orders", 0, 0, b"k", b"v")
        consumer.commit(batch)
        assert consumer.state is State.RUNNING
        assert consumer.committed(TopicPartition("orders", 0), timeout=10.0) == 1
        assert consumer.committed(1, timeout=10.0) is None
    assert consumer.state is State.CLOSED  # type: ignore[comparison-overlap]


def test_settings_can_be_passed_as_a_typed_dict(cluster: EmbeddedCluster) -> None:
    settings: ConsumerSettings = {"brokers": cluster.brokers, "topic": "orders", "group_id": "typed"}
    with Consumer(**settings) as consumer:
        consumer.start(timeout=10.0)
        assert consumer.subscription() == ["orders"]
        group = cluster.group("typed")
        assert group is not None and list(group.members) == [consumer.stats().member]


def test_poll_returns_at_most_max_poll_records(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 100, 10)
    consumer = make_consumer(max_poll_records=7)
    records: list[Record] = []
    while len(records) < 100:
        batch = consumer.poll(timeout=10.0)
        assert 1 <= len(batch) <= 7
        records += batch
        consumer.ack(batch)
    assert len(set(positions(records))) == 100


def test_position_is_what_poll_returns_next(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    assert consumer.position(0) is None, "nothing is assigned yet"
    cluster.produce("orders", ["a", "b"], partition=0)
    consumer.start(timeout=10.0)
    assert consumer.position(TopicPartition("orders", 0)) == 0
    poll_records(consumer, 2)
    assert consumer.position(0) == consumer.position(TopicPartition("orders", 0)) == 2
    assert consumer.position(9) is None
    assert consumer.stats().partitions[TopicPartition("orders", 0)].position == 2


def test_iteration_commits_all_but_the_current_record(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.create_topic("single", 1)
    cluster.produce("single", [str(i) for i in range(100)])
    with make_consumer(topic="single") as consumer:
        for record in consumer:
            if record.offset == 41:
                break
            consumer.ack(record)
    assert cluster.committed(group, "single") == {0: 41}, "record 41 was being processed, 0 to 40 were done"
    with make_consumer(topic="single", commit_mode="manual") as consumer:
        records = iter(consumer)
        assert [next(records).offset for _ in range(59)] == list(range(41, 100))


def test_iterating_by_batches(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    cluster.create_topic("single", 1)
    cluster.produce("single", [str(i) for i in range(100)])
    with make_consumer(topic="single", max_poll_records=10) as consumer:
        fetched(cluster, consumer, "single")
        batches = consumer.batches()
        assert iter(batches) is batches
        seen = []
        for batch in batches:
            seen += [record.offset for record in batch]
            if len(seen) == 50:
                break
            consumer.ack(batch)
    assert seen == list(range(50))
    assert cluster.committed(group, "single") == {0: 40}, "the fifth batch was being processed"


def test_the_rest_of_an_abandoned_iteration_is_polled_first(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    cluster.create_topic("single", 1)
    cluster.produce("single", [str(i) for i in range(20)])
    consumer = make_consumer(topic="single")
    fetched(cluster, consumer, "single")
    for record in consumer:
        if record.offset == 4:
            break
        consumer.ack(record)
    assert [record.offset for record in consumer.poll(TIMEOUT)] == list(range(4, 20)), "4 wasn't finished"


@pytest.mark.parametrize("left", ["error", "break"])
@pytest.mark.parametrize("then", ["records", "batches", "poll"])
@pytest.mark.parametrize("first", ["records", "batches"])
def test_leaving_a_loop_redelivers_its_current_record(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, first: str, then: str, left: str
) -> None:
    cluster.create_topic("one", 1)
    cluster.produce("one", [str(i) for i in range(20)])
    consumer = make_consumer(topic="one", max_poll_records=5)
    fetched(cluster, consumer, "one")

    def leave() -> int:
        for taken in consumer if first == "records" else consumer.batches():
            offset = taken[0].offset if isinstance(taken, Batch) else taken.offset
            if left == "break":
                return offset
            raise OSError(offset)
        raise AssertionError("the consumer was closed")

    for _ in range(2):
        if left == "break":
            assert leave() == 0
        else:
            with pytest.raises(OSError, match=r"^0$"):
                leave()
    if then == "poll":
        again = consumer.poll(timeout=TIMEOUT)[0]
    else:
        again = next(iter(consumer)) if then == "records" else next(consumer.batches())[0]
    assert again.offset == 0, "the unfinished record is redelivered"
    consumer.close()
    assert cluster.committed(group, "one").get(0, 0) == 0, "the unfinished record is not committed"


@pytest.mark.parametrize("loop", ["records", "batches"])
def test_in_auto_mode_leaving_a_loop_rewinds_the_position_to_its_current_record(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, loop: str
) -> None:
    cluster.create_topic("one", 1)
    cluster.produce("one", [str(i) for i in range(10)])
    consumer = make_consumer(topic="one", max_poll_records=4, commit_mode="auto")
    fetched(cluster, consumer, "one")
    with pytest.raises(OSError, match="at 4"):
        for taken in consumer if loop == "records" else consumer.batches():
            offset = taken[0].offset if isinstance(taken, Batch) else taken.offset
            if offset == 4:
                raise OSError("at 4")
    assert consumer.position(0) == 4
    assert consumer.lag(timeout=TIMEOUT) == {TopicPartition("one", 0): 6}
    consumer.commit(timeout=TIMEOUT)
    assert cluster.committed(group, "one") == {0: 4}, "the failed record is not committed"
    consumer.seek(0, 4)
    assert next(iter(consumer)).offset == 4


@pytest.mark.parametrize("mode", [None, "auto"])
def test_a_second_loop_takes_over_from_the_first(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, mode: str | None
) -> None:
    cluster.create_topic("one", 1)
    cluster.produce("one", [str(i) for i in range(10)])
    consumer = make_consumer(topic="one", commit_mode=mode)
    mine = iter(consumer)
    assert next(mine).offset == 0
    others = Background(lambda: next(iter(consumer)).offset)
    assert others.result() == 0, "the first loop's current record"
    with pytest.raises(InvalidStateError, match="has taken over"):
        next(mine)


def test_position_and_commit_follow_the_last_iterated_record(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    cluster.create_topic("single", 1)
    cluster.produce("single", [str(i) for i in range(20)])
    consumer = make_consumer(topic="single")
    records = iter(consumer)
    for offset in range(5):
        record = next(records)
        assert record.offset == offset
        consumer.ack(record)
        assert consumer.position(0) == consumer.stats().records == offset + 1
    consumer.commit()
    assert cluster.committed(group, "single") == {0: 5}


@pytest.mark.parametrize("mode", [None, "auto"])
def test_polls_may_not_overlap(cluster: EmbeddedCluster, make_consumer: MakeConsumer, mode: str | None) -> None:
    consumer = make_consumer(commit_mode=mode)
    consumer.start(timeout=10.0)
    first = Background(lambda: consumer.poll(timeout=None))

    def refused() -> bool:
        try:
            consumer.poll(timeout=0)
        except InvalidStateError as error:
            assert "set commit_mode to ack" in str(error)
            return True
        return False

    until(refused, "the second poll is rejected")
    cluster.produce("orders", ["x"])
    assert len(first.result()) == 1
    consumer.commit(first.result())
    consumer.poll(timeout=0)


def test_several_threads_share_the_records(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 4000, 20)
    consumer = make_consumer(enable_auto_commit=False, max_poll_records=50)

    everything: list[tuple[int, int]] = []

    def work() -> None:
        while len(everything) < 4000:
            everything.extend(positions(consumer.poll(timeout=0.1)))
            consumer.stats()

    for worker in [Background(work) for _ in range(4)]:
        worker.result()
    assert sorted(everything) == [(partition, offset) for partition in range(4) for offset in range(1000)]


def test_threads_sharing_an_iterator_see_each_record_once(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 20_000, 20)
    expected = [(partition, offset) for partition in range(4) for offset in range(5000)]
    barrier = threading.Barrier(4, timeout=TIMEOUT)

    def share(iterator: Iterator[Record]) -> list[Record]:
        def work() -> list[Record]:
            barrier.wait()
            return [next(iterator) for _ in range(5000)]

        return [record for worker in [Background(work) for _ in range(4)] for record in worker.result()]

    records = share(iter(consumer))
    assert positions(records) == expected
    assert positions(share(iter(Batch(records)))) == expected


def test_prefetch_memory_is_bounded(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 400, 10_000)
    consumer = make_consumer(max_buffered_bytes=200_000, fetch_batch_size=5, max_poll_records=5)
    records = []
    for batch in consumer.batches():
        assert consumer.stats().buffered_bytes <= 260_000, "the limit and one frame"
        records += positions(batch)
        consumer.ack(batch)
        if len(records) == 400:
            break
    assert len(set(records)) == 400


def test_idle_consumer_uses_little_cpu(consumer: Consumer) -> None:
    consumer.start(timeout=10.0)
    before = time.process_time()
    assert len(consumer.poll(timeout=1.0)) == 0
    # This includes the cluster's CPU time.
    assert time.process_time() - before < 0.25


@pytest.mark.parametrize("size", [0, 1, 1_000_000, 8_000_000])
def test_records_of_any_size(cluster: EmbeddedCluster, consumer: Consumer, size: int) -> None:
    value = bytes(range(256)) * (size // 256 + 1)
    cluster.produce("orders", [(b"\x00\xff key", value[:size])] * 3, partition=1)
    for record in poll_records(consumer, 3):
        assert record.key == b"\x00\xff key" and record.value == value[:size]


@pytest.mark.parametrize("mode", ["polling", "streaming"])
def test_both_modes_deliver_the_same(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str, mode: str
) -> None:
    cluster.fill("orders", 400, 10)
    consumer = make_consumer(mode=mode, enable_auto_commit=False)
    records = poll_records(consumer, 400)
    assert positions(records) == [(partition, offset) for partition in range(4) for offset in range(100)]
    consumer.commit(records)
    assert cluster.committed(group, "orders") == cluster.end_offsets("orders")
    asked = {request.command for request in cluster.requests()}
    assert ("STREAM" in asked) == (mode == "streaming")


@pytest.mark.parametrize(
    "read",
    [lambda consumer: consumer.poll(timeout=10.0), lambda consumer: next(iter(consumer))],
    ids=["poll", "iteration"],
)
def test_reset_policy_error_raises_on_a_gap(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, read: Callable[[Consumer], object]
) -> None:
    cluster.produce("orders", ["x"], partition=0)
    consumer = make_consumer(auto_offset_reset="error")
    for _ in range(2):
        with pytest.raises(OffsetGapError, match="orders-0"):
            read(consumer)
    assert isinstance(consumer.fatal_error, OffsetGapError) and consumer.fatal_error.fatal
    until(lambda: consumer.state is State.CLOSED, "it closes")


def test_control_records_appear_only_with_read_uncommitted(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    with TransactionalWriter(cluster.brokers, "billing").transaction() as transaction:
        transaction.publish("orders", "x", partition=0)
    raw = make_consumer(group_id="raw", read_isolation="read_uncommitted", commit_mode="manual")
    assert [(record.offset, record.is_control) for record in poll_records(raw, 2)] == [(0, False), (1, True)]
    committed = make_consumer()
    [record] = poll_records(committed, 1)
    assert (record.value, record.is_control, record.detach().is_control) == (b"x", False, False)
    zero = TopicPartition("orders", 0)
    assert committed.end_offsets(zero, timeout=10.0) == {zero: 2}
    assert (committed.position(zero), committed.lag(timeout=10.0)[zero]) == (2, 0), "there is nothing left to read"


def test_max_records_is_capped_by_max_poll_records(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("single", partitions=1)
    cluster.fill("single", 20, 10)
    with make_consumer(topic="single", max_poll_records=5, commit_mode="manual") as consumer:
        fetched(cluster, consumer, "single")
        assert len(consumer.poll(TIMEOUT, max_records=2)) == 2
        assert len(consumer.poll(TIMEOUT, max_records=10**30)) == 5
        assert [record.offset for record in consumer.poll(TIMEOUT, max_records=None)] == [7, 8, 9, 10, 11]
        for wrong in (0, -1, -(10**30)):
            with pytest.raises(
                InvalidArgumentError, match=rf"max_records={wrong} is not accepted: it must be 1 or more"
            ):
                consumer.poll(0, max_records=wrong)
        for other in (True, 1.5, "3"):
            with pytest.raises(TypeError, match="max_records"):
                consumer.poll(0, max_records=other)  # type: ignore[arg-type]
