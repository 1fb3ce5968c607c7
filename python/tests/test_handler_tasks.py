"""`AsyncConsumer.run`: task cancellation and fairness."""

import asyncio
import math
import time
from collections import Counter
from typing import Any

import pytest
from conftest import Run
from cursus_consumer import AsyncConsumer, HandlerFailedError, Record, TimedOutError, handler_context
from cursus_consumer._handlers import turns
from cursus_consumer.testing import EmbeddedCluster
from support import SETTINGS, SHORT_TIMEOUT, run_python


@pytest.fixture
def consumer(cluster: EmbeddedCluster) -> AsyncConsumer:
    cluster.produce("orders", ["x"] * 10, partition=0)
    return AsyncConsumer(brokers=cluster.brokers, **SETTINGS)


def test_cancelling_the_run_cancels_and_awaits_handlers(run: Run, consumer: AsyncConsumer) -> None:
    started, cleaned_up = asyncio.Event(), []

    async def handle(record: Record) -> None:
        if record.offset == 3:
            started.set()
            try:
                await asyncio.Future()
            except asyncio.CancelledError:
                await asyncio.sleep(0)
                cleaned_up.append(handler_context().cancelled)

    async def main() -> None:
        async with consumer:
            running = asyncio.create_task(consumer.run(handle))
            await started.wait()
            running.cancel()
            with pytest.raises(asyncio.CancelledError):
                await running
            assert cleaned_up == [True]
            assert (await consumer.poll())[0].offset == 3, "suppressing the cancellation is not a success"

    run(main())


def test_timeout_cancels_the_call_before_on_failure(run: Run, consumer: AsyncConsumer) -> None:
    events: list[object] = []

    async def handle(_: Record) -> None:
        try:
            await asyncio.Future()
        finally:
            events.append("cancelled")

    async def on_failure(_: Record, cause: Exception) -> None:
        events.append(type(cause))
        consumer.stop()

    run(consumer.run(handle, handler_timeout=0.2, max_retries=0, on_failure=on_failure))
    assert events == ["cancelled", TimedOutError]


def test_stray_cancellation_is_a_failure(run: Run, consumer: AsyncConsumer) -> None:
    async def handle(_: Record) -> None:
        raise asyncio.CancelledError

    with pytest.raises(HandlerFailedError) as raised:
        run(consumer.run(handle, max_retries=1))
    run(consumer.close())
    assert raised.value.attempts == 2 and "CancelledError" in str(raised.value.__cause__)


def test_returned_coroutine_is_awaited(cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer) -> None:
    async def handle(record: Record) -> object:
        return consumer.close() if record.offset == 3 else None

    run(consumer.run(handle))
    assert cluster.committed("children", "orders") == {0: 3}


@pytest.mark.parametrize("ordering", ["partition", "none"])
def test_handlers_that_never_suspend_yield_to_other_tasks(
    cluster: EmbeddedCluster, run: Run, consumer: AsyncConsumer, ordering: Any
) -> None:
    cluster.fill("orders", 2000, 10)
    calls_per_turn, turn = Counter[int](), 0

    async def handle(_: Record) -> None:
        time.sleep(0.001)
        calls_per_turn[turn] += 1
        if calls_per_turn.total() == 300:
            consumer.stop()

    async def main() -> None:
        nonlocal turn
        running = asyncio.create_task(consumer.run(handle, concurrency=8, ordering=ordering))
        while not running.done():
            turn += 1
            await asyncio.sleep(0)
        await running

    run(main())
    assert max(calls_per_turn.values()) <= 16


@pytest.mark.parametrize(("max_wait", "resume_alone"), [(math.inf, True), (0, False)])
def test_busy_tasks_take_turns_and_all_resume_once_their_handlers_wait(
    cluster: EmbeddedCluster,
    run: Run,
    consumer: AsyncConsumer,
    monkeypatch: pytest.MonkeyPatch,
    max_wait: float,
    resume_alone: bool,
) -> None:
    monkeypatch.setattr(turns, "MAX_WAIT", max_wait)
    cluster.fill("orders", 2000, 10)
    busy_calls, turn, waiting = Counter[int](), 0, 0

    async def main() -> None:
        nonlocal turn
        all_waiting = asyncio.Event()

        async def handle(_: Record) -> None:
            nonlocal waiting
            if busy_calls.total() < 300:
                time.sleep(0.003)
                busy_calls[turn] += 1
                return
            waiting += 1
            if waiting == 32:
                all_waiting.set()
                consumer.stop()
            await all_waiting.wait()

        running = asyncio.create_task(consumer.run(handle, concurrency=32, ordering="none"))
        while not running.done():
            turn += 1
            await asyncio.sleep(0)
        await running

    run(main())
    calls_alone = list(busy_calls.values()).count(1)
    assert (calls_alone > 150) == resume_alone
    assert waiting >= 32


@pytest.mark.parametrize("ending", ["return", "signal.raise_signal(signal.SIGINT); await running"])
def test_loop_shutdown_does_not_call_on_failure(cluster: EmbeddedCluster, ending: str) -> None:
    cluster.fill("orders", 40, 10)
    program = f"""
        import asyncio, contextlib
        async def main():
            started = asyncio.Semaphore(0)
            async def handle(record):
                started.release()
                await asyncio.Future()
            running = asyncio.create_task(consumer.run(handle, ordering="none", on_failure=print))
            for _ in range(16):
                await started.acquire()
            {ending}
        consumer = AsyncConsumer(brokers=sys.argv[1], **SETTINGS)
        with contextlib.suppress(KeyboardInterrupt):
            asyncio.run(main())
        asyncio.run(consumer.close())
        """
    assert run_python(program, ",".join(cluster.brokers)) == ""
    assert not any(cluster.committed("children", "orders").values())


def test_timeouts_apply_during_a_callback(cluster: EmbeddedCluster, run: Run) -> None:
    cluster.create_topic("refunds", 1)
    cluster.produce("orders", ["x"])
    consumer = AsyncConsumer(brokers=cluster.brokers, group_template="{group}.{topic}", **SETTINGS)
    cancelled = asyncio.Event()

    async def on_assigned(*_: object) -> None:
        await cancelled.wait()
        consumer.stop()

    async def handle(_: Record) -> None:
        consumer.on_assigned(on_assigned)
        consumer.subscribe(["orders", "refunds"])
        try:
            await asyncio.Future()
        finally:
            cancelled.set()

    run(consumer.run(handle, handler_timeout=SHORT_TIMEOUT, on_failure=lambda *_: None))
    assert cancelled.is_set() and consumer.state == "closed"


@pytest.mark.parametrize("method", ["run", "run_batches"])
@pytest.mark.parametrize("has_callback", [False, True])
def test_timeout_says_where_the_handler_was_waiting(
    run: Run, consumer: AsyncConsumer, method: str, has_callback: bool
) -> None:
    async def query() -> None:
        await asyncio.Future()

    async def handle(_: object) -> None:
        await (query() if handler_context().attempt == 2 else asyncio.Future())

    on_failure = (lambda *_: 1 / 0) if has_callback else None
    with pytest.raises(HandlerFailedError) as raised:
        run(getattr(consumer, method)(handle, handler_timeout=0.1, max_retries=1, on_failure=on_failure))
    run(consumer.close())
    cause = raised.value.handler_error if has_callback else raised.value.__cause__
    outer, inner = (f"test_handler_tasks.py:{it.__code__.co_firstlineno + 1}" for it in (handle, query))
    assert isinstance(cause, TimedOutError)
    assert str(cause).endswith(f"It was at {inner} in query, called from {outer} in handle")


def test_a_dump_of_the_tasks_shows_where_the_handler_waits(run: Run, consumer: AsyncConsumer) -> None:
    started, may_return = asyncio.Event(), asyncio.Event()

    async def handle(record: Record) -> None:
        started.set()
        await may_return.wait()

    async def main() -> None:
        running = asyncio.create_task(consumer.run(handle))
        await started.wait()
        awaited: Any = next(task for task in asyncio.all_tasks() if task.get_name() == "cursus-handler").get_coro()
        names = []
        # `asyncio.print_call_graph` follows the same attributes.
        while hasattr(awaited, "cr_await"):
            names.append(awaited.cr_frame.f_code.co_name)
            awaited = awaited.cr_await
        consumer.stop()
        may_return.set()
        await running
        assert names[-2:] == ["handle", "wait"]

    run(main())
