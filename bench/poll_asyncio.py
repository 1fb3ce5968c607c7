"""Read a topic once with asyncio, and print the measurements of poll.py and the event loop's delay."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable
from functools import partial

from cursus_consumer import AsyncConsumer, Batch, Record, serve_monitoring
from meter import Meter, parsed
from poll import NO_RECORDS, POLL_TIMEOUT, wait_for_records
from work import DELAYS, Work, calls, finisher, requests, settings_of


def steps(consumer: AsyncConsumer, name: str) -> tuple[Work, bool, Work]:
    """Return the work, whether its result must be awaited, and what finishes a record or batch."""
    request = requests(consumer).get(name)
    return request or calls(consumer)[name], request is not None, finisher(consumer, name)


async def loop(consumer: AsyncConsumer, name: str, records: int) -> None:
    work, is_request, finish = steps(consumer, name)
    async for record in consumer:
        if is_request:
            await work(record)
        else:
            work(record)
        finish(record)
        records -= 1
        if not records:
            break


async def poll(max_records: int | None, consumer: AsyncConsumer, name: str, records: int) -> None:
    work, is_request, finish = steps(consumer, name)
    while records > 0:
        batch = await consumer.poll(POLL_TIMEOUT, max_records=max_records)
        if not batch:
            raise SystemExit(NO_RECORDS)
        if is_request:
            await work(batch)
        else:
            work(batch)
        finish(batch)
        records -= len(batch)


async def batches(consumer: AsyncConsumer, name: str, records: int) -> None:
    work = calls(consumer)[name]
    async for batch in consumer.batches():
        work(batch)
        consumer.ack(batch)
        records -= len(batch)
        if records <= 0:
            break


async def run(consumer: AsyncConsumer, name: str, records: int) -> None:
    delay_of = DELAYS.get(name)
    work = calls(consumer)["value" if delay_of else name]

    async def handle(record: Record) -> None:
        nonlocal records
        records -= 1
        if not records:
            consumer.stop()
        if delay_of and (delay := delay_of(record)):
            await asyncio.sleep(delay)
        work(record)

    await consumer.run(handle)


async def run_batches(consumer: AsyncConsumer, name: str, records: int) -> None:
    work = calls(consumer)[name]

    async def handle(batch: Batch) -> None:
        nonlocal records
        work(batch)
        records -= len(batch)
        if records <= 0:
            consumer.stop()

    await consumer.run_batches(handle)


WAYS: dict[str, Callable[[AsyncConsumer, str, int], Awaitable[None]]] = {
    "loop": loop,
    "poll": partial(poll, None),
    "poll-one": partial(poll, 1),
    "batches": batches,
    "run": run,
    "run-batches": run_batches,
    "service": run,
}


async def record_delays(delays: list[float]) -> None:
    """Record the event loop's delay in milliseconds."""
    while True:
        begun = time.perf_counter()
        await asyncio.sleep(0.001)
        delays.append((time.perf_counter() - begun) * 1000 - 1)


async def main() -> None:
    """Measure one program."""
    arguments = parsed(__doc__, WAYS)
    async with AsyncConsumer(**settings_of(arguments)) as consumer:
        if arguments.way == "service":
            serve_monitoring(consumer, "127.0.0.1:0")
            consumer.stop_on_signals()
        await consumer.start(POLL_TIMEOUT)
        wait_for_records(consumer)
        delays: list[float] = []
        recording = asyncio.create_task(record_delays(delays))
        meter = Meter()
        await WAYS[arguments.way](consumer, arguments.work, arguments.records)
        measured = meter.stop(arguments.records)
        recording.cancel()
    if delays:
        measured["loop_delay_p99_ms"] = sorted(delays)[len(delays) * 99 // 100]
    print(json.dumps(measured))


if __name__ == "__main__":
    asyncio.run(main())
