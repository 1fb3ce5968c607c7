"""`close` after `stop` never waits for its own caller, and the interpreter exits."""

import asyncio
import os
import signal
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextvars import copy_context

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import AsyncConsumer, Consumer, handler_context
from support import TIMEOUT, Background

MODES = ["auto", "manual", "ack"]
NEVER = 3600.0


@pytest.fixture(autouse=True)
def records(cluster):
    cluster.produce("orders", ["a", "b"], partition=0)


def test_a_program_without_threading_exits_after_a_warning(cluster):
    program = """
import sys, time
from cursus_consumer import Consumer
with Consumer(brokers=sys.argv[1], topic="orders", group_id="g", max_retries=1) as consumer:
    consumer.poll(timeout=0)
    while "logging" not in sys.modules or "threading" not in sys.modules:
        time.sleep(0.01)
"""
    # -S, because another package's .pth file may import threading.
    command = [sys.executable, "-S", "-c", program, ",".join(cluster.brokers)]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path)}
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert "the settings for handlers have no effect" in ended.stderr


def test_close_does_not_wait_for_its_own_handler(cluster, consumer, group):
    def handler(_):
        consumer.stop(NEVER)
        consumer.close(NEVER)

    consumer.run(handler)
    assert not cluster.committed(group, "orders").get(0)


def test_close_does_not_wait_for_its_own_async_handler(cluster, group, run):
    consumer = AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group)

    async def handler(_):
        consumer.stop(NEVER)
        await asyncio.create_task(consumer.close(NEVER))

    run(consumer.run(handler))
    assert not cluster.committed(group, "orders").get(0)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_close_does_not_wait_for_a_handler_that_passed_its_context_to_a_pool(cluster, consumer, group):
    def handler(_):
        consumer.stop(NEVER)
        with ThreadPoolExecutor(1) as pool:
            pool.submit(copy_context().run, consumer.close, NEVER).result()

    consumer.run(handler)
    assert not cluster.committed(group, "orders").get(0)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_close_on_a_thread_that_a_handler_started_waits_for_that_handler(cluster, consumer, group):
    closing = []

    def handler(_):
        consumer.stop(NEVER)
        closing.append(Background(consumer.close))
        handler_context().wait_cancelled(0.2)

    consumer.run(handler)
    closing[0].result()
    assert cluster.committed(group, "orders")[0] == 1


def test_close_in_a_signal_handler_does_not_wait_for_the_run_that_it_blocks(cluster, consumer, group):
    def handler(_):
        consumer.stop(NEVER)
        signal.raise_signal(signal.SIGTERM)
        handler_context().wait_cancelled(TIMEOUT)

    previous = signal.signal(signal.SIGTERM, lambda *_: consumer.close(NEVER))
    try:
        consumer.run(handler)
    finally:
        signal.signal(signal.SIGTERM, previous)
    assert not cluster.committed(group, "orders").get(0)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("mode", MODES)
def test_close_does_not_wait_for_the_loop_that_it_blocks(cluster, make_consumer, group, mode):
    consumer = make_consumer(commit_mode=mode)
    for _ in consumer:
        consumer.stop(NEVER)
        consumer.close(NEVER)
    assert not cluster.committed(group, "orders").get(0)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("mode", MODES)
def test_close_does_not_wait_for_a_loop_that_has_ended(cluster, make_consumer, group, mode):
    consumer = make_consumer(commit_mode=mode)
    for _ in consumer:
        consumer.stop(NEVER)
        break
    consumer.close(NEVER)
    assert not cluster.committed(group, "orders").get(0)


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_close_in_the_revocation_callback_of_a_stop_does_not_wait_for_itself(cluster, make_consumer, group):
    consumer = make_consumer()
    consumer.on_revoked(lambda *_: consumer.close(NEVER))
    for record in consumer:
        consumer.stop(NEVER)
        consumer.ack(record)
    assert cluster.committed(group, "orders")[0] == 1
