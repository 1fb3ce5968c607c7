"""What the log, `on_failure` and the run's error learn about failed calls."""

import asyncio
import gc
import json
import logging
import re
import sysconfig
import time
import weakref

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeConsumer, Run
from cursus_consumer import (
    AsyncConsumer,
    Batch,
    Consumer,
    HandlerFailedError,
    Record,
    TopicPartition,
    handler_context,
    logged_exception,
)
from cursus_consumer.testing import EmbeddedCluster
from support import SHORT_TIMEOUT, TIMEOUT, Background, poll_records, until

both_consumers = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])


@pytest.fixture
def no_captured_log(monkeypatch):
    """pytest keeps every log record, and a record keeps its exception."""
    monkeypatch.setattr(logging.getLogger("cursus_consumer.handlers"), "filters", [lambda _: False])


class Rejected(Exception):
    pass


@both_consumers
@pytest.mark.usefixtures("no_captured_log")
def test_errors_wait_for_their_turn_and_are_then_freed(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", ["order"] * 100, partition=0)
    errors: weakref.WeakValueDictionary[int, Rejected] = weakref.WeakValueDictionary()
    reported = []

    def handle(record: Record) -> None:
        if record.offset == 0:
            until(lambda: consumer.stats().handler_failures == 99, "the other calls have failed")
        raise errors.setdefault(record.offset, Rejected())

    def on_failure(record: Record, cause: Exception) -> None:
        reported.append((record.offset, cause is errors[record.offset]))

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run(handle, on_failure=on_failure, ordering="none", max_retries=0, max_consecutive_failures=50)
    assert reported == [(offset, True) for offset in range(50)]
    assert raised.value.__cause__ is errors[50]
    del raised

    def are_freed() -> bool:
        gc.collect()
        return not errors

    until(are_freed, "the errors are freed")


@pytest.mark.usefixtures("no_captured_log")
def test_waiting_errors_hold_no_variables_and_are_freed_with_their_letters(cluster, consumer):
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["order"] * 100, partition=0)
    errors, connections = weakref.WeakValueDictionary(), weakref.WeakValueDictionary()

    def handle(record):
        if record.offset == 0:
            until(lambda: consumer.stats().handler_failures == 99 and not connections, "the variables are freed")
            return
        _connection = connections[record.offset] = set()
        raise errors.setdefault(record.offset, Rejected())

    def are_errors_freed():
        if sysconfig.get_config_var("Py_GIL_DISABLED"):
            # This build frees an object only when the thread that created it runs again, or in a collection.
            gc.collect()
        return not errors

    options = {"ordering": "none", "dead_letter_topic": "dead", "max_retries": 0, "max_consecutive_failures": 0}
    running = Background(lambda: consumer.run(handle, **options))
    until(lambda: consumer.stats().dead_letters == 99 and are_errors_freed(), "the errors are freed")
    consumer.stop()
    running.result()


def test_outage_that_is_reported_after_the_timeout_spends_no_attempt(cluster, consumer):
    cluster.produce("orders", ["order"], partition=0)
    attempts = []

    def handle(_):
        attempts.append(handler_context().attempt)
        if len(attempts) == 1:
            handler_context().wait_cancelled(TIMEOUT)
            raise ConnectionError
        consumer.stop()

    consumer.run(handle, handler_timeout=SHORT_TIMEOUT, unavailable_on=ConnectionError)
    assert attempts == [1, 1]


@both_consumers
def test_each_kind_of_failure_is_logged_with_its_traceback(
    cluster: EmbeddedCluster, make_consumer: MakeConsumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["order"] * 7, partition=0)
    consumer = make_consumer()

    def look_up(depth: int) -> None:
        if depth == 0:
            raise KeyError("id")
        look_up(depth - 1)

    def process(record: Record) -> None:
        if record.offset == 6:
            consumer.stop()
        elif record.offset > 0:
            look_up(200)
        elif handler_context().attempt == 1:
            raise OSError("reset")

    consumer.run(process, max_retries=1, retry_backoff=0.001, dead_letter_topic="dead")
    until(lambda: re.search(r'dead-letter topic "dead" in the last 10s: 5', caplog.text), "the summary is logged")
    transient, deep = (message for message in caplog.messages if message.startswith("the handler failed"))
    assert "OSError: reset\n" in transient and transient.endswith("in process") and "_handlers" not in transient
    assert "KeyError: 'id'\n" in deep and deep.endswith(f"line {look_up.__code__.co_firstlineno + 2}, in look_up")
    assert "unlogged failed calls in the last 10s: 9" in caplog.text


@both_consumers
def test_location_is_in_the_application(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["not JSON"], partition=0)
    consumer = make_consumer()

    def parse(record: Record) -> None:
        json.loads(record.value)

    consumer.run(parse, on_failure=lambda *_: consumer.stop(), dead_letter_topic="dead")
    [letter] = poll_records(make_consumer(topic="dead", group_id="audit"), 1)
    location = json.loads(letter.details().metadata)["location"]
    assert location == f"test_handler_reports.py:{parse.__code__.co_firstlineno + 1} in parse"


def location_of(cluster, make_consumer, handler):
    cluster.create_topic("dead", 1)
    cluster.produce("orders", ["order"], partition=0)
    make_consumer(stop_at_end=True).run(handler, dead_letter_topic="dead")
    [letter] = poll_records(make_consumer(topic="dead", group_id="audit"), 1)
    return json.loads(letter.details().metadata)["location"]


@pytest.mark.second_tier
def test_location_is_not_in_the_cython_code_of_asyncpg(cluster, make_consumer):
    from asyncpg.pgproto.pgproto import UUID

    def parse(record):
        UUID(record.value)

    location = location_of(cluster, make_consumer, parse)
    assert location == f"test_handler_reports.py:{parse.__code__.co_firstlineno + 1} in parse"


@pytest.mark.parametrize(
    ("file", "module", "expected"),
    [
        ("driver/protocol.pyx", None, "test_handler_reports.py"),
        ("lib/compiled.py", "pytest", "test_handler_reports.py"),
        ("<string>", "pytest", "test_handler_reports.py"),
        ("billing/prices.pyx", __name__, "prices.pyx"),
        ("service.py", None, "service.py"),
    ],
)
def test_the_module_decides_whose_a_relative_file_is(cluster, make_consumer, file, module, expected):
    code = compile("raise ValueError", file, "exec")
    location = location_of(cluster, make_consumer, lambda _: exec(code, {"__name__": module}))
    assert location.partition(":")[0] == expected


def test_error_that_quotes_a_large_batch_is_cut_and_redacted(cluster: EmbeddedCluster, consumer: Consumer) -> None:
    cluster.produce("orders", [f"secret\n{number:04}" for number in range(3000)], partition=0)

    def insert(batch: Batch) -> None:
        raise ValueError(", ".join(f"bad row {record.value!r}" for record in batch))

    with pytest.raises(HandlerFailedError) as raised:
        consumer.run_batches(insert, max_records=3000, max_wait=TIMEOUT)
    stats = consumer.stats()
    assert (len(raised.value.batch), stats.rebalances) == (3000, 0)
    assert "bad row b'<value>'" in stats.last_error and "secret" not in stats.last_error
    assert len(stats.last_error) < 1500


def test_blocked_event_loop_is_named_and_not_charged(
    cluster: EmbeddedCluster, run: Run, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.produce("orders", ["order"] * 17, partition=0)
    handled = []

    async def main() -> None:
        unblocked = asyncio.Event()

        async def handle(record: Record) -> None:
            if record.offset == 15:
                time.sleep(SHORT_TIMEOUT + 0.1)
                unblocked.set()
            await unblocked.wait()
            await asyncio.sleep(TIMEOUT if record.offset == 16 else 0.03)
            handled.append(record.offset)

        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g") as consumer:
            with pytest.raises(HandlerFailedError, match="offset 16"):
                await consumer.run(handle, ordering="none", handler_timeout=SHORT_TIMEOUT)
            assert (sorted(handled), consumer.stats().handler_timeouts) == (list(range(16)), 1)

    run(main())
    until(lambda: "the event loop was blocked for a total of" in caplog.text, "the warning is logged")
    assert "lower the concurrency" in caplog.text


def test_a_backlog_of_synchronous_work_at_most_doubles_a_timeout(cluster, run):
    cluster.produce("orders", ["order"] * 400, partition=0)
    consumer = AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id="g")
    handled, before_timeout = [], []

    async def handle(record):
        if record.offset == 0:
            try:
                await asyncio.Future()
            finally:
                before_timeout.extend(handled)
        await asyncio.sleep(0)
        time.sleep(0.02)
        handled.append(record.offset)

    options = {"ordering": "none", "concurrency": 6, "handler_timeout": 1.5, "max_retries": 0}
    run(consumer.run(handle, on_failure=lambda *_: consumer.stop(), **options))
    # Counting the work done keeps the bound independent of the machine's load.
    assert 0 < len(before_timeout) * 0.02 <= 2 * 1.5 and consumer.stats().handler_timeouts == 1


def test_rebalance_callback_delays_timeouts_only_while_it_blocks(cluster: EmbeddedCluster, run: Run) -> None:
    cluster.create_topic("other", 1)
    cluster.produce("orders", ["order"], partition=0)

    async def main() -> None:
        unblocked, resumed, cancelled = asyncio.Event(), asyncio.Event(), asyncio.Event()

        async def on_assigned(_: object, partitions: list[TopicPartition]) -> None:
            if TopicPartition("other", 0) in partitions:
                time.sleep(SHORT_TIMEOUT + 0.1)
                unblocked.set()
                await cancelled.wait()

        async def handle(_: Record) -> None:
            consumer.subscribe(["orders", "other"])
            await unblocked.wait()
            await asyncio.sleep(0.03)
            resumed.set()
            try:
                await asyncio.sleep(TIMEOUT)
            finally:
                cancelled.set()

        async with AsyncConsumer(
            brokers=cluster.brokers, topic="orders", group_id="g", group_template="{group}.{topic}"
        ) as consumer:
            consumer.on_assigned(on_assigned)
            await consumer.run(
                handle, handler_timeout=SHORT_TIMEOUT, max_retries=0, on_failure=lambda *_: consumer.stop()
            )
            assert (resumed.is_set(), consumer.stats().handler_timeouts) == (True, 1)

    run(main())


def test_the_traceback_has_the_frames_of_its_causes_but_not_their_secrets(cluster, consumer, caplog):
    cluster.produce("orders", ["card 4111"], partition=0)

    def connect():
        try:
            {}["suppressed"]
        except KeyError:
            raise OSError("password=hunter2") from None

    def store(record, depth):
        if depth > 0:
            store(record, depth - 1)
        try:
            connect()
        except OSError:
            int(record.value)

    def process(record):
        try:
            store(record, 200)
        except ValueError as error:
            raise Rejected from error

    with pytest.raises(HandlerFailedError):
        consumer.run(process)
    until(lambda: "caused by" in caplog.text, "the failure is logged")
    assert re.search(r"(?s)in process\s+caused by ValueError:.*in store\s+caused by OSError:.*in connect", caplog.text)
    assert not re.search("hunter2|card 4111|KeyError", caplog.text)


def test_the_error_of_on_failure_is_logged_with_its_exception_and_a_timeout_has_none(cluster, consumer, caplog):
    cluster.produce("orders", ["order"], partition=0)
    error = Rejected("no audit log")

    def on_failure(*_):
        raise error

    with pytest.raises(HandlerFailedError):
        consumer.run(lambda _: handler_context().wait_cancelled(), handler_timeout=0.01, on_failure=on_failure)
    until(lambda: error in map(logged_exception, caplog.records), "the error is logged")
    assert {logged_exception(record) for record in caplog.records if "handler_timeout" in record.getMessage()} == {None}


def test_the_failure_that_exceeds_the_limit_is_logged_with_its_exception_and_a_summary_has_none(
    cluster, consumer, caplog
):
    cluster.produce("orders", ["a", "b", "c"], partition=0)

    def process(record):
        raise Rejected(f"bad order: {record.offset}")

    def exceptions_of(text):
        return [repr(logged_exception(record)) for record in caplog.records if text in record.getMessage()]

    with pytest.raises(HandlerFailedError):
        consumer.run(process, on_failure=lambda *_: None, max_consecutive_failures=2)
    until(lambda: exceptions_of("unlogged failed calls"), "the summary is logged")
    assert exceptions_of("max_consecutive_failures=2") == ["Rejected('bad order: 2')"]
    assert exceptions_of("unlogged failed calls") == ["None"]
    assert "failed_call" not in caplog.text
