"""Rebalance callbacks run on the polling thread, in order, and before the new assignment's records."""

import gc
import threading
import weakref
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import (
    ClosedError,
    Consumer,
    InvalidStateError,
    MaxPollIntervalError,
    RebalancingError,
    State,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster
from support import (
    SHORT_TIMEOUT_MS,
    TIMEOUT,
    Background,
    duration,
    fetched,
    partitions,
    poll_records,
    positions,
    rebalanced,
    until,
)

ALL = partitions(0, 1, 2, 3)
Events = list[tuple[str, list[TopicPartition]]]


def record_events(consumer: Consumer) -> Events:
    """Register callbacks that append their events to the returned list."""
    events: Events = []
    consumer.on_assigned(lambda _, partitions: events.append(("assigned", partitions)))
    consumer.on_revoked(lambda _, partitions: events.append(("revoked", partitions)))
    return events


def test_callbacks_get_the_consumer_and_partitions_and_work_as_decorators(consumer: Consumer) -> None:
    calls: list[tuple[Any, ...]] = []

    @consumer.on_assigned
    def assigned(*arguments: Any) -> None:
        calls.append(arguments)

    assert callable(assigned) and assigned.__name__ == "assigned"
    consumer.start(timeout=10.0)
    assert calls == [], "start runs no callbacks"
    consumer.poll(timeout=0)
    assert calls == [(consumer, ALL)]
    consumer.poll(timeout=0)
    assert len(calls) == 1


@pytest.mark.parametrize(
    "step",
    [
        lambda consumer: consumer.poll(timeout=10.0),
        lambda consumer: next(iter(consumer)),
        lambda consumer: next(consumer.batches()),
    ],
    ids=["poll", "records", "batches"],
)
def test_on_assigned_runs_on_the_polling_thread_before_the_first_record(
    cluster: EmbeddedCluster, consumer: Consumer, step: Callable[[Consumer], Any]
) -> None:
    cluster.fill("orders", 40, 10)
    events: list[tuple[int, list[int | None]]] = []
    consumer.on_assigned(
        lambda consumer, given: events.append(
            (threading.get_ident(), [consumer.position(partition) for partition in given])
        )
    )
    fetched(cluster, consumer, "orders")
    step(consumer)
    assert events == [(threading.get_ident(), [0, 0, 0, 0])]


def test_on_revoked_runs_before_the_rebalancing_error_and_on_assigned(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, consumer: Consumer
) -> None:
    events = record_events(consumer)
    consumer.start(timeout=10.0)
    consumer.poll(timeout=0)
    other = make_consumer(enable_auto_commit=False)
    other.start(timeout=10.0)
    rebalanced(consumer)
    assert events[:2] == [("assigned", ALL), ("revoked", ALL)]
    until(lambda: consumer.poll(timeout=0.1) is not None and len(events) == 3, "on_assigned has run")
    assert events[2] == ("assigned", consumer.assignment())
    assert len(events[2][1]) == 2
    other.close()
    rebalanced(consumer)
    assert events[3] == ("revoked", events[2][1])


def test_iteration_runs_all_callbacks_and_continues(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, consumer: Consumer
) -> None:
    events = record_events(consumer)
    cluster.produce("orders", ["x"], partition=0)
    records = iter(consumer)
    next(records)
    with make_consumer() as other:
        other.start(timeout=10.0)
        until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
        shared = consumer.assignment()
    until(lambda: len(consumer.assignment()) == 4, "all partitions are reassigned")
    next(records)
    assert events == [("assigned", ALL), ("revoked", ALL), ("assigned", shared), ("revoked", shared), ("assigned", ALL)]


def test_callback_can_call_the_consumer(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    cluster.fill("orders", 40, 10)
    seen: list[Any] = []

    @consumer.on_assigned
    def assigned(consumer: Consumer, given: list[TopicPartition]) -> None:
        consumer.seek(0, 7)
        consumer.pause(given[1:])
        consumer.commit({0: 5}, timeout=10.0)
        consumer.commit_async({0: 6}).result(timeout=10.0)
        seen.extend(
            [consumer.position(0), consumer.committed(0, timeout=10.0), consumer.paused(), consumer.lag(timeout=10.0)]
        )

    fetched(cluster, consumer, "orders")
    assert positions(poll_records(consumer, 3)) == [(0, 7), (0, 8), (0, 9)]
    assert seen == [7, 6, ALL[1:], dict(zip(ALL, [3, 10, 10, 10], strict=True))]
    assert cluster.committed(group, "orders") == {0: 6}


@pytest.mark.parametrize(
    "call",
    [
        lambda consumer: consumer.poll(timeout=0),
        lambda consumer: next(iter(consumer)),
        lambda consumer: next(consumer.batches()),
    ],
    ids=["poll", "records", "batches"],
)
def test_polling_inside_a_callback_is_rejected(consumer: Consumer, call: Callable[[Consumer], object]) -> None:
    @consumer.on_assigned
    def assigned(consumer: Consumer, _: object) -> None:
        call(consumer)

    consumer.start(timeout=10.0)
    with pytest.raises(InvalidStateError, match="inside a callback"):
        consumer.poll(timeout=0)
    consumer.on_assigned(lambda *_: None)
    assert len(consumer.poll(timeout=0)) == 0, "the consumer is still usable"


def test_close_inside_a_callback_completes(cluster: EmbeddedCluster, consumer: Consumer, group: str) -> None:
    events: list[object] = []

    @consumer.on_assigned
    def assigned(consumer: Consumer, _: object) -> None:
        consumer.close()
        found = cluster.group(group)
        events.append((consumer.state, found is not None and found.members))

    consumer.on_revoked(lambda _, partitions: events.append(partitions))
    consumer.start(timeout=10.0)
    with pytest.raises(ClosedError):
        consumer.poll(timeout=10.0)
    assert events == [(State.CLOSED, {}), ALL], "the poll runs on_revoked after the callback returns"
    consumer.close()
    assert len(events) == 2


def test_close_calls_on_revoked_too_late_to_commit(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["x"], partition=0)
    events: list[object] = []

    @consumer.on_revoked
    def revoked(consumer: Consumer, given: list[TopicPartition]) -> None:
        events.append((consumer.state, given))
        consumer.commit()

    batch = poll_records(consumer, 1)
    with pytest.raises(ClosedError):
        consumer.close()
    assert events == [(State.CLOSED, ALL)]
    consumer.close()
    with pytest.raises(ClosedError):
        consumer.commit(batch[0])
    assert len(events) == 1


def test_leaving_with_calls_on_revoked(consumer: Consumer) -> None:
    events = record_events(consumer)
    with consumer:
        consumer.start(timeout=10.0)
        consumer.poll(timeout=0.0)
    assert events == [("assigned", ALL), ("revoked", ALL)]


def test_undelivered_assignment_is_dropped_on_close(consumer: Consumer) -> None:
    events = record_events(consumer)
    # This callback is from the manual. If it ran during close, its seek would raise out of `with`.
    consumer.on_assigned(lambda consumer, partitions: [consumer.seek(partition, 7) for partition in partitions])
    with consumer:
        consumer.start(timeout=10.0)
    assert events == []


def test_callback_exception_propagates_and_loses_no_events(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, consumer: Consumer
) -> None:
    events: Events = []

    def failing(name: str) -> Callable[[Consumer, list[TopicPartition]], None]:
        def callback(_: Consumer, given: list[TopicPartition]) -> None:
            events.append((name, given))
            raise ZeroDivisionError(name)

        return callback

    consumer.on_assigned(failing("assigned"))
    consumer.on_revoked(failing("revoked"))
    cluster.produce("orders", ["x"], partition=0)
    fetched(cluster, consumer, "orders")
    with pytest.raises(ZeroDivisionError, match="assigned"):
        consumer.poll(timeout=10.0)
    with make_consumer() as other:
        other.start(timeout=10.0)
        until(lambda: len(consumer.assignment()) == 2, "the partitions are shared")
        shared = consumer.assignment()
        with pytest.raises(ZeroDivisionError, match="revoked"):
            consumer.poll(timeout=10.0)
        with pytest.raises(RebalancingError) as caught:
            consumer.poll(timeout=10.0)
        assert caught.value.stale == ALL
        with pytest.raises(ZeroDivisionError, match="assigned"):
            consumer.poll(timeout=10.0)
    assert events == [("assigned", ALL), ("revoked", ALL), ("assigned", shared)]
    with pytest.raises(ZeroDivisionError, match="revoked"):
        consumer.close()
    assert consumer.state is State.CLOSED


def test_running_callback_blocks_polls_on_other_threads(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 40, 10)
    inside, leave = threading.Event(), threading.Event()

    @consumer.on_assigned
    def assigned(consumer: Consumer, _: object) -> None:
        inside.set()
        assert leave.wait(TIMEOUT)
        consumer.seek(0, 10)

    fetched(cluster, consumer, "orders")
    # One poll may get all records, so the other needs a short timeout.
    first_poll = Background(lambda: consumer.poll(timeout=2.0))
    assert inside.wait(TIMEOUT)
    with duration(0.1, 0.3):
        assert len(consumer.poll(timeout=0.1)) == 0
    waiting = Background(lambda: consumer.poll(timeout=2.0))
    leave.set()
    seen = positions([*first_poll.result(), *waiting.result()])
    assert seen and all(partition != 0 for partition, _ in seen)


def test_close_waits_for_a_callback_on_another_thread(consumer: Consumer) -> None:
    inside, leave = threading.Event(), threading.Event()
    events: list[str] = []

    @consumer.on_assigned
    def assigned(*_: object) -> None:
        inside.set()
        assert leave.wait(TIMEOUT)
        events.append("assigned")

    consumer.on_revoked(lambda *_: events.append("revoked"))
    consumer.start(timeout=10.0)
    poll = Background(lambda: consumer.poll(timeout=10.0))
    assert inside.wait(TIMEOUT)
    with duration(0.2, 0.5):
        consumer.close(timeout=0.2)
    assert consumer.state is State.CLOSED and events == [], "close honours its timeout"
    close = Background(lambda: consumer.close(timeout=None))
    leave.set()
    close.result()
    assert events == ["assigned", "revoked"]
    with pytest.raises(ClosedError):
        poll.result()


def test_closing_thread_runs_the_last_callback_while_an_iteration_ends(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer
) -> None:
    for _ in range(10):
        consumer = make_consumer()
        lock, begun = threading.Lock(), threading.Event()
        events: list[int] = []

        def revoked(*_: object, lock: threading.Lock = lock, events: list[int] = events) -> None:
            with lock:
                events.append(threading.get_ident())

        def read(consumer: Consumer = consumer, lock: threading.Lock = lock, begun: threading.Event = begun) -> None:
            # The callback needs this lock, which is held until the iteration ends.
            with lock:
                begun.set()
                assert list(consumer) == []

        consumer.on_revoked(revoked)
        consumer.start(timeout=10.0)
        consumer.poll(timeout=0.0)
        reading = Background(read)
        assert begun.wait(TIMEOUT)
        consumer.close(timeout=10.0)
        reading.result()
        assert events == [threading.get_ident()]


def test_late_callback_receives_the_assignment_and_later_events(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, consumer: Consumer
) -> None:
    consumer.start(timeout=10.0)
    events = record_events(consumer)
    consumer.poll(timeout=0)
    assert events == [("assigned", ALL)]
    with make_consumer() as other:
        other.start(timeout=10.0)
        rebalanced(consumer)
    assert events[1] == ("revoked", ALL)


def test_new_callback_replaces_the_previous_one(consumer: Consumer) -> None:
    events: list[str] = []
    consumer.on_assigned(lambda *_: events.append("first"))
    consumer.on_assigned(lambda *_: events.append("second"))
    consumer.start(timeout=10.0)
    consumer.poll(timeout=0)
    assert events == ["second"]


def test_on_revoked_runs_before_the_poll_interval_error(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, group: str
) -> None:
    consumer = make_consumer(enable_auto_commit=False, max_poll_interval_ms=SHORT_TIMEOUT_MS)
    events: list[object] = []

    @consumer.on_assigned
    def assigned(*_: object) -> None:
        if not events:
            # Time spent in a callback counts against the poll interval.
            cluster.wait_for(lambda: (found := cluster.group(group)) is not None and not found.members)
        events.append("assigned")

    consumer.on_revoked(lambda _, given: events.append(given))
    consumer.start(timeout=10.0)
    with pytest.raises(MaxPollIntervalError):
        consumer.poll(timeout=10.0)
    assert events == ["assigned", ALL]
    until(lambda: consumer.poll(timeout=0.1) is not None and len(events) == 3, "the consumer has rejoined")


@pytest.mark.parametrize("name", ["on_assigned", "on_revoked"])
def test_non_callable_is_rejected(consumer: Consumer, name: str) -> None:
    for wrong in (None, 1, "print"):
        with pytest.raises(TypeError, match="callback must be callable"):
            getattr(consumer, name)(wrong)
    consumer.close()
    with pytest.raises(ClosedError):
        getattr(consumer, name)(print)


def test_a_consumer_whose_callback_refers_to_its_iterator_is_collected(cluster: EmbeddedCluster) -> None:
    class Worker:
        def __init__(self) -> None:
            self.consumer = Consumer(brokers=cluster.brokers, topic="orders", group_id="forgotten")
            self.iterators = (iter(self.consumer), self.consumer.batches())
            self.consumer.on_assigned(self.assigned)

        def assigned(self, consumer: Consumer, partitions: list[TopicPartition]) -> None: ...

    worker = Worker()
    gone = weakref.ref(worker.consumer)
    del worker
    gc.collect()
    assert gone() is None


@pytest.mark.filterwarnings("ignore:unclosed")
def test_a_consumer_that_its_own_callback_refers_to_is_collected(
    cluster: EmbeddedCluster, capfd: pytest.CaptureFixture[str]
) -> None:
    def made() -> weakref.ref[Consumer]:
        consumer = Consumer(brokers=cluster.brokers, topic="orders", group_id="forgotten")
        consumer.on_assigned(lambda *_: consumer.pause([]))
        consumer.on_revoked(lambda *_: consumer.pause([]))
        consumer.start(timeout=10.0)
        return weakref.ref(consumer)

    gone = made()
    gc.collect()
    assert gone() is None
    cluster.wait_for(lambda: (found := cluster.group("forgotten")) is None or not found.members)
    assert capfd.readouterr() == ("", "")


@pytest.fixture(autouse=True)
def no_thread_stays_in_a_callback() -> Iterator[None]:
    """Check that no thread is stuck in a callback, which would block closing the consumer."""
    before = set(threading.enumerate())
    yield
    # The native logging thread appears as a dummy thread when it first logs, and never ends.
    until(
        lambda: all(thread in before or thread.name.startswith("Dummy") for thread in threading.enumerate()),
        "the test's threads end",
    )
