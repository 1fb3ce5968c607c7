"""A Python service that takes 50 ms for each record. Its arguments are the way to consume and the kind of work."""

import asyncio
import re
import subprocess
import sys
import threading
import time
from itertools import count

from cursus_consumer import AsyncConsumer, Consumer, load_settings, serve_monitoring, to_thread

CALL_SECONDS = 0.05

calls = count()
connections = threading.Semaphore(4)


def compute(_record):
    end = time.thread_time() + CALL_SECONDS
    while time.thread_time() < end:
        sum(range(1000))


def wait(_record):
    time.sleep(CALL_SECONDS)


def read_then_compute(record):
    time.sleep(0.001)
    compute(record)


def compute_in_subprocess(_record):
    subprocess.run([sys.executable, "-S", "-c", "sum(range(3_000_000))"], check=True)


def use_small_pool(_record):
    with connections:
        time.sleep(CALL_SECONDS)


def hang_once(_record):
    if next(calls) == 100:
        threading.Event().wait()


def hang_then_keep_the_gil(_record):
    if next(calls) == 100:
        threading.Event().wait(30)
        re.fullmatch("(a+)+b", "a" * 100)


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
                consumer.ack(record)


if __name__ == "__main__":
    main(*sys.argv[1:])
