"""After a stop, a run tells a bad record from a closed pool, however the handler wraps their errors."""

import asyncio
import builtins
import io
from threading import Event

import pytest
from cursus_consumer import AsyncConsumer
from support import TIMEOUT

# The first record is given up before the stop. The last one stops the run while "wait" holds up those of its key.
RECORDS = [("a", "ada"), ("a", "wait"), ("a", "ben"), ("a", "3"), ("b", "stop")]


def save(pool, value):
    pool.write(b"%d" % int(value))  # A bad value and a closed file both raise ValueError.


def with_cause(pool, value):
    try:
        save(pool, value)
    except ValueError as error:
        raise RuntimeError("not saved") from error


def with_hidden_cause(pool, value):
    try:
        save(pool, value)
    except ValueError:
        raise RuntimeError("not saved") from None


def errors_of(pool, value):
    try:
        save(pool, value)
    except ValueError as error:
        return [error]
    return []


def as_argument(pool, value):
    if errors := errors_of(pool, value):
        raise RuntimeError(*errors)


def in_group(pool, value):
    if errors := errors_of(pool, value):
        raise builtins.ExceptionGroup("not saved", [KeyError(), *errors])


@pytest.fixture
def run_until_stopped(cluster, make_consumer):
    def run(write, pool, at_stop, **options):
        cluster.produce("orders", RECORDS, 0)
        consumer, waiting, stopped = make_consumer(), Event(), Event()

        def handle(record):
            if record.value == b"wait":
                waiting.set()
                assert stopped.wait(TIMEOUT)
            elif record.value == b"stop":
                assert waiting.wait(TIMEOUT)
                consumer.stop()
                at_stop()
                stopped.set()
            else:
                write(pool, record.value)

        consumer.run(handle, ordering="key", **options)
        return consumer.stats().given_up

    return run


@pytest.mark.parametrize("write", [save, with_cause, with_hidden_cause, as_argument, in_group])
def test_a_closed_pool_costs_no_good_record(cluster, group, run_until_stopped, write):
    if write is in_group and not hasattr(builtins, "ExceptionGroup"):
        pytest.skip("needs Python 3.11")
    pool, failed = io.BytesIO(), []
    [warning] = run_until_stopped(write, pool, pool.close, on_failure=lambda record, _: failed.append(record.offset))
    assert (failed, cluster.committed(group, "orders")) == ([0, 2], {0: 3})
    assert "that kind of failure" in warning and "timeout" not in warning


def test_a_failure_callback_whose_pool_is_closed_does_not_fail_the_stop(cluster, group, run_until_stopped):
    pool = io.BytesIO()
    [warning] = run_until_stopped(save, pool, pool.close, on_failure=lambda record, _: pool.write(record.value))
    assert cluster.committed(group, "orders") == {0: 2}
    assert "failure callback failed" in warning


def test_a_batch_that_fails_after_the_stop_is_split(cluster, group):
    cluster.produce("orders", ["ada", "1", "stop", "3", "ben", "5", "6", "7"], 0)
    failed = []

    async def main():
        consumer = AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group)

        async def handle(batch):
            values = [int(value.replace(b"stop", b"2")) for value in batch.values()]
            if 2 in values:
                consumer.stop()

        async def on_failure(batch, _):
            failed.extend(batch.values())

        async with consumer:
            await consumer.run_batches(handle, max_records=8, split_on_failure=True, on_failure=on_failure)

    asyncio.run(main())
    assert (failed, cluster.committed(group, "orders")) == ([b"ada", b"ben"], {0: 8})
