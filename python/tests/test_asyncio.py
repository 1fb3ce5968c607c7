"""Behaviour specific to `AsyncConsumer`. The shared cases cover its parity with `Consumer`."""

import asyncio
import gc
import sys
import time
import weakref
from collections.abc import Awaitable, Callable
from contextlib import closing, suppress
from typing import Any

import pytest
from conftest import OTHER_LOOP, Run, new_event_loop
from cursus_consumer import (
    AsyncConsumer,
    ClosedError,
    InvalidArgumentError,
    InvalidStateError,
    RebalancingError,
    Record,
    TopicPartition,
)
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background, partitions, positions, run_python

QUICK: dict[str, Any] = {
    "topic": "orders",
    "heartbeat_interval_ms": 50,
    "fetch_wait_ms": 100,
    "retry_backoff_max_ms": 100,
}


@pytest.fixture
def consumer(cluster: EmbeddedCluster, group: str) -> AsyncConsumer:
    """A consumer of `orders` without auto-commit."""
    return AsyncConsumer(brokers=cluster.brokers, group_id=group, enable_auto_commit=False, **QUICK)


async def poll_records(consumer: AsyncConsumer, count: int) -> list[Record]:
    """Poll until there are `count` records."""
    records: list[Record] = []
    while len(records) < count:
        records += await consumer.poll()
    return records


async def until(condition: Callable[[], object]) -> None:
    """Poll a condition until it is true. Use this only if there is no event to wait for."""
    while not condition():
        await asyncio.sleep(0.005)


def test_docstring_example(cluster: EmbeddedCluster, run: Run, group: str) -> None:
    cluster.produce("orders", ["one", "two"], partition=0)
    seen = []

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group) as consumer:
            async for record in consumer:
                seen.append(record.value)
                if len(seen) == 2:
                    await consumer.close()
                consumer.ack(record)

    run(main())
    assert seen == [b"one", b"two"]
    assert cluster.committed(group, "orders") == {0: 1}, "the second record was still being processed at close"


def test_cancelled_polls_lose_nothing(cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer) -> None:
    async def main() -> None:
        records: list[Record] = []
        async with consumer:
            await consumer.start()
            for i in range(300):
                poll = asyncio.create_task(consumer.poll())
                for _ in range(i % 4):
                    await asyncio.sleep(0)
                cluster.produce("orders", [str(i)])
                if i % 3:
                    await asyncio.sleep(0)
                poll.cancel()
                # If the poll completed before the cancellation, it still returns its records.
                with suppress(asyncio.CancelledError):
                    records += await poll
            records += await poll_records(consumer, 300 - len(records))
        assert sorted(int(record.value) for record in records) == list(range(300))

    run(main())


def test_poll_under_an_external_timeout_loses_nothing(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer
) -> None:
    cluster.fill("orders", 400, 10)

    async def main() -> None:
        records: list[Record] = []
        async with consumer:
            while len(records) < 400:
                with suppress(TimeoutError):
                    records += await asyncio.wait_for(consumer.poll(max_records=7), 0.001)
        assert len(set(positions(records))) == 400

    run(main())


def test_poll_works_after_a_cancelled_wait(cluster: EmbeddedCluster, run: Run, group: str) -> None:
    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, group_id=group, **QUICK) as consumer:
            loop = consumer.__aiter__()
            for wait in (consumer.poll, loop.__anext__):
                for _ in range(3):
                    try:
                        await asyncio.wait_for(wait(), 0.01)
                    except TimeoutError as error:
                        # Keeping the exception must not keep the cancelled wait active.
                        kept.append(error)
            cluster.produce("orders", ["a"])
            assert (await loop.__anext__()).value == b"a"

    kept: list[Exception] = []
    run(main())


def test_cancelled_loop_redelivers_its_current_record(cluster: EmbeddedCluster, run: Run, group: str) -> None:
    cluster.produce("orders", [str(i) for i in range(5)], partition=0)

    async def main() -> None:
        at = asyncio.Event()

        async def read(consumer: AsyncConsumer) -> None:
            async for record in consumer:
                if record.offset == 2:
                    at.set()
                    await asyncio.Event().wait()
                consumer.ack(record)

        async with AsyncConsumer(brokers=cluster.brokers, group_id=group, **QUICK) as consumer:
            reading = asyncio.create_task(read(consumer))
            await at.wait()
            reading.cancel()
            with suppress(asyncio.CancelledError):
                await reading
            assert consumer.position(0) == 3, "record 2 can still be acknowledged until the next loop begins"
            async for record in consumer:
                assert record.offset == 2
                break
        assert cluster.committed(group, "orders") == {0: 2}

    run(main())


def test_concurrent_queries_answer_beside_waiting_polls(run: Run, consumer: AsyncConsumer) -> None:
    async def main() -> None:
        async with consumer:
            await consumer.start()
            polls = [asyncio.create_task(consumer.poll()) for _ in range(100)]
            answers = await asyncio.gather(*(consumer.lag() for _ in range(100)))
            assert answers == [await consumer.lag()] * 100
            assert all(poll.cancel() for poll in polls)
            await asyncio.gather(*polls, return_exceptions=True)

    run(main())


@pytest.mark.skipif(sys.platform == "win32", reason="Windows has no descriptors to count")
@pytest.mark.parametrize("loop", ["asyncio", pytest.param("uvloop", marks=pytest.mark.second_tier)])
def test_waits_use_no_threads_and_leak_no_descriptors(cluster: EmbeddedCluster, loop: str) -> None:
    # Use a subprocess, so that the cluster's threads and sockets are not counted.
    program = f"""
        import asyncio, psutil, {loop}
        process = psutil.Process()

        async def threads_during_waits(count):
            async with AsyncConsumer(brokers=sys.argv[1], commit_mode="ack", **SETTINGS) as consumer:
                await consumer.start()
                polls = [asyncio.create_task(consumer.poll()) for _ in range(count)]
                await asyncio.gather(*(consumer.lag() for _ in range(count)))
                threads = process.num_threads()
                assert all(poll.cancel() for poll in polls)
                await asyncio.gather(*polls, return_exceptions=True)
            return threads

        async def main():
            threads, descriptors = await threads_during_waits(1), process.num_fds()
            more_threads = await threads_during_waits(100) - threads
            deadline = time.monotonic() + {TIMEOUT / 2}
            while process.num_fds() > descriptors and time.monotonic() < deadline:
                await asyncio.sleep(0.005)
            print(max(more_threads, 0), "threads,", max(process.num_fds() - descriptors, 0), "descriptors")

        {loop}.run(main())
    """
    assert run_python(program, cluster.brokers[0]) == "0 threads, 0 descriptors"


def test_busy_loop_yields_to_other_tasks(cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer) -> None:
    cluster.produce("orders", ["a"] * 200, partition=0)

    async def main() -> None:
        turns = 0

        async def others() -> None:
            nonlocal turns
            while True:
                await asyncio.sleep(0)
                turns += 1

        async with consumer:
            await consumer.start()
            # With every record buffered, no call below has to wait.
            await until(lambda: sum(partition.fetched for partition in consumer.stats().partitions.values()) == 200)
            background = asyncio.create_task(others())
            async for record in consumer:
                time.sleep(0.001)
                if record.offset == 99:
                    break
            in_loop, turns = turns, 0
            for _ in range(100):
                assert len(await consumer.poll(max_records=1)) == 1
                time.sleep(0.001)
            background.cancel()
        assert in_loop > 10 and turns > 10, "nothing else ran"

    run(main())


@pytest.mark.second_tier
def test_consumer_can_move_between_event_loops(cluster: EmbeddedCluster, consumer: AsyncConsumer) -> None:
    cluster.produce("orders", ["a", "b"], partition=0)
    first = asyncio.run(consumer.poll(10.0, max_records=1))
    with closing(new_event_loop(OTHER_LOOP)) as loop:
        second = loop.run_until_complete(consumer.poll(10.0, max_records=1))
    assert [record.value for record in (*first, *second)] == [b"a", b"b"]
    asyncio.run(consumer.close())


def test_two_event_loops_share_a_consumer(cluster: EmbeddedCluster, consumer: AsyncConsumer) -> None:
    seen: list[tuple[int, int]] = []

    async def read() -> None:
        with suppress(ClosedError):
            while True:
                seen.extend(positions(await consumer.poll(max_records=10)))

    running = [Background(lambda: asyncio.run(read())) for _ in range(2)]
    cluster.fill("orders", 1000, 10)
    cluster.wait_for(lambda: len(seen) == 1000, timeout=TIMEOUT)
    asyncio.run(consumer.close())
    for each in running:
        each.result()
    assert len(set(seen)) == 1000


def test_close_ends_pending_calls(run: Run, consumer: AsyncConsumer) -> None:
    async def read() -> int:
        return len([record async for record in consumer])

    async def main() -> None:
        await consumer.start()
        poll, loop = asyncio.create_task(consumer.poll()), asyncio.create_task(read())
        await asyncio.sleep(0)
        await asyncio.gather(consumer.close(), consumer.close())
        with pytest.raises(ClosedError):
            await poll
        assert await loop == 0
        with pytest.raises(ClosedError):
            await consumer.lag()

    run(main())


def test_pending_commit_can_be_awaited(cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer, group: str) -> None:
    cluster.produce("orders", ["a", "b"], partition=0)

    async def main() -> None:
        async with consumer:
            batch = await consumer.poll()
            await consumer.commit_async(batch)
            assert cluster.committed(group, "orders") == {0: batch[-1].offset + 1}
            assert await consumer.committed(0) == batch[-1].offset + 1

    run(main())


def test_a_callback_is_awaited_before_the_first_record(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer
) -> None:
    cluster.produce("orders", [str(i) for i in range(5)], partition=0)
    events: list[tuple[str, list[TopicPartition]]] = []

    @consumer.on_assigned
    async def begin(its_consumer: AsyncConsumer, assigned: list[TopicPartition]) -> None:
        assert its_consumer is consumer
        assert await consumer.end_offsets(0) == {partitions(0)[0]: 5}
        consumer.seek(0, 3)
        events.append(("assigned", assigned))

    @consumer.on_revoked
    def end(_: AsyncConsumer, revoked: list[TopicPartition]) -> None:
        events.append(("revoked", revoked))

    async def main() -> None:
        async with consumer:
            assert [record.offset for record in await poll_records(consumer, 2)] == [3, 4]
            assert events == [("assigned", partitions(0, 1, 2, 3))]

    run(main())
    assert events[1:] == [("revoked", partitions(0, 1, 2, 3))]


def test_callback_continues_if_its_poll_is_cancelled(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer
) -> None:
    cluster.produce("orders", [str(i) for i in range(5)], partition=0)

    async def main() -> None:
        begun, proceed = asyncio.Event(), asyncio.Event()

        async def begin(*_: object) -> None:
            begun.set()
            await proceed.wait()
            consumer.seek(0, 4)

        consumer.on_assigned(begin)
        async with consumer:
            poll = asyncio.create_task(consumer.poll())
            await begun.wait()
            poll.cancel()
            again = asyncio.create_task(consumer.poll())
            await asyncio.sleep(0)
            assert not again.done()
            proceed.set()
            assert [record.offset for record in await again] == [4]

    run(main())


@pytest.mark.parametrize("call", [lambda it: it.poll(), lambda it: it.__aiter__().__anext__()], ids=["poll", "loop"])
def test_polling_inside_a_callback_is_rejected(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer, call: Callable[[AsyncConsumer], Awaitable[object]]
) -> None:
    cluster.produce("orders", ["a"], partition=0)

    async def main() -> None:
        later: list[asyncio.Task[Any]] = []

        async def begin(*_: object) -> None:
            with pytest.raises(InvalidStateError, match="inside a callback"):
                await call(consumer)

            async def read() -> object:
                await asyncio.sleep(0.05)
                return await call(consumer)

            # A task started by the callback may poll once the callback has returned.
            later.append(asyncio.create_task(read()))

        consumer.on_assigned(begin)
        async with consumer:
            while not later:
                await consumer.poll(0.01, max_records=1)
            consumer.seek(0, 0)
            assert await later[0]

    run(main())


def test_a_callback_may_read_from_another_consumer(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer, group: str
) -> None:
    cluster.create_topic("names", 1)
    cluster.fill("names", 100, 10)
    cluster.produce("orders", ["a"])
    settings = {**QUICK, "topic": "names", "max_poll_records": 10, "commit_mode": "manual"}

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, group_id=f"{group}-names", **settings) as other:
            await other.start()
            names: list[Record] = []

            async def begin(*_: object) -> None:
                names.extend(await poll_records(other, 100))
                with pytest.raises(InvalidStateError, match="inside a callback"):
                    await consumer.poll()

            async def nested(*_: object) -> None:
                with pytest.raises(InvalidStateError, match="inside a callback"):
                    await consumer.poll()

            other.on_assigned(nested)
            consumer.on_assigned(begin)
            async with consumer:
                assert len(await consumer.poll()) == 1
            assert [record.offset for record in names] == list(range(100))

    run(main())


def test_close_calls_on_revoked_after_a_failed_callback(run: Run, consumer: AsyncConsumer) -> None:
    async def main() -> None:
        begun, proceed, revoked = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def begin(*_: object) -> None:
            begun.set()
            await proceed.wait()
            raise KeyError("out of cheese")

        consumer.on_assigned(begin)
        consumer.on_revoked(lambda *_: revoked.set())
        poll = asyncio.create_task(consumer.poll())
        await begun.wait()
        poll.cancel()
        await asyncio.sleep(0)
        proceed.set()
        await until(lambda: len(asyncio.all_tasks()) == 2)
        with pytest.raises(KeyError, match="out of cheese"):
            await consumer.close()
        assert revoked.is_set()

    run(main())


def test_callback_exception_propagates_from_poll(run: Run, consumer: AsyncConsumer) -> None:
    async def begin(*_: object) -> None:
        raise KeyError("out of cheese")

    async def main() -> None:
        consumer.on_assigned(begin)
        async with consumer:
            for _ in range(2):
                with pytest.raises(KeyError, match="out of cheese"):
                    await consumer.poll()

    run(main())


def test_callback_exception_after_a_cancelled_poll_reaches_the_next_call(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer
) -> None:
    cluster.produce("orders", ["a"], partition=0)

    async def main() -> None:
        begun, proceed = asyncio.Event(), asyncio.Event()

        @consumer.on_assigned
        async def begin(*_: object) -> None:
            begun.set()
            await proceed.wait()
            raise KeyError("out of cheese")

        async with consumer:
            poll = asyncio.create_task(consumer.poll())
            await begun.wait()
            poll.cancel()
            again = asyncio.create_task(consumer.poll())
            await asyncio.sleep(0)
            proceed.set()
            with pytest.raises(KeyError, match="out of cheese"):
                await again
            consumer.on_assigned(lambda *_: None)
            assert len(await consumer.poll()) == 1

    run(main())


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_a_callback_whose_event_loop_was_closed_is_called_again(
    cluster: EmbeddedCluster, consumer: AsyncConsumer
) -> None:
    cluster.produce("orders", ["a"], partition=0)
    calls: list[int] = []

    @consumer.on_assigned
    async def begin(*_: object) -> None:
        calls.append(1)
        if len(calls) == 1:
            await asyncio.Event().wait()

    async def until_it_waits() -> asyncio.Task[Any]:
        poll = asyncio.create_task(consumer.poll())
        await until(lambda: calls)
        return poll

    closed = asyncio.new_event_loop()
    closed.set_exception_handler(lambda *_: None)
    left = closed.run_until_complete(until_it_waits())
    closed.close()
    assert len(asyncio.run(consumer.poll(TIMEOUT))) == 1
    assert len(calls) == 2 and not left.done()
    asyncio.run(consumer.close())


def test_rebalance_fails_a_poll_but_not_an_iteration(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer, group: str
) -> None:
    cluster.produce("orders", ["a"], partition=0)

    async def main() -> None:
        async with consumer:
            batch = await consumer.poll()
            member = consumer.stats().member
            assert member is not None
            cluster.expire_member(group, member)
            with pytest.raises(RebalancingError) as raised:
                while True:
                    await consumer.poll()
            assert raised.value.stale == partitions(0, 1, 2, 3)
            with pytest.raises(RebalancingError):
                await consumer.commit(batch)
            async for record in consumer:
                assert record == batch[0]
                break

    run(main())


def test_invalid_arguments_are_rejected_as_by_consumer(run: Run, consumer: AsyncConsumer) -> None:
    async def main() -> None:
        with pytest.raises(InvalidArgumentError, match="0 or more"):
            await consumer.poll(-1)
        with pytest.raises(TypeError, match="expected a Batch"):
            await consumer.commit(None)  # type: ignore[call-overload]
        with pytest.raises(TypeError, match="partitions must be"):
            await consumer.end_offsets(consumer)  # type: ignore[arg-type]
        await consumer.close()

    run(main())


@pytest.mark.filterwarnings("ignore:unclosed")
def test_a_consumer_that_its_own_callback_refers_to_is_collected(cluster: EmbeddedCluster, run: Run) -> None:
    async def main() -> None:
        consumer = AsyncConsumer(brokers=cluster.brokers, **QUICK)

        async def begin(*_: object) -> None:
            consumer.seek(0, 0)

        consumer.on_assigned(begin)
        consumer.assign([0])
        await consumer.poll(0.0)
        gone.append(weakref.ref(consumer))

    gone: list[weakref.ref[AsyncConsumer]] = []
    run(main())
    gc.collect()
    assert gone[0]() is None


def test_a_waiting_poll_lives_as_long_as_its_event_loop(cluster: EmbeddedCluster, consumer: AsyncConsumer) -> None:
    async def start_polling() -> weakref.ref[asyncio.Task[Any]]:
        await consumer.start()
        await consumer.poll(0.0)
        poll = asyncio.create_task(consumer.poll())
        await until(lambda: poll._fut_waiter)
        return weakref.ref(poll)

    loop = asyncio.new_event_loop()
    loop.set_exception_handler(lambda *_: None)
    waiting = loop.run_until_complete(start_polling())
    gc.collect()
    assert waiting() is not None
    loop.close()
    gc.collect()
    assert waiting() is None
    cluster.produce("orders", ["a"], partition=0)
    assert len(asyncio.run(consumer.poll(TIMEOUT))) == 1
    asyncio.run(consumer.close())


def test_exit_while_reading_is_silent(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 1000, 10)
    run_python(
        """
        import asyncio

        async def main():
            # Separate groups, because a rebalance would fail a poll, and asyncio would report that.
            # The default commit mode would rightly warn that the program drops its records.
            settings = SETTINGS | {"brokers": sys.argv[1], "commit_mode": "manual"}
            consumers = [AsyncConsumer(**settings | {"group_id": f"g{i}"}) for i in range(4)]
            polls = [asyncio.create_task(consumer.poll()) for consumer in consumers]
            await asyncio.wait(polls, return_when=asyncio.FIRST_COMPLETED)

        asyncio.run(main())
        """,
        ",".join(cluster.brokers),
    )
