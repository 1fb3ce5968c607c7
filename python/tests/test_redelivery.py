"""No record is committed unless it was processed: nack, the commit modes, and loops that read ahead."""

import asyncio
from collections import deque
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from itertools import islice
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import AsyncConsumer, Batch, Consumer, Record
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, poll_records, positions, start_python, until


@pytest.fixture
def acking(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> Consumer:
    """A consumer in ack mode, with 100 records in partition 0."""
    cluster.produce("orders", ["v"] * 100, 0)
    return make_consumer(commit_mode="ack")


def process(record: Record) -> Record:
    if record.offset == 30:
        raise KeyError(record.offset)
    return record


@pytest.mark.parametrize("mode", ["auto", "manual", "ack"])
@pytest.mark.parametrize(("failed", "first"), [(lambda batch: batch[3], 3), (lambda batch: batch, 0), (list, 0)])
def test_nack_redelivers_in_every_partition(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, mode: str, failed: Callable[[Batch], Any], first: int
) -> None:
    cluster.fill("orders", 40, 1)
    consumer = make_consumer(commit_mode=mode)
    consumer.start(TIMEOUT)
    until(lambda: sum(each.fetched for each in consumer.stats().partitions.values()) == 40, "all are fetched")
    batch = consumer.poll(TIMEOUT)
    assert len(batch) == 40
    consumer.nack(failed(batch))
    assert positions(poll_records(consumer, 40 - first)) == positions(batch[first:])


def test_ack_mode_commits_only_acknowledged_records(cluster: EmbeddedCluster, acking: Consumer, group: str) -> None:
    records = poll_records(acking, 100)
    acking.commit()
    assert not any(cluster.committed(group, "orders").values())
    for several in (Batch(records[:2]), records[2:4], deque(records[4:6]), set(records[7:]), ()):
        acking.ack(several)
    acking.commit(records)
    assert cluster.committed(group, "orders") == {0: 6}
    stats = acking.stats()
    assert stats.partitions[records[0].topic_partition].unacknowledged_offset == 6
    assert stats.oldest_unacknowledged_seconds is not None
    wrong: Any
    for wrong in (None, "", [1], iter(records), acking):
        with pytest.raises(TypeError, match="a list of records"):
            acking.ack(wrong)


def by_record(consumer: Consumer) -> None:
    for record in consumer:
        consumer.ack(process(record))


def by_batch(consumer: Consumer) -> None:
    for batch in consumer.batches():
        for record in batch:
            consumer.ack(process(record))


def in_chunks(consumer: Consumer) -> None:
    while chunk := list(islice(consumer, 10)):
        consumer.ack([process(record) for record in chunk])


def in_a_pool(consumer: Consumer) -> None:
    with ThreadPoolExecutor(4) as executor:
        for record in executor.map(process, islice(consumer, 100)):
            consumer.ack(record)


@pytest.mark.parametrize("loop", [by_record, by_batch, in_chunks, in_a_pool])
def test_the_next_loop_starts_with_the_failed_record(acking: Consumer, loop: Callable[[Consumer], None]) -> None:
    # The traceback stays alive, as it does in an except block.
    with pytest.raises(KeyError) as raised:
        loop(acking)
    acking.commit()
    assert acking.committed(0) == next(iter(acking)).offset == raised.value.args[0]


def test_async_loops_neither_skip_nor_commit_a_failed_record(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["v"] * 100, 0)

    async def main() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g", commit_mode="ack") as consumer:
            with pytest.raises(KeyError):
                async for record in consumer:
                    consumer.ack(process(record))
            shared = aiter(consumer)

            async def step() -> None:
                consumer.ack(process(await anext(shared)))

            outcomes = await asyncio.gather(*(step() for _ in range(70)), return_exceptions=True)
            assert [error.args for error in outcomes if error] == [(30,)]

    asyncio.run(main())
    assert cluster.committed("g", "orders") == {0: 30}


def test_a_forgotten_ack_is_reported_without_configuration(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", ["v"] * 10, 2)
    program = """
        with Consumer(brokers=sys.argv[1], commit_mode="ack", max_poll_interval_ms=2000, **SETTINGS) as consumer:
            for record in consumer:
                if record.offset != 7:
                    consumer.ack(record)
    """
    with start_python(program, cluster.brokers[0]) as running:
        try:
            assert running.stderr is not None
            warning = running.stderr.readline()
            assert "orders-2" in warning and "offset 7" in warning
        finally:
            running.kill()
