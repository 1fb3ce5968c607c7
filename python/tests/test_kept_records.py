"""A few records that the application keeps must not keep their fetch responses in memory, and must still work."""

import asyncio
import random
from collections.abc import Callable
from itertools import islice
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import AsyncConsumer, Consumer, Record
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, fetched, until

COUNT, SIZE = 20_000, 1_000
# The last responses wait for further records before they are freed.
MAX_HELD_BYTES = COUNT * SIZE // 4
Visit = Callable[[Record], None]


def value_at(offset: int) -> bytes:
    return b"%d" % offset + b"." * SIZE


@pytest.fixture
def settings(cluster: EmbeddedCluster, group: str) -> dict[str, Any]:
    cluster.produce("orders", [(f"k{i}", value_at(i)) for i in range(COUNT)], partition=0)
    # A small buffer spreads the records over many responses.
    reading = {"stop_at_end": True, "max_buffered_bytes": 4 << 20}
    return {"brokers": cluster.brokers, "topic": "orders", "group_id": group, **reading}


def loop(settings: dict[str, Any], visit: Visit) -> int:
    with Consumer(**settings) as consumer:
        for record in consumer:
            visit(record)
            consumer.ack(record)
    return consumer.stats().held_bytes


def deserializing_loop(settings: dict[str, Any], visit: Visit) -> int:
    return loop({**settings, "value_deserializer": bytes}, visit)


def batch_loop(settings: dict[str, Any], visit: Visit) -> int:
    with Consumer(**settings) as consumer:
        for batch in consumer.batches():
            for record in batch:
                visit(record)
            consumer.ack(batch)
    return consumer.stats().held_bytes


def handler(settings: dict[str, Any], visit: Visit) -> int:
    with Consumer(**settings) as consumer:
        consumer.run(visit)
    return consumer.stats().held_bytes


def keyed_handler(settings: dict[str, Any], visit: Visit) -> int:
    with Consumer(**settings) as consumer:
        consumer.run(visit, ordering="key")
    return consumer.stats().held_bytes


def async_loop(settings: dict[str, Any], visit: Visit) -> int:
    async def consume() -> int:
        async with AsyncConsumer(**settings) as consumer:
            async for record in consumer:
                visit(record)
                consumer.ack(record)
        return consumer.stats().held_bytes

    return asyncio.run(asyncio.wait_for(consume(), TIMEOUT))


def check(record: Record) -> None:
    assert (record.topic, record.partition) == ("orders", 0)
    assert (record.key, record.value) == (b"k%d" % record.offset, value_at(record.offset))


@pytest.mark.second_tier
@pytest.mark.parametrize("consume", [loop, deserializing_loop, batch_loop, handler, keyed_handler, async_loop])
def test_a_few_kept_records_do_not_hold_their_responses(settings: dict[str, Any], consume: Any) -> None:
    kept = {}

    def keep_a_few(record: Record) -> None:
        if record.offset % 50 == 0:
            kept[record.offset] = record

    assert consume(settings, keep_a_few) < MAX_HELD_BYTES
    assert len(kept) == COUNT // 50
    for offset, record in kept.items():
        assert record.offset == offset
        check(record)


@pytest.mark.second_tier
def test_a_cache_frees_the_responses_whose_records_it_has_mostly_replaced(settings: dict[str, Any]) -> None:
    choices, latest = random.Random(1), {}

    def keep_the_latest(record: Record) -> None:
        # Every response has a rare key, and each record is kept until the next of its key.
        is_rare = record.offset % 100 == 0
        latest[record.offset if is_rare else -choices.randint(1, 100)] = record

    assert loop(settings, keep_the_latest) < MAX_HELD_BYTES
    for record in latest.values():
        check(record)


@pytest.mark.second_tier
@pytest.mark.parametrize("later", ["values", "empty polls", "close"])
def test_a_pruned_cache_frees_its_responses_although_no_further_record_object_is_made(
    cluster: EmbeddedCluster, settings: dict[str, Any], later: str
) -> None:
    with Consumer(**{**settings, "stop_at_end": False, "commit_mode": "manual"}) as consumer:
        kept = list(islice(consumer, COUNT))[::100]
        assert consumer.stats().held_bytes > COUNT * SIZE * 0.9
        if later == "values":
            cluster.produce("orders", [value_at(0)] * 2_000, partition=0)
            while consumer.position(0) < COUNT + 2_000:
                consumer.poll(TIMEOUT).values()
        elif later == "empty polls":
            until(lambda: not consumer.poll(0.01) and consumer.stats().held_bytes < MAX_HELD_BYTES, "a sweep")
        else:
            consumer.close()
        assert consumer.stats().held_bytes < MAX_HELD_BYTES
    for record in kept:
        check(record)


@pytest.mark.second_tier
def test_records_that_came_twice_do_not_hold_their_responses(settings: dict[str, Any]) -> None:
    kept, retried = [], set()
    with Consumer(**settings) as consumer:
        for record in consumer:
            if record.offset % 100 == 0:
                kept.append(record)
                if record.offset not in retried:
                    retried.add(record.offset)
                    consumer.nack(record)
                    continue
            consumer.ack(record)
    assert len(kept) == 2 * COUNT // 100
    assert consumer.stats().held_bytes < MAX_HELD_BYTES


def test_a_copied_record_is_still_itself_and_can_be_committed(
    cluster: EmbeddedCluster, settings: dict[str, Any], group: str
) -> None:
    with Consumer(**{**settings, "stop_at_end": False, "commit_mode": "ack"}) as consumer:
        records = iter(consumer)
        for record in islice(records, 5_000):
            consumer.ack(record)
        kept = next(records)
        del record
        before = (kept.detach(), hash(kept), kept.details(), repr(kept))
        held_with_response = consumer.stats().held_bytes
        for _ in islice(records, COUNT - 5_001):
            pass
        assert (kept, hash(kept), kept.details(), repr(kept)) == before
        consumer.ack(kept)
        consumer.commit()
        assert cluster.committed(group, "orders")[0] == 5_001

        held = consumer.stats().held_bytes
        del kept
        assert SIZE < held - consumer.stats().held_bytes < 2 * SIZE < held_with_response, "it had a copy of its own"


def test_records_that_are_all_kept_are_not_copied(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 4_000, SIZE)
    consumer = make_consumer()
    fetched(cluster, consumer, "orders")
    kept = []
    for record in islice(consumer, 4_000):
        kept.append(record)
        consumer.ack(record)

    held = consumer.stats().held_bytes
    del kept[::2]
    assert consumer.stats().held_bytes > 0.99 * held, "the others still share those responses"
