"""`to_thread`: blocking code in asyncio handlers."""

import asyncio
import gc
import threading
import time
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Barrier, Event, current_thread

import pytest
from conftest import Run
from cursus_consumer import (
    AsyncConsumer,
    HandlerFailedError,
    PermanentError,
    Record,
    TimedOutError,
    handler_context,
    to_thread,
)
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


@pytest.mark.parametrize("is_in_handler", [False, True])
def test_the_arguments_of_a_failed_function_are_freed_without_a_collection(cluster, run, is_in_handler):
    def fail(_):
        raise ValueError

    async def call(_=None):
        argument = Event()
        references.append(weakref.ref(argument))
        with suppress(ValueError):
            await to_thread(fail, argument)

    async def main():
        if not is_in_handler:
            await call()
            return
        async with AsyncConsumer(brokers=cluster.brokers, stop_at_end=True, **SETTINGS) as consumer:
            await consumer.run(call)

    references = []
    cluster.produce("orders", ["x"])
    gc.disable()
    try:
        run(main())
        until(lambda: references[0]() is None, "the argument is freed")
    finally:
        gc.enable()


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


def job_of(cluster: EmbeddedCluster, records: int, **settings) -> AsyncConsumer:
    cluster.produce("orders", ["x"] * records, partition=0)
    return AsyncConsumer(brokers=cluster.brokers, stop_at_end=True, **SETTINGS, **settings)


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


async def eventually(condition):
    while not condition():
        await asyncio.sleep(0.01)


@contextmanager
def hung_executor():
    """Give the running loop a default executor whose only thread is busy until the yielded event is set."""
    is_free = Event()
    with ThreadPoolExecutor(1) as executor:
        asyncio.get_running_loop().set_default_executor(executor)
        executor.submit(is_free.wait, 2 * TIMEOUT)
        try:
            yield is_free
        finally:
            is_free.set()


def is_queued_too_long(consumer):
    return "to_thread function has been queued for longer than handler_timeout" in (consumer.health().reason or "")


def test_a_hung_executor_ends_readiness_and_then_liveness(cluster, caplog):
    job = job_of(cluster, 3, handler_timeout_ms="500", max_poll_interval_ms=3000)
    attempts = []

    async def main():
        with hung_executor() as is_free:
            running = asyncio.create_task(job.run(lambda _: to_thread(attempts.append, handler_context().attempt)))
            await eventually(lambda: is_queued_too_long(job))
            await eventually(lambda: not job.health().live)
            # Liveness can fail just before the consumer leaves, and a call that gets its thread then overruns.
            await eventually(lambda: "the running handlers were cancelled" in caplog.text)
            is_free.set()
            await running

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert (set(attempts), job.reached_end) == ({1}, True)
    assert caplog.text.count("default executor is busy or hung") == 1


@pytest.mark.parametrize("caller", ["handler", "on_failure"])
def test_a_busy_executor_repeats_no_call_and_the_run_is_ready_afterwards(cluster, caller):
    job, calls, readiness = job_of(cluster, 3), [], []

    async def write(record, *_):
        calls.append(record.offset)
        readiness.append(job.health().ready)
        await to_thread(int)

    async def main():
        with hung_executor() as is_free:
            handler = write if caller == "handler" else lambda _: 1 / 0
            running = asyncio.create_task(job.run(handler, on_failure=write, handler_timeout=SHORT_TIMEOUT))
            await eventually(lambda: is_queued_too_long(job) or len(calls) > 1)
            assert job.health().live
            is_free.set()
            await running

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert (calls, readiness[1], job.reached_end) == ([0, 1, 2], True, True)


def test_a_queued_function_outlasts_the_timeout_while_other_calls_keep_the_run_ready(cluster):
    job, written, background, readiness = job_of(cluster, 30), [], [], []

    async def handle(record):
        if record.offset == 0:
            await to_thread(written.append, "awaited")
        elif record.offset == 1:
            background.append(asyncio.create_task(to_thread(written.append, "background")))
        else:
            await asyncio.sleep(SHORT_TIMEOUT / 20)
            readiness.append(job.health().ready)

    async def main():
        with hung_executor() as is_free:
            running = asyncio.create_task(
                job.run(handle, ordering="none", concurrency=2, handler_timeout=SHORT_TIMEOUT)
            )
            await eventually(lambda: len(readiness) >= 28)
            is_free.set()
            await asyncio.gather(running, *background)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert (sorted(written), readiness, job.stats().handler_failures) == (["awaited", "background"], [True] * 28, 0)


@pytest.mark.parametrize("caller", ["handler", "on_failure"])
@pytest.mark.parametrize("reaction", ["ignore", "blame the record"])
def test_a_function_that_got_no_thread_costs_no_record(cluster, caller, reaction):
    job, written = job_of(cluster, 1), []

    async def write(record, *_):
        try:
            await to_thread(written.append, record.offset)
        except Exception:
            asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(1))
            if reaction == "blame the record":
                raise PermanentError from None

    async def main():
        with ThreadPoolExecutor(1) as closed:
            asyncio.get_running_loop().set_default_executor(closed)
        if caller == "handler":
            await job.run(write, max_retries=0)
        else:
            await job.run(lambda _: 1 / 0, on_failure=write)

    asyncio.run(asyncio.wait_for(main(), TIMEOUT))
    assert (written, job.reached_end) == ([0], True)


def test_a_long_queue_that_moves_fails_no_call(cluster):
    job = job_of(cluster, 30)

    async def handle(_):
        await asyncio.gather(*(to_thread(time.sleep, SHORT_TIMEOUT / 50) for _ in range(2)))

    async def main():
        with ThreadPoolExecutor(1) as executor:
            asyncio.get_running_loop().set_default_executor(executor)
            await job.run(handle, ordering="none", concurrency=30, handler_timeout=SHORT_TIMEOUT)

    asyncio.run(main())
    assert (job.reached_end, job.stats().handler_failures) == (True, 0)


def test_a_queue_that_moves_keeps_the_run_ready_before_any_call_finishes(cluster):
    job, reasons = job_of(cluster, 26), []

    def query():
        time.sleep(SHORT_TIMEOUT / 20)
        reasons.append(job.health().reason)

    async def handle(_):
        await to_thread(query)
        # This is queued behind the first function of every other call.
        await to_thread(int)

    async def main():
        with ThreadPoolExecutor(1) as executor:
            asyncio.get_running_loop().set_default_executor(executor)
            await job.run(handle, ordering="none", concurrency=26, handler_timeout=SHORT_TIMEOUT)

    asyncio.run(main())
    assert reasons == [None] * 26


@pytest.mark.parametrize("moment", ["before", "while queued"])
def test_an_executor_that_is_shut_down_costs_no_record(cluster, run, moment):
    job, attempts = job_of(cluster, 1), []

    async def main():
        loop = asyncio.get_running_loop()
        is_free, closed = Event(), ThreadPoolExecutor(1)
        closed.submit(is_free.wait, TIMEOUT)

        async def handle(_):
            if handler_context().waited:
                loop.set_default_executor(replacement)
            elif moment == "before":
                closed.shutdown(wait=False)
            else:
                loop.call_soon(lambda: closed.shutdown(wait=False, cancel_futures=True))
            await to_thread(attempts.append, handler_context().attempt)

        with closed, ThreadPoolExecutor(1) as replacement:
            loop.set_default_executor(closed)
            try:
                await job.run(handle, retry_backoff=0.01)
            finally:
                is_free.set()
                await job.close()

    run(main())
    assert attempts == [1]


def test_a_stop_ends_a_run_whose_executor_is_hung(cluster, run):
    job, given_up = job_of(cluster, 3), []

    async def handle(_):
        job.stop(SHORT_TIMEOUT)
        await to_thread(int)

    async def main():
        with hung_executor():
            await job.run(handle, handler_timeout=0.2, on_failure=lambda *call: given_up.append(call))

    run(main())
    assert (given_up, job.reached_end, any(cluster.committed("children", "orders").values())) == ([], False, False)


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
