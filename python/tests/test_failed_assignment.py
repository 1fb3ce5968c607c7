"""A busy run handles no record of the partitions whose `on_assigned` has failed."""

import asyncio
from contextlib import suppress

import pytest
from cursus_consumer import AsyncConsumer, RebalancingError


def test_a_busy_run_leaves_the_new_partitions_alone(make_cluster, run):
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 2)
    cluster.fill("orders", 200_000, 10)
    settings = {"brokers": cluster.brokers, "topic": "orders", "group_id": "g", "group_protocol": "cooperative"}
    settings |= {"commit_mode": "manual", "heartbeat_interval_ms": 50}
    handled = set()
    kept = set()
    committed_before = {}

    async def handle(record):
        handled.add(record.partition)
        await asyncio.sleep(0)

    async def assigned(consumer, partitions):
        if not kept:
            return
        while not consumer.stats().partitions[partitions[0]].buffered_bytes:
            await asyncio.sleep(0.01)
        raise OSError("the database is down")

    async def main():
        async with AsyncConsumer(**settings) as other, AsyncConsumer(**settings) as busy:
            await other.start()
            busy.on_assigned(assigned)
            running = asyncio.create_task(busy.run(handle, concurrency=1))
            # Either member may own both partitions at first.
            while not (handled and len(busy.assignment()) == len(other.assignment()) == 1):
                with suppress(RebalancingError):
                    await other.poll(0, max_records=1)
                await asyncio.sleep(0.01)
            kept.update(name.partition for name in busy.assignment())
            committed_before.update(cluster.committed("g", "orders"))
            handled.clear()
            await other.close()
            with pytest.raises(OSError, match="the database is down"):
                await running

    run(main())
    assert handled == kept
    committed = cluster.committed("g", "orders")
    assert {partition for partition in committed if committed[partition] != committed_before.get(partition)} == kept
