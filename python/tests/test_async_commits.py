"""Asynchronous commits and per-record acknowledgements."""

import asyncio
import gc
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    AsyncConsumer,
    AuthorizationError,
    ClosedError,
    Consumer,
    InvalidArgumentError,
    OffsetRegressionError,
    PendingCommit,
    TimedOutError,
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


def test_a_pending_commit_is_done_once_the_coordinator_has_it(
    cluster: EmbeddedCluster, read: Consumer, group: str
) -> None:
    with cluster.hold("BATCH_COMMIT") as hold:
        pending = read.commit_async(TEN_EACH)
        cluster.wait_for(hold.is_reached)
        assert pending.done() is False
        assert repr(pending) == "<PendingCommit, in progress>"
        with duration(0.1, 0.3), pytest.raises(TimedOutError, match=r"the commit is still in progress"):
            pending.result(timeout=0.1)
        with duration(0.0, 0.1), pytest.raises(TimedOutError):
            pending.result(0)
        waiting = [Background(pending.result) for _ in range(3)]
    for thread in waiting:
        thread.result()
    assert pending.done() is True
    pending.result(timeout=0)
    assert repr(pending) == "<PendingCommit, done>"
    assert cluster.committed(group, "orders") == TEN_EACH


def test_commit_async_accepts_the_arguments_of_commit(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.produce("orders", [str(i) for i in range(9)], partition=2)
    batch = consumer.poll(timeout=10.0)
    consumer.commit_async(batch[0]).result(10.0)
    assert cluster.committed(group, "orders") == {2: 1}
    consumer.commit_async({2: 2}, timeout=10.0).result()
    assert cluster.committed(group, "orders") == {2: 2}
    consumer.commit_async(batch[:5]).result()
    assert cluster.committed(group, "orders") == {2: 5}
    consumer.commit_async({}).result(10.0)
    consumer.commit_async(batch[:0]).result(10.0)
    for wrong in (None, 7, [1]):
        with pytest.raises(TypeError, match="expected a Batch, a Record, a list of records or a mapping"):
            consumer.commit_async(wrong)  # type: ignore[arg-type]


def test_discarded_pending_commit_still_completes(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    with cluster.hold("BATCH_COMMIT") as hold:
        pending = read.commit_async({0: 5})
        cluster.wait_for(hold.is_reached)
        del pending
        read.commit_async(TEN_EACH)
        gc.collect()
    cluster.wait_for(lambda: cluster.committed(group, "orders") == TEN_EACH)


def test_local_errors_are_raised_immediately(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, read: Consumer
) -> None:
    with pytest.raises(InvalidArgumentError, match="read only up to 10"):
        read.commit_async({0: 11})
    records = [*poll_records(make_consumer(group_id="another", enable_auto_commit=False), 1)]
    with pytest.raises(InvalidArgumentError, match="read by another consumer"):
        read.commit_async(records[0])


def test_result_raises_the_error_on_every_call(cluster: EmbeddedCluster, read: Consumer) -> None:
    cluster.fail_next("BATCH_COMMIT", 1, "NOT_AUTHORIZED_FOR_OPERATION command=BATCH_COMMIT permission=commit")
    pending = read.commit_async(TEN_EACH)
    for _ in range(2):
        with pytest.raises(AuthorizationError, match="rejected the commit") as caught:
            pending.result(timeout=10.0)
        assert caught.value.broker is not None and caught.value.broker.class_ == "authorization"
    assert pending.done()
    assert repr(pending) == "<PendingCommit, failed with ERR_AUTHORIZATION>"
    read.commit({0: 5})
    with pytest.raises(OffsetRegressionError):
        read.commit_async({0: 4}).result(timeout=10.0)


def test_commit_that_times_out_before_sending_is_cancelled(cluster: EmbeddedCluster, read: Consumer) -> None:
    for broker in range(3):
        cluster.stop_broker(broker)
    until(lambda: read.stats().coordinator_unreachable_seconds is not None, "the coordinator is unreachable")
    with pytest.raises(TimedOutError, match="withdrawn"):
        read.commit_async({0: 5}, timeout=0.1).result()


def test_close_waits_for_a_pending_commit(cluster: EmbeddedCluster, read: Consumer, group: str) -> None:
    with cluster.hold("BATCH_COMMIT") as hold:
        pending = read.commit_async(TEN_EACH)
        cluster.wait_for(hold.is_reached)
        close = Background(read.close)
        until(lambda: read.state != "running", "the consumer is closing")
        assert not pending.done()
    close.result()
    pending.result(timeout=10.0)
    assert cluster.committed(group, "orders") == TEN_EACH
    with pytest.raises(ClosedError):
        read.commit_async(TEN_EACH)


def test_pending_commit_cannot_be_constructed() -> None:
    make: Any = PendingCommit
    with pytest.raises(TypeError):
        make()


def test_acks_commit_up_to_the_first_gap(cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str) -> None:
    cluster.produce("orders", [str(i) for i in range(10)], partition=1)
    consumer = make_consumer(commit_mode="ack", auto_commit_interval_ms=10)
    records = poll_records(consumer, 10)
    for i in (1, 0, 3, 2, 9):
        consumer.ack(records[i].detach())
    consumer.ack(records[0])
    cluster.wait_for(lambda: cluster.committed(group, "orders") == {1: 4})
    consumer.ack(records[4])
    consumer.close()
    assert cluster.committed(group, "orders") == {1: 5}, "and close commits the rest"
    consumer.ack(records[5])
    assert cluster.committed(group, "orders") == {1: 5}, "a later ack is ignored"


def test_only_unretrieved_failures_are_logged(read: Consumer, caplog: pytest.LogCaptureFixture) -> None:
    read.commit({0: 9})
    with pytest.raises(OffsetRegressionError):
        read.commit({0: 1})
    with pytest.raises(OffsetRegressionError):
        read.commit_async({0: 2}).result()
    read.commit_async({0: 3})
    until(lambda: "lower offset 3" in caplog.text, "the failure is logged")
    assert caplog.text.count("lower offset") == 1 and "never retrieved" in caplog.text


def test_failure_of_a_cancelled_commit_is_logged(
    cluster: EmbeddedCluster, group: str, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.produce("orders", ["a"])

    async def main() -> None:
        consumer = AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, commit_mode="manual")
        batch = await consumer.poll()
        with cluster.hold("BATCH_COMMIT") as hold:
            commit = asyncio.create_task(consumer.commit(batch))
            await asyncio.to_thread(cluster.wait_for, hold.is_reached)
            commit.cancel()
            await consumer.close(0)

    asyncio.run(main())
    until(lambda: "never retrieved: the commit of orders" in caplog.text, "the failure is logged")
