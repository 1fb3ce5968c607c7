"""Deserializers and callbacks that raise StopIteration, are coroutines, or outlast a timeout."""

import asyncio
from collections.abc import Callable, Iterator
from operator import attrgetter

import pytest
from conftest import MakeConsumer
from cursus_consumer import AsyncConsumer, Consumer, RebalancingError
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

each_stop = pytest.mark.parametrize("stop", [StopIteration, StopAsyncIteration])


def raising(error: type[Exception]) -> Callable[..., None]:
    def fail(*_: object) -> None:
        raise error

    return fail


def async_consumer(cluster: EmbeddedCluster) -> AsyncConsumer:
    return AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g", heartbeat_interval_ms=50)


@each_stop
@pytest.mark.parametrize("part", ["key", "value"])
def test_a_deserializer_cannot_end_a_loop(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, part: str, stop: type[Exception]
) -> None:
    cluster.produce("orders", [("k", "v")])
    batch = make_consumer(**{f"{part}_deserializer": raising(stop)}).poll(TIMEOUT)
    with pytest.raises(RuntimeError, match=f"a deserializer raised {stop.__name__}") as raised:
        list(map(attrgetter(part), batch))
    assert isinstance(raised.value.__cause__, stop)
    with pytest.raises(RuntimeError, match="a deserializer raised"):
        getattr(batch, f"{part}s")()


@each_stop
def test_a_callback_cannot_end_a_loop(cluster: EmbeddedCluster, consumer: Consumer, stop: type[Exception]) -> None:
    consumer.on_assigned(raising(stop))
    with pytest.raises(RuntimeError, match=f"callback raised {stop.__name__}"):
        next(iter(consumer), None)

    async def main() -> None:
        other = async_consumer(cluster)
        other.on_assigned(raising(stop))
        async with other:
            await anext(aiter(other), None)

    with pytest.raises(RuntimeError, match=f"callback raised {stop.__name__}"):
        asyncio.run(main())


def test_the_sync_consumer_runs_an_async_callback(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["a", "b"], 0)

    @consumer.on_assigned
    async def skip_one(*_: object) -> None:
        await asyncio.sleep(0.001)
        consumer.seek(0, 1)

    assert consumer.poll(TIMEOUT).values() == [b"b"]


def test_a_callback_that_cannot_run_raises(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["a"])
    consumer.on_assigned(lambda *_: asyncio.sleep(0))

    @consumer.on_revoked
    def generator(*_: object) -> Iterator[None]:
        yield

    async def main() -> None:
        for _ in range(2):
            with pytest.raises(TypeError, match="use AsyncConsumer"):
                consumer.poll(TIMEOUT)

    asyncio.run(main())
    assert consumer.poll(TIMEOUT)
    with pytest.raises(TypeError, match="remove its yield"):
        consumer.close()


def test_poll_keeps_its_timeout_while_on_revoked_waits(cluster: EmbeddedCluster) -> None:
    async def main() -> None:
        entered, release = asyncio.Event(), asyncio.Event()
        async with async_consumer(cluster) as consumer:

            @consumer.on_revoked
            async def revoked(*_: object) -> None:
                if not entered.is_set():
                    entered.set()
                    await release.wait()
                    raise KeyError("late")

            await consumer.start()
            await consumer.poll(0)
            cluster.expire_member("g", consumer.stats().member or "")
            while not entered.is_set():
                assert not await consumer.poll(0.02)
            cluster.produce("orders", ["a"])
            assert not await consumer.poll(0.02)
            release.set()
            for error in (KeyError, RebalancingError):
                with pytest.raises(error):
                    await consumer.poll()
            assert (await consumer.poll()).values() == [b"a"]

    asyncio.run(main())


@pytest.mark.parametrize("waiting", ["assigned", "revoked"])
def test_close_keeps_its_timeout_and_loses_no_event(cluster: EmbeddedCluster, waiting: str) -> None:
    async def main() -> None:
        release, finished = asyncio.Event(), asyncio.Queue[str]()

        async def handle(event: str) -> None:
            if event == waiting:
                await release.wait()
            finished.put_nowait(event)

        consumer = async_consumer(cluster)
        consumer.on_assigned(lambda *_: handle("assigned"))
        consumer.on_revoked(lambda *_: handle("revoked"))
        await consumer.start()
        await consumer.poll(0.02)
        await consumer.close(0.1)
        release.set()
        assert [await finished.get(), await finished.get()] == ["assigned", "revoked"]

    asyncio.run(main())
