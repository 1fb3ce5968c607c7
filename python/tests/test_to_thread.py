"""`to_thread`: blocking code in asyncio handlers."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from threading import Barrier, Event, current_thread

import pytest
from conftest import Run
from cursus_consumer import AsyncConsumer, HandlerFailedError, Record, TimedOutError, handler_context, to_thread
from cursus_consumer._handlers import executors
from cursus_consumer.testing import EmbeddedCluster
from support import SETTINGS, SHORT_TIMEOUT, TIMEOUT, until


def test_writes_keep_their_order_across_a_rebalance(cluster: EmbeddedCluster, run: Run) -> None:
    cluster.produce("orders", ["x"] * 4, partition=0)
    consumer = AsyncConsumer(brokers=cluster.brokers, **SETTINGS)
    is_slow, overtaken, writes = Event(), Event(), []

    def write(offset: int) -> None:
        if not is_slow.is_set():
            is_slow.set()
            cluster.expire_member("children", consumer.group_metadata().member)
            assert handler_context().wait_cancelled(TIMEOUT)
            # Give the redelivered records the chance to overtake this write.
            overtaken.wait(1.0)
        writes.append(offset)
        if offset == 3:
            overtaken.set()
            consumer.stop()

    async def handle(record: Record) -> None:
        await to_thread(write, record.offset)

    async def main() -> None:
        await consumer.run(handle)
        await asyncio.get_running_loop().shutdown_default_executor()

    run(main())
    assert writes == [0, 0, 1, 2, 3]


def test_arguments_results_and_errors_pass_through(run: Run) -> None:
    async def main() -> None:
        assert await to_thread(int, "ff", base=16) == 255
        with pytest.raises(ValueError, match="ff"):
            await to_thread(int, "ff")

    run(main())


def test_cancellation_waits_for_a_started_call_and_skips_a_queued_one(run: Run) -> None:
    started, may_return, calls = Event(), Event(), []

    def block() -> None:
        started.set()
        may_return.wait(TIMEOUT)
        raise ValueError

    async def main() -> None:
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(1))
        running = asyncio.create_task(to_thread(block))
        queued = asyncio.create_task(to_thread(calls.append, "queued"))
        await asyncio.sleep(0)
        assert started.wait(TIMEOUT)
        queued.cancel()
        for _ in range(5):
            running.cancel()
            await asyncio.sleep(0)
        assert (queued.cancelled(), running.done()) == (True, False)
        may_return.set()
        await asyncio.wait([running])
        await loop.shutdown_default_executor()
        assert (running.cancelled(), calls) == (True, [])

    run(main())


def job_of(cluster: EmbeddedCluster, records: int) -> AsyncConsumer:
    cluster.produce("orders", ["x"] * records, partition=0)
    return AsyncConsumer(brokers=cluster.brokers, stop_at_end=True, **SETTINGS)


def own_threads() -> list[threading.Thread]:
    return [thread for thread in threading.enumerate() if thread.name.startswith("cursus-to-thread")]


@pytest.mark.parametrize("has_executor", [False, True])
def test_each_call_gets_a_thread_until_the_run_ends(cluster: EmbeddedCluster, has_executor: bool) -> None:
    everyone = Barrier(64, timeout=TIMEOUT)

    async def main() -> None:
        if has_executor:
            await asyncio.to_thread(int)
        await job_of(cluster, 64).run(lambda _: to_thread(everyone.wait), ordering="none", concurrency=64)

    asyncio.run(main())
    assert cluster.committed("children", "orders")[0] == 64
    until(lambda: not own_threads(), "the threads end")


def test_a_steady_run_has_no_more_threads_than_calls(cluster):
    threads = set()

    def write(offset):
        threads.add(current_thread())
        time.sleep(offset % 4 / 1000)

    job = job_of(cluster, 400)
    asyncio.run(job.run(lambda record: to_thread(write, record.offset), ordering="none", concurrency=4))
    assert 1 <= len(threads) <= 4


def test_one_call_with_many_functions_gets_four_threads(cluster: EmbeddedCluster) -> None:
    submitted, threads = Event(), []

    def block() -> None:
        submitted.wait(TIMEOUT)
        threads.append(current_thread().name)

    async def handle(record: Record) -> None:
        functions = asyncio.gather(*(to_thread(block) for _ in range(100)))
        await asyncio.sleep(0)
        submitted.set()
        await functions

    asyncio.run(job_of(cluster, 1).run(handle))
    assert (len(threads), sum(name.startswith("cursus") for name in threads)) == (100, 4)


def test_a_call_does_not_time_out_in_the_queue_of_the_programs_executor(
    cluster: EmbeddedCluster, run: Run, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(executors, "LONG_WAIT", 0.1)
    is_free, threads = Event(), []

    async def handle(record: Record) -> None:
        if record.offset == 0:
            asyncio.get_running_loop().call_later(SHORT_TIMEOUT + 0.5, is_free.set)
        threads.append((await to_thread(current_thread)).name)

    async def main() -> None:
        with ThreadPoolExecutor(1, "program") as executor:
            asyncio.get_running_loop().set_default_executor(executor)
            executor.submit(is_free.wait, TIMEOUT)
            await job_of(cluster, 3).run(handle, ordering="none", handler_timeout=SHORT_TIMEOUT)

    run(main())
    assert threads == ["program_0"] * 3
    assert caplog.text.count("loop.set_default_executor") == 1


def test_a_running_function_times_out_while_its_sibling_is_queued(cluster: EmbeddedCluster, run: Run) -> None:
    async def handle(record: Record) -> None:
        await asyncio.gather(*(to_thread(handler_context().wait_cancelled, TIMEOUT) for _ in range(2)))

    async def main() -> None:
        with ThreadPoolExecutor(1) as executor, pytest.raises(HandlerFailedError) as failed:
            asyncio.get_running_loop().set_default_executor(executor)
            async with job_of(cluster, 1) as consumer:
                await consumer.run(handle, handler_timeout=0.1)
        assert isinstance(failed.value.__cause__, TimedOutError)

    run(main())


def test_a_record_waits_if_no_thread_can_start(cluster: EmbeddedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    calls: list[int] = []

    def refuse(thread: threading.Thread) -> None:
        raise RuntimeError("can't start new thread")

    async def handle(record: Record) -> None:
        with monkeypatch.context() as patch:
            if not handler_context().waited:
                patch.setattr(threading.Thread, "start", refuse)
            await to_thread(calls.append, handler_context().attempt)

    asyncio.run(job_of(cluster, 1).run(handle, retry_backoff=0.01))
    assert calls == [1]
