"""The wait for records on an event loop, in every way to consume."""

import asyncio
import os
import random
from contextlib import suppress

import pytest
from cursus_consumer import AsyncConsumer
from support import TIMEOUT, run_python, until
from ways import async_batch_loop, async_poll, async_record_loop


async def timed_poll(consumer, sink):
    while True:
        batch = await consumer.poll(10 * TIMEOUT)
        sink(batch)
        consumer.ack(batch)


async def handler(consumer, sink):
    await consumer.run(lambda record: sink([record]), ordering="key")


LOOPS = [async_poll, timed_poll, async_record_loop, async_batch_loop]
WAYS = [*LOOPS, handler]


class Reader:
    """Consumes in a task, and notes the offsets of partition 0."""

    def __init__(self, cluster, **settings):
        self.cluster = cluster
        self.consumer = AsyncConsumer(
            brokers=cluster.brokers, topic="orders", group_id="g", mode="streaming", **settings
        )
        self.offsets = []
        self.produced = 0

    async def start(self, way):
        """Return once the task has read a record and waits for more."""
        self.has_caught_up = asyncio.Event()
        self.task = asyncio.create_task(way(self.consumer, self.note))
        await self.read_burst(1)
        await asyncio.sleep(0.05)

    def note(self, records):
        self.offsets += [record.offset for record in records]
        if len(self.offsets) >= self.produced:
            self.has_caught_up.set()

    def fetched(self):
        return sum(partition.fetched for partition in self.consumer.stats().partitions.values())

    def produce(self, count):
        self.produced += count
        self.cluster.produce("orders", [b"order"] * count, partition=0)

    async def read_burst(self, count):
        self.has_caught_up.clear()
        self.produce(count)
        await asyncio.wait_for(self.has_caught_up.wait(), TIMEOUT)

    async def cancel(self):
        self.task.cancel()
        with suppress(asyncio.CancelledError):
            await self.task


@pytest.mark.parametrize("way", LOOPS)
def test_a_loop_that_blocks_during_a_wait_loses_its_partitions(cluster, run, way):
    async def main():
        reader = Reader(cluster, max_poll_interval_ms=1000)
        async with reader.consumer:
            await reader.start(way)
            reader.produce(1)
            until(lambda: not cluster.group("g").members, "the member has left")
            await reader.cancel()

    run(main())


@pytest.mark.parametrize("way", WAYS)
def test_a_wait_that_is_cancelled_after_its_wake_up_loses_nothing(cluster, run, way):
    async def main():
        reader = Reader(cluster)
        async with reader.consumer:
            await reader.start(way)
            reader.produce(1)
            until(lambda: reader.fetched() == 2, "the record has arrived")
            await reader.cancel()
            await reader.start(way)
            await reader.cancel()
        assert reader.offsets == [0, 1, 2]

    run(main())


WAITING = """
import asyncio
from cursus_consumer.testing import EmbeddedCluster

cluster = EmbeddedCluster()
cluster.create_topic("orders", 1)
consumer = AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g", enable_auto_commit=False)
loop = asyncio.new_event_loop()
loop.set_exception_handler(lambda *_: None)  # asyncio reports the task that is left pending.
loop.run_until_complete(consumer.start())
poll = loop.create_task(consumer.poll(600))
loop.run_until_complete(asyncio.sleep(0.05))
"""


def test_the_wait_of_a_closed_loop_takes_no_record():
    program = """
loop.close()
cluster.produce("orders", [b"order"])
print(len(asyncio.run(consumer.poll())))
"""
    assert run_python(WAITING + program) == "1"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="requires fork")
def test_a_forked_child_that_drops_a_wait_leaves_it_to_the_parent():
    program = """
if os.fork() == 0:
    poll.get_coro().close()
    os._exit(0)
_, status = os.wait()
cluster.produce("orders", [b"order"])
print(status, len(loop.run_until_complete(poll)))
"""
    assert run_python(WAITING + program) == "0 1"


def test_an_exit_during_a_wake_up_is_silent():
    assert run_python(WAITING + 'cluster.produce("orders", [b"order"])') == ""


@pytest.mark.second_tier
@pytest.mark.parametrize("way", [LOOPS[0], handler, *(pytest.param(way, marks=pytest.mark.deep) for way in LOOPS[1:])])
def test_no_wake_up_is_lost_in_ten_thousand_bursts(make_cluster, way):
    cluster = make_cluster(brokers=1, session_timeout_ms=600_000)
    cluster.create_topic("orders", 1)
    draws = random.Random(1)

    async def main():
        # A heartbeat or a commit could make up for a lost wake-up.
        reader = Reader(
            cluster, heartbeat_interval_ms=100_000, expected_session_timeout_ms=600_000, auto_commit_interval_ms=100_000
        )
        async with reader.consumer:
            await reader.start(way)
            for _ in range(10_000 // len(WAYS)):
                await asyncio.sleep(draws.choice([0, 0, 0.001]))
                await reader.read_burst(draws.randint(1, 3))
            await reader.cancel()
        assert sorted(reader.offsets) == list(range(reader.produced))

    asyncio.run(main())
