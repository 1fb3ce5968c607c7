"""A cooperative handover while a thread pool still works on the records."""

from concurrent.futures import Future, ThreadPoolExecutor
from threading import Event

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Consumer, Record
from support import TIMEOUT, Background, until


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_a_handover_waits_for_the_acks_of_a_thread_pool(make_cluster: MakeCluster, make_consumer: MakeConsumer) -> None:
    cluster = make_cluster(cooperative_groups=True, session_timeout_ms=60_000)
    cluster.create_topic("orders", 2)
    for partition in (0, 1):
        cluster.produce("orders", ["order"] * 50, partition)
    settings = {"brokers": cluster.brokers, "group_protocol": "cooperative", "commit_mode": "ack"}
    first, second = make_consumer(**settings, revocation_timeout_ms=60_000), make_consumer(**settings)
    may_finish = Event()
    work: list[Future[None]] = []

    def process(record: Record) -> None:
        assert may_finish.wait(TIMEOUT)
        first.ack(record)

    with ThreadPoolExecutor(4) as pool:

        def submit_records() -> None:
            for record in first:
                work.append(pool.submit(process, record))

        loop = Background(submit_records)
        try:
            until(lambda: len(work) == 100, "the pool has every record")
            second.start(timeout=TIMEOUT)
            until(lambda: len(first.assignment()) == 1, "the revocation has begun")
            assert not second.poll(timeout=0.3)
            assert not second.assignment()
        finally:
            may_finish.set()
        for done in work:
            done.result(TIMEOUT)

    until(second.assignment, "the partition has moved")
    (moved,) = second.assignment()
    cluster.produce("orders", ["next"], moved.partition)
    assert [record.offset for record in second.poll(timeout=TIMEOUT)] == [50]
    first.stop()
    loop.result()
    assert len(work) == 100
