"""Record and batch loops: calls from the loop body take effect at the next record, batching, and `stop`."""

import pickle
from itertools import islice

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeConsumer
from cursus_consumer import Batch, ClosedError, Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background, until

pytestmark = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])


@pytest.fixture(autouse=True)
def records(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", [(f"key{i}", str(i)) for i in range(100)], partition=0)


def test_calls_between_records_see_the_exact_position(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    records = iter(consumer)

    def fifth() -> int:
        return next(islice(records, 4, None)).offset

    assert (fifth(), consumer.position(0)) == (4, 5)
    assert (fifth(), consumer.commit({0: 10}), consumer.committed(0)) == (9, None, 10)
    assert (fifth(), consumer.seek(0, 50), fifth()) == (14, None, 54)
    assert (consumer.nack(next(records)), fifth()) == (None, 59)
    consumer.pause(0)
    cluster.produce("orders", ["other"], partition=1)
    assert next(records).value == b"other"
    consumer.resume(0)
    assert fifth() == 64


def test_records_outlive_their_loop(make_consumer: MakeConsumer) -> None:
    consumer = make_consumer(commit_mode="manual", value_deserializer=int)
    records = list(islice(consumer, 10))
    assert [(record.key, record.value) for record in records] == [(b"key%d" % i, i) for i in range(10)]
    assert records == pickle.loads(pickle.dumps(records)) == list(Batch(records)) == [it.detach() for it in records]
    assert (consumer.commit(records[:5]), consumer.committed(0)) == (None, 5)
    assert (consumer.commit(records), consumer.committed(0)) == (None, 10)


def test_batches_are_cut_by_size_or_time(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    batches = consumer.batches(max_records=60, max_wait=None)
    assert len(next(batches)) == 60
    second = Background(lambda: next(batches))
    cluster.produce("orders", ["x"] * 25, partition=0)
    assert len(second.result()) == 60
    assert len(next(consumer.batches(max_records=60, max_wait=0.05))) == 5


def test_stop_commits_the_current_record(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    consumer = make_consumer()
    for record in consumer:
        if record.offset == 7:
            consumer.stop()
        consumer.ack(record)
    assert (record.offset, consumer.state, cluster.committed(group, "orders")) == (7, "closed", {0: 8})
    consumer.stop()
    assert list(consumer) == list(consumer.batches()) == []
    consumer.run(pytest.fail)
    with pytest.raises(ClosedError):
        consumer.poll(TIMEOUT)


def test_stop_ends_an_idle_loop(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    consumer = make_consumer()
    loop = Background(lambda: len([consumer.ack(record) for record in consumer]))
    until(lambda: consumer.position(0) == 100, "all records are delivered")
    consumer.stop(None)
    assert (loop.result(), cluster.committed(group, "orders")) == (100, {0: 100})


def test_stop_passes_on_a_filling_batch(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    consumer = make_consumer(auto_commit_interval_ms=100)

    def consume() -> list[int]:
        sizes = []
        for batch in consumer.batches(max_records=60, max_wait=3600):
            sizes.append(len(batch))
            consumer.ack(batch)
        return sizes

    loop = Background(consume)
    until(lambda: cluster.committed(group, "orders") == {0: 60}, "the full batch is committed")
    until(lambda: sum(it.fetched for it in consumer.stats().partitions.values()) == 100, "the rest is fetched")
    consumer.stop()
    assert (loop.result(), cluster.committed(group, "orders")) == ([60, 40], {0: 100})
