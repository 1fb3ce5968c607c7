"""Read a topic once from Python, and print the same measurements as the Rust programs."""

import argparse
import asyncio
import itertools
import json
import resource
import threading
import time
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from typing import Any

from cursus_consumer import AsyncConsumer, Batch, Consumer, Record, handler_context

# An empty poll of this length fails the benchmark.
POLL_TIMEOUT = 10.0
CONCURRENCY, DELAY = 256, 0.01
# The options of each handler that parses JSON.
HANDLERS: dict[str, Any] = {
    "handler": {},
    "timeout": {"handler_timeout": 30},
    "key": {"ordering": "key", "concurrency": 64},
    "key-timeout": {"ordering": "key", "concurrency": 64, "handler_timeout": 30},
    "unordered": {"ordering": "none", "concurrency": 64},
}
# The concurrency of each handler that parses JSON three times.
CPU_BOUND = {"cpu-key": 64, "cpu-key-serial": 1}
# The other programs use the default commit mode.
SETTINGS: dict[str, Any] = {"ack": {"commit_mode": "ack"}}


class Meter:
    """A measurement in progress. It starts after the first batch, which is not counted."""

    def __init__(self) -> None:
        self.usage = resource.getrusage(resource.RUSAGE_SELF)
        self.begun = time.perf_counter()

    def stop(self, records: int) -> dict[str, float]:
        """Return the resources used since the start."""
        seconds = time.perf_counter() - self.begun
        before, now = self.usage, resource.getrusage(resource.RUSAGE_SELF)
        return {
            "records": records,
            "seconds": seconds,
            "user_seconds": now.ru_utime - before.ru_utime,
            "system_seconds": now.ru_stime - before.ru_stime,
            "page_faults": now.ru_minflt - before.ru_minflt,
            "waits": now.ru_nvcsw - before.ru_nvcsw,
            "peak_bytes": now.ru_maxrss * 1024,
        }


def poll(consumer: Consumer) -> Batch:
    """Take the next batch."""
    batch = consumer.poll(timeout=POLL_TIMEOUT)
    if not batch:
        raise SystemExit(f"no records arrived within {POLL_TIMEOUT} s: {consumer.stats()}")
    return batch


def batches(consumer: Consumer, records: int) -> None:
    """Poll, and only count the records."""
    while records > 0:
        batch = poll(consumer)
        consumer.ack(batch)
        records -= len(batch)


def arrow(consumer: Consumer, records: int) -> None:
    """Poll, and take the batch as columns."""
    while records > 0:
        batch = poll(consumer)
        batch.__arrow_c_array__()
        consumer.ack(batch)
        records -= len(batch)


def values(consumer: Consumer, records: int) -> None:
    """Poll, and take all values at once."""
    while records > 0:
        batch = poll(consumer)
        records -= len(batch.values())
        consumer.ack(batch)


def one_by_one(consumer: Consumer, records: int) -> None:
    """Poll, and take every record's value."""
    while records > 0:
        batch = poll(consumer)
        for record in batch:
            _ = record.value
        consumer.ack(batch)
        records -= len(batch)


def iterate(consumer: Consumer, records: int) -> None:
    """Iterate over the consumer, and read and acknowledge every record."""
    for record in consumer:
        _ = record.value
        consumer.ack(record)
        records -= 1
        if not records:
            break


def parse(consumer: Consumer, records: int) -> None:
    """Iterate over the consumer, and parse every value."""
    for record in consumer:
        json.loads(record.value)
        consumer.ack(record)
        records -= 1
        if not records:
            break


def batch_handler(consumer: Consumer, records: int) -> None:
    """Run a batch handler that parses every value."""

    def handle(batch: Batch) -> None:
        nonlocal records
        for record in batch:
            json.loads(record.value)
        records -= len(batch)
        if records <= 0:
            consumer.stop()

    consumer.run_batches(handle)


def handler(options: Any, consumer: Consumer, records: int) -> None:
    """Run a handler that parses the value."""
    countdown = itertools.count(records - 1, -1)

    def handle(record: Record) -> None:
        json.loads(record.value)
        if not next(countdown):
            consumer.stop()

    consumer.run(handle, **options)


def cpu_bound_loop(consumer: Consumer, records: int) -> None:
    """Iterate over the consumer, and parse every value three times."""
    for record in consumer:
        for _ in range(3):
            json.loads(record.value)
        consumer.ack(record)
        records -= 1
        if not records:
            break


def cpu_bound_handler(concurrency: int, consumer: Consumer, records: int) -> None:
    """Run a keyed handler that parses the value three times."""
    countdown = itertools.count(records - 1, -1)

    def handle(record: Record) -> None:
        for _ in range(3):
            json.loads(record.value)
        if not next(countdown):
            consumer.stop()

    consumer.run(handle, ordering="key", concurrency=concurrency)


def bad_records(retries: int, consumer: Consumer, records: int) -> None:
    """Run a keyed handler that parses the value, and fails on one order in 50. Those go to a dead-letter topic."""
    countdown = itertools.count(records - 1, -1)

    def handle(record: Record) -> None:
        is_bad = json.loads(record.value)["customer"] % 50 == 0
        is_last_call = not is_bad or handler_context().attempt > retries
        if is_last_call and not next(countdown):
            consumer.stop()
        if is_bad:
            raise ValueError("the customer is unknown")

    consumer.run(
        handle,
        ordering="key",
        concurrency=64,
        max_retries=retries,
        max_consecutive_failures=0,
        dead_letter_topic=f"{consumer.assignment()[0].topic}.failed",
    )


async def async_iterate(consumer: AsyncConsumer, records: int) -> None:
    """Iterate on an event loop, and acknowledge every record."""
    async for record in consumer:
        _ = record.value
        consumer.ack(record)
        records -= 1
        if not records:
            break


async def async_parse(consumer: AsyncConsumer, records: int) -> None:
    """Iterate on an event loop, and parse every value."""
    async for record in consumer:
        json.loads(record.value)
        consumer.ack(record)
        records -= 1
        if not records:
            break


async def async_batch_handler(consumer: AsyncConsumer, records: int) -> None:
    """Run a coroutine batch handler that parses every value."""

    async def handle(batch: Batch) -> None:
        nonlocal records
        for record in batch:
            json.loads(record.value)
        records -= len(batch)
        if records <= 0:
            consumer.stop()

    await consumer.run_batches(handle)


async def async_handler(options: Any, consumer: AsyncConsumer, records: int) -> None:
    """Run a coroutine handler that parses the value."""

    async def handle(record: Record) -> None:
        nonlocal records
        json.loads(record.value)
        records -= 1
        if not records:
            consumer.stop()

    await consumer.run(handle, **options)


async def slow(consumer: AsyncConsumer, records: int) -> None:
    """Run a handler that waits, ordered by key."""

    async def handle(_: Record) -> None:
        nonlocal records
        await asyncio.sleep(DELAY)
        records -= 1
        if not records:
            consumer.stop()

    await consumer.run(handle, ordering="key", concurrency=CONCURRENCY)


async def tasks(_: AsyncConsumer, records: int) -> None:
    """Perform the same waits without using the consumer."""
    remaining = iter(range(records))

    async def work() -> None:
        for _ in remaining:
            await asyncio.sleep(DELAY)

    await asyncio.gather(*(work() for _ in range(CONCURRENCY)))


ASYNC: dict[str, Callable[[AsyncConsumer, int], Awaitable[None]]] = {
    "async-iterate": async_iterate,
    "async-ack": async_iterate,
    "async-parse": async_parse,
    "async-batch-handler": async_batch_handler,
    **{f"async-{name}": partial(async_handler, options) for name, options in HANDLERS.items()},
    "slow": slow,
    "tasks": tasks,
}


def finish_first(consumer: Consumer | AsyncConsumer, batch: Batch) -> int:
    """Finish the first batch, which is not measured, so that no run repeats it. Return its size."""
    consumer.ack(batch)
    return len(batch)


async def delays(found: list[float]) -> None:
    """Record the event loop's delay in milliseconds."""
    while True:
        begun = time.perf_counter()
        await asyncio.sleep(0.001)
        found.append((time.perf_counter() - begun) * 1000 - 1)


async def measure(program: Callable[[AsyncConsumer, int], Awaitable[None]], records: int, settings: Any) -> Any:
    """Measure an asyncio program and the event loop's delay."""
    async with AsyncConsumer(**settings) as consumer:
        left = records - finish_first(consumer, await consumer.poll(timeout=POLL_TIMEOUT))
        found: list[float] = []
        meter, beside = Meter(), asyncio.create_task(delays(found))
        await program(consumer, left)
        measured = meter.stop(left)
        beside.cancel()
    return measured | {"loop_delay_p99_ms": sorted(found)[len(found) * 99 // 100]}


PROGRAMS: dict[str, Callable[[Consumer, int], None]] = {
    "batches": batches,
    "arrow": arrow,
    "values": values,
    "records": one_by_one,
    "iterate": iterate,
    "ack": iterate,
    "batch-handler": batch_handler,
    "parse": parse,
    **{name: partial(handler, options) for name, options in HANDLERS.items()},
    "cpu-loop": cpu_bound_loop,
    **{name: partial(cpu_bound_handler, concurrency) for name, concurrency in CPU_BOUND.items()},
    "bad": partial(bad_records, 0),
    "bad-retries": partial(bad_records, 3),
}


def scraper(consumer: Consumer) -> threading.Thread:
    """Register the metrics, and return a thread that scrapes them at its start and then every second."""
    from cursus_consumer.prometheus import register_metrics
    from prometheus_client import generate_latest

    def scrape() -> None:
        while True:
            generate_latest()
            time.sleep(1)

    register_metrics(consumer)
    return threading.Thread(target=scrape, daemon=True)


def parsed(programs: Iterable[str]) -> argparse.Namespace:
    """Read the command line."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", choices=programs)
    parser.add_argument("--brokers", required=True)
    parser.add_argument("--topic", required=True)
    parser.add_argument("--records", type=int, required=True)
    parser.add_argument("--batch", type=int, default=8192)
    parser.add_argument("--group", required=True)
    parser.add_argument("--most", type=int, default=500, help="how many records a poll returns at most")
    parser.add_argument("--metrics", action="store_true", help="scrape a blocking consumer's metrics meanwhile")
    return parser.parse_args()


def main() -> None:
    """Measure one program."""
    arguments = parsed([*PROGRAMS, *ASYNC])
    settings: Any = {
        "brokers": arguments.brokers.split(","),
        "topic": arguments.topic,
        "group_id": arguments.group,
        "fetch_batch_size": arguments.batch,
        "max_poll_records": arguments.most,
        **SETTINGS.get(arguments.program.removeprefix("async-"), {}),
    }
    if arguments.program in ASYNC:
        print(json.dumps(asyncio.run(measure(ASYNC[arguments.program], arguments.records, settings))))
        return
    program = PROGRAMS[arguments.program]
    with Consumer(**settings) as consumer:
        scrapes = scraper(consumer) if arguments.metrics else None
        left = arguments.records - finish_first(consumer, poll(consumer))
        meter = Meter()
        if scrapes:
            scrapes.start()
        program(consumer, left)
        measured = meter.stop(left)
    print(json.dumps(measured))


if __name__ == "__main__":
    main()
