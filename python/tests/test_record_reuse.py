"""Loops and handlers reuse the record objects that the application has dropped, which must never be observable."""

import asyncio
import random
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from typing import Any

import pytest
from conftest import MakeConsumer
from cursus_consumer import AsyncConsumer, Consumer, Record
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, until

COUNT = 2000
Visit = Callable[[Record], bool]


@pytest.fixture(autouse=True)
def records(cluster: EmbeddedCluster) -> None:
    for partition in range(2):
        cluster.produce("orders", [(f"k{i}", f"{partition}:{i}") for i in range(COUNT // 2)], partition=partition)


def check(record: Record) -> None:
    assert (record.key, record.value) == (b"k%d" % record.offset, b"%d:%d" % (record.partition, record.offset))
    assert record.value is record.value and type(record) is Record


def loop(settings: dict[str, Any], visit: Visit) -> None:
    with Consumer(**settings) as consumer:
        for record in consumer:
            if visit(record):
                break
            consumer.ack(record)


def handler(settings: dict[str, Any], visit: Visit) -> None:
    with Consumer(**settings) as consumer:
        consumer.run(lambda record: consumer.stop() if visit(record) else None, concurrency=1)


async def async_loop(settings: dict[str, Any], visit: Visit) -> None:
    async with AsyncConsumer(**settings) as consumer:
        async for record in consumer:
            if visit(record):
                break
            consumer.ack(record)


async def async_handler(settings: dict[str, Any], visit: Visit) -> None:
    async with AsyncConsumer(**settings) as consumer:
        await consumer.run(lambda record: consumer.stop() if visit(record) else None)


@pytest.mark.parametrize("consume", [loop, handler, async_loop, async_handler])
def test_kept_records_do_not_change_and_reused_ones_show_nothing_of_earlier_ones(
    cluster: EmbeddedCluster, group: str, consume: Any
) -> None:
    choices, kept, briefly_kept, seen = random.Random(1), {}, [], []

    def visit(record: Record) -> bool:
        seen.append((record.partition, record.offset))
        if choices.random() < 0.5:
            check(record)
        if choices.random() < 0.1:
            kept[seen[-1]] = record
        # These are dropped after one or two further records, just when they could be reused.
        for position, earlier in briefly_kept:
            assert (earlier.partition, earlier.offset) == position
        briefly_kept[:] = [entry for entry in [*briefly_kept[-1:], (seen[-1], record)] if choices.random() < 0.3]
        return len(seen) == COUNT

    if coroutine := consume({"brokers": cluster.brokers, "topic": "orders", "group_id": group}, visit):
        asyncio.run(asyncio.wait_for(coroutine, TIMEOUT))
    assert sorted(seen) == [(partition, offset) for partition in range(2) for offset in range(COUNT // 2)]
    assert len(kept) > 100
    for position, record in kept.items():
        assert (record.partition, record.offset) == position
        check(record)


def test_a_reassigned_class_does_not_carry_over_to_later_records(consumer: Consumer) -> None:
    tagged, classes = type("Tagged", (Record,), {"__slots__": ()}), set()
    for record in islice(consumer, 200):
        classes.add(type(record))
        # Some builds make the class immutable.
        with suppress(TypeError):
            record.__class__ = tagged
    assert classes == {Record}


def test_threads_that_share_an_iterator_get_distinct_records(consumer: Consumer) -> None:
    shared = iter(consumer)

    def read(_: int) -> tuple[int, int]:
        record = next(shared)
        check(record)
        return record.partition, record.offset

    with ThreadPoolExecutor(4) as threads:
        assert len(set(threads.map(read, range(COUNT), timeout=TIMEOUT))) == COUNT


@pytest.mark.parametrize("uses_handler", [False, True])
def test_an_idle_consumer_keeps_no_records_for_reuse(make_consumer: MakeConsumer, uses_handler: bool) -> None:
    consumer, seen = make_consumer(), []

    def process(record: Record) -> None:
        seen.append(record.offset)
        consumer.ack(record)

    def consume() -> None:
        if uses_handler:
            consumer.run(lambda record: seen.append(record.offset))
        else:
            # `map` has no loop variable that would keep the last record.
            list(map(process, consumer))

    with ThreadPoolExecutor(1) as thread:
        consuming = thread.submit(consume)
        try:
            until(lambda: len(seen) == COUNT and consumer.stats().held_bytes == 0, "all fetch responses are freed")
        finally:
            consumer.stop()
        consuming.result(TIMEOUT)
