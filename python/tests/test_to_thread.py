"""`to_thread`: blocking code in asyncio handlers."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from conftest import Run
from cursus_consumer import AsyncConsumer, Record, handler_context, to_thread
from cursus_consumer.testing import EmbeddedCluster
from support import SETTINGS, TIMEOUT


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
