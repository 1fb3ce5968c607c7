"""Each example survives a rebalance in the middle of a batch, and commits no record that failed."""

import asyncio
from collections.abc import Callable
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import AsyncConsumer, Batch, Consumer, HandlerFailedError, Record
from cursus_consumer.testing import EmbeddedCluster
from support import Background, until
from test_examples import load

pytestmark = pytest.mark.second_tier

Rebalance = Callable[[Consumer | AsyncConsumer], None]
BAD = b"\xff"


@pytest.fixture
def rebalance_once(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Rebalance:
    """Write five records. The first call lets another member join and leave, and waits for the new assignment."""
    cluster.produce("orders", ["1"] * 5, 0)

    def rebalance(consumer: Consumer | AsyncConsumer) -> None:
        if consumer.stats().rebalances == 0:
            with make_consumer() as other:
                other.start()
            until(lambda: consumer.stats().rebalances > 0 and len(consumer.assignment()) == 4, "it has rejoined")

    return rebalance


def test_the_tracing_example(cluster: EmbeddedCluster, group: str, rebalance_once: Rebalance) -> None:
    class Interrupted:
        """A consumer whose first batch is revoked before the example sees it."""

        def __init__(self, **settings: Any) -> None:
            self.consumer = Consumer(**settings | {"heartbeat_interval_ms": 50, "auto_commit_interval_ms": 50})

        def __getattr__(self, name: str) -> Any:
            return getattr(self.consumer, name)

        def __enter__(self) -> Interrupted:
            return self

        def __exit__(self, *_: object) -> None:
            self.consumer.close()

        def stop_on_signals(self) -> None:
            """Do nothing, because the example does not run on the main thread."""

        def poll(self, timeout: float | None = None) -> Batch:
            if batch := self.consumer.poll(timeout):
                rebalance_once(self.consumer)
            return batch

    def process(record: Record) -> str:
        return {b"1": "done"}[record.value]

    def stored() -> int:
        return cluster.committed(group, "orders").get(0, 0)

    example = load("tracing")
    vars(example).update(Consumer=Interrupted, process=process)
    running = Background(lambda: example.main(",".join(cluster.brokers), "orders", group))
    until(lambda: stored() == 5 or running.error, "the records are processed")
    cluster.produce("orders", [BAD, b"1"], 0)
    with pytest.raises((KeyError, UnicodeDecodeError, HandlerFailedError)) as raised:
        running.result()
    assert "xff" in str(raised.value.__cause__ or raised.value)
    assert stored() == 5


def test_the_web_worker(cluster: EmbeddedCluster, group: str, rebalance_once: Rebalance) -> None:
    cluster.produce("orders", [(BAD, "1"), "1"], 0)

    async def main() -> None:
        async with AsyncConsumer(
            brokers=cluster.brokers, topic="orders", group_id=group, heartbeat_interval_ms=50
        ) as consumer:
            worker = load("fastapi_worker").Worker(consumer)

            async def interrupted(record: Record) -> None:
                rebalance_once(consumer)
                await worker.process(record)

            await consumer.run(interrupted)

    with pytest.raises(HandlerFailedError) as raised:
        asyncio.run(main())
    assert isinstance(raised.value.__cause__, UnicodeDecodeError)
    assert cluster.committed(group, "orders") == {0: 5}
