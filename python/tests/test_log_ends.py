"""Listing partitions, seeking to their ends, and cancelling such queries."""

import asyncio

import pytest
from cursus_consumer import AsyncConsumer, BrokerResponseError, Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import partitions


def test_partitions_are_listed_and_moved_to_their_ends(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.fill("orders", 40, 1)
    cluster.delete_records("orders", 1, 4)
    assert consumer.partitions_for("orders") == partitions(0, 1, 2, 3)
    with pytest.raises(BrokerResponseError, match="missing"):
        consumer.partitions_for("missing")
    consumer.seek_to_end()
    consumer.seek_to_beginning(1)
    assert [consumer.position(partition) for partition in range(4)] == [10, 4, 10, 10]

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders") as other:
            other.assign(await other.partitions_for("orders"))
            await other.seek_to_end()
            await other.seek_to_beginning([0, 1])
            assert [other.position(partition) for partition in range(4)] == [0, 4, 10, 10]

    asyncio.run(main())


def test_cancelled_queries_are_not_sent_after_an_outage() -> None:
    async def main(cluster: EmbeddedCluster) -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="t", retry_backoff_max_ms=100) as consumer:
            consumer.assign([0])
            await consumer.start()
            cluster.kill_broker(0)
            calls = (asyncio.wait_for(consumer.lag(), 0.1) for _ in range(200))
            assert all(isinstance(each, TimeoutError) for each in await asyncio.gather(*calls, return_exceptions=True))
            cluster.clear_requests()
            cluster.restart_broker(0)
            await consumer.lag()
            await consumer.poll(0.3)

    with EmbeddedCluster(brokers=1) as cluster:
        cluster.create_topic("t", 1)
        asyncio.run(main(cluster))
        assert sum(request.command == "LIST_OFFSETS" for request in cluster.requests()) < 10
