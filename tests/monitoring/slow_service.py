"""A Python service that takes 50 ms for each record. Its arguments are the way to consume and the kind of work."""

import asyncio
import sys
import time

from cursus_consumer import AsyncConsumer, Consumer, load_settings, serve_monitoring, to_thread

CALL_SECONDS = 0.05


def compute(_record):
    end = time.thread_time() + CALL_SECONDS
    while time.thread_time() < end:
        sum(range(1000))


def wait(_record):
    time.sleep(CALL_SECONDS)


def block_briefly(_record):
    time.sleep(0.002)


async def await_io(_record):
    await asyncio.sleep(CALL_SECONDS)


async def use_to_thread(record):
    await to_thread(wait, record)


def announce(consumer):
    server = serve_monitoring(consumer, "127.0.0.1:0")
    print(f"Listening on {server.address}", flush=True)


async def run_on_asyncio(work):
    async with AsyncConsumer(**load_settings()) as consumer:
        announce(consumer)
        await consumer.run(work)


def main(way, name):
    work = globals()[name]
    if way == "asyncio":
        asyncio.run(run_on_asyncio(work))
        return
    with Consumer(**load_settings()) as consumer:
        announce(consumer)
        if way == "threads":
            consumer.run(work)
        elif way == "processes":
            consumer.run(work, processes=1)
        else:
            for record in consumer:
                work(record)


if __name__ == "__main__":
    main(*sys.argv[1:])
