"""Each handler call starts from the context variables of the caller of `run`."""

import asyncio
from contextvars import ContextVar
from typing import Any

import pytest
from conftest import MakeConsumer, Run
from cursus_consumer import AsyncConsumer, Batch, Record, handler_context
from cursus_consumer.testing import EmbeddedCluster
from support import SETTINGS

tenant = ContextVar[object]("tenant")
unset = ContextVar[object]("unset", default=None)
RECORDS = 200


class Calls:
    """A handler that fails at offset 5, and an `on_failure`. Both note the variables, and then set them."""

    def __init__(self, consumer: Any) -> None:
        self.consumer = consumer
        self.seen: list[tuple[object, object]] = []

    def note(self, item: Any, *_: Exception) -> None:
        self.seen.append((tenant.get(), unset.get()))
        tenant.set(item)
        unset.set(item)

    def handle(self, item: Any) -> None:
        self.note(item)
        offset = (item[0] if isinstance(item, Batch) else item).offset
        if offset == 5:
            raise ValueError
        if offset == RECORDS - 1:
            self.consumer.stop()

    def run(self, is_batched: bool, handler: Any) -> Any:
        options = {"max_retries": 2, "retry_backoff": 0.001, "on_failure": self.note}
        if is_batched:
            return self.consumer.run_batches(handler, max_records=1, **options)
        return self.consumer.run(handler, **options)

    def check(self) -> None:
        assert self.seen == [("caller", None)] * (RECORDS + 3)
        assert (tenant.get(), unset.get()) == ("caller", None)


@pytest.mark.parametrize("is_batched", [False, True])
def test_threads(cluster: EmbeddedCluster, make_consumer: MakeConsumer, is_batched: bool) -> None:
    cluster.produce("orders", ["x"] * RECORDS, partition=0)
    calls = Calls(make_consumer())
    tenant.set("caller")
    calls.run(is_batched, calls.handle)
    calls.check()


@pytest.mark.parametrize("is_batched", [False, True])
@pytest.mark.parametrize("kind", ["function", "coroutine", "suspending"])
def test_tasks(cluster: EmbeddedCluster, run: Run, is_batched: bool, kind: str) -> None:
    cluster.produce("orders", ["x"] * RECORDS, partition=0)
    calls = Calls(AsyncConsumer(brokers=cluster.brokers, **SETTINGS))

    async def handle(item: Any) -> None:
        calls.handle(item)
        if kind == "suspending":
            await asyncio.sleep(0)
            assert tenant.get() is item

    async def main() -> None:
        tenant.set("caller")
        await calls.run(is_batched, calls.handle if kind == "function" else handle)
        calls.check()

    run(main())


def test_a_call_keeps_its_context_in_subtasks_and_when_cancelled(cluster: EmbeddedCluster, run: Run) -> None:
    cluster.produce("orders", ["x"], partition=0)
    consumer, seen = AsyncConsumer(brokers=cluster.brokers, **SETTINGS), []

    async def note() -> None:
        seen.append((tenant.get(), handler_context().attempt))

    async def handle(_: Record) -> None:
        token = tenant.set("record")
        try:
            await asyncio.create_task(note())
            consumer.stop(0.1)
            await asyncio.Future()
        finally:
            await note()
            tenant.reset(token)
            seen.append("reset")

    run(consumer.run(handle))
    assert seen == [("record", 1), ("record", 1), "reset"]
