"""The promises that hold in every way to consume. Each test has a row for each way to which it applies."""

import asyncio
import json
import time
from contextlib import suppress
from inspect import iscoroutinefunction
from itertools import islice, pairwise
from threading import Event

import pytest
from cursus_consumer import (
    AsyncConsumer,
    ClosedError,
    Consumer,
    HandlerFailedError,
    PermanentError,
    RetryableError,
    RetryAfterError,
    UnavailableError,
    handler_context,
)
from support import SETTINGS, SHORT_TIMEOUT, SHORT_TIMEOUT_MS, TIMEOUT, Background, poll_records, until
from ways import HANDLERS, LOOPS, WAYS


class Program:
    """A consumer of `orders`, and the way in which it is read. The way's name is its group."""

    def __init__(self, way, cluster, **settings):
        self.way, self.cluster = way, cluster
        consumer_class = AsyncConsumer if iscoroutinefunction(way) else Consumer
        self.consumer = consumer_class(**{**SETTINGS, "brokers": cluster.brokers, "group_id": way.__name__, **settings})

    def consume(self, sink, **options):
        complete(self.way(self.consumer, sink, **options))

    def close(self):
        complete(self.consumer.close())

    def committed(self):
        return self.cluster.committed(self.way.__name__, "orders").get(0, 0)


def complete(result):
    if result is not None:
        asyncio.run(result)


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(brokers=1)
    cluster.create_topic("orders", 1)
    return cluster


@pytest.fixture
def make_program(cluster):
    programs = []

    def make(way, **settings):
        programs.append(Program(way, cluster, **settings))
        return programs[-1]

    yield make
    for program in programs:
        program.close()


def offsets(records):
    return [record.offset for record in records]


def chain(*errors):
    """Return the first error, as if each was raised from the next."""
    for error, cause in pairwise(errors):
        error.__cause__ = cause
    return errors[0]


def cycle(*errors):
    return chain(*errors, errors[0])


def while_handling(error, handled, from_none=False):
    error.__context__ = handled
    error.__suppress_context__ = from_none
    return error


def after_retries(error):
    import tenacity

    def fail():
        raise error

    with pytest.raises(tenacity.RetryError) as raised:
        tenacity.Retrying(stop=tenacity.stop_after_attempt(2))(fail)
    return raised.value


# A reported outage costs no record, even if another layer wraps the error.


class Unexpected(Exception):
    pass


def is_index_error(error):
    assert not isinstance(error, Unexpected)
    return isinstance(error, IndexError)


CLASSIFIERS = {"unavailable_on": ConnectionError, "permanent_on": (KeyError, is_index_error)}


def errors_and_outcomes():
    def down():
        return UnavailableError("down")

    rows = {
        "plain": (down(), "waits"),
        "from": (chain(RuntimeError(), down()), "waits"),
        "deep": (chain(*(RuntimeError() for _ in range(2000)), down()), "waits"),
        "unavailable_on between": (chain(RuntimeError(), ConnectionError(), down()), "waits"),
        "a predicate fails on a cause": (chain(RuntimeError(), Unexpected(), down()), "waits"),
        "an outage around a bad record": (chain(RuntimeError(), down(), PermanentError()), "waits"),
        "cycle with an outage": (cycle(RuntimeError(), ValueError(), down()), "waits"),
        "cycle": (cycle(RuntimeError(), ValueError()), "retried"),
        "without from": (while_handling(RuntimeError(), down()), "retried"),
        "from None": (while_handling(RuntimeError(), down(), from_none=True), "retried"),
        "PermanentError": (chain(PermanentError(), down()), "given up"),
        "permanent_on": (chain(KeyError(), down()), "given up"),
        "permanent_on predicate": (chain(IndexError(), down()), "given up"),
        "RetryAfterError": (chain(RetryAfterError(0), down()), "retried"),
        "wrapped PermanentError": (chain(RuntimeError(), PermanentError(), down()), "retried"),
        "wrapped permanent_on": (chain(RuntimeError(), KeyError(), down()), "retried"),
        "wrapped permanent_on predicate": (chain(RuntimeError(), IndexError(), down()), "retried"),
    }
    rows |= {
        "member": (ExceptionGroup("", [PermanentError(), chain(RuntimeError(), down())]), "waits"),
        "from a group": (chain(RuntimeError(), ExceptionGroup("", [KeyError(), chain(OSError(), down())])), "waits"),
        "a group's cause": (chain(ExceptionGroup("", [ValueError()]), down()), "waits"),
        "permanent member": (ExceptionGroup("", [chain(PermanentError(), down())]), "given up"),
    }
    return rows


def errors_of_libraries():
    return {"tenacity": (after_retries(UnavailableError("down")), "waits")}


ERROR_TABLES = [errors_and_outcomes, pytest.param(errors_of_libraries, marks=pytest.mark.second_tier)]


@pytest.mark.parametrize("way", HANDLERS)
@pytest.mark.parametrize("table", ERROR_TABLES)
def test_a_handler_waits_for_a_wrapped_outage(cluster, make_program, way, table):
    rows = table()
    cluster.produce("orders", list(rows), partition=0)
    raised, outcomes = set(), {}

    def sink(records):
        name = records[0].value.decode()
        if name not in raised:
            raised.add(name)
            raise rows[name][0]
        outcomes[name] = "waits" if handler_context().attempt == 1 else "retried"

    def on_failure(item, _):
        record = item[0] if "batch" in way.__name__ else item
        outcomes[record.value.decode()] = "given up"

    program = make_program(way, stop_at_end=True, max_poll_records=1)
    program.consume(sink, on_failure=on_failure, max_retries=1, retry_backoff=0.001, **CLASSIFIERS)
    assert outcomes == {name: outcome for name, (_, outcome) in rows.items()}


@pytest.mark.parametrize("way", HANDLERS)
@pytest.mark.parametrize("table", ERROR_TABLES)
def test_on_failure_waits_for_a_wrapped_outage(cluster, make_program, way, table):
    rows = table()
    cluster.produce("orders", list(rows), partition=0)
    raised, endings = [], set()

    def sink(_):
        # Without `from`, an outage in the handler's error says nothing about that of `on_failure`.
        raise chain(PermanentError(), UnavailableError())

    def on_failure(item, _):
        name = (item[0] if "batch" in way.__name__ else item).value.decode()
        if name not in raised:
            raised.append(name)
            raise rows[name][0]

    program = make_program(way, stop_at_end=True, max_poll_records=1)
    while not program.consumer.reached_end:
        try:
            program.consume(sink, on_failure=on_failure, retry_backoff=0.001, **CLASSIFIERS)
        except HandlerFailedError:
            endings.add(raised[-1])
    assert endings == {name for name, (_, outcome) in rows.items() if outcome != "waits"}


@pytest.mark.second_tier
@pytest.mark.parametrize("way", HANDLERS)
def test_a_wrapped_outage_keeps_its_delay(cluster, make_program, way, caplog):
    cluster.produce("orders", ["order"], partition=0)

    def sink(_):
        raise after_retries(UnavailableError("HTTP 429", delay="3600"))

    program = make_program(way)
    running = Background(lambda: program.consume(sink))
    until(lambda: "no handler call starts for 3600s" in caplog.text or running.error, "the delay is logged")
    # The delay does not hold up a stop.
    program.consumer.stop(2 * TIMEOUT)
    running.result()
    assert program.committed() == 0


@pytest.mark.parametrize("way", LOOPS)
def test_a_loop_gets_its_records_again_after_an_outage(cluster, make_program, way):
    cluster.produce("orders", ["order"] * 8, partition=0)
    errors, written = [chain(RuntimeError(), UnavailableError())], []

    def sink(records):
        if errors and 4 in offsets(records):
            raise errors.pop()
        written.extend(offsets(records))

    program = make_program(way, stop_at_end=True, max_poll_records=3)
    with pytest.raises(RuntimeError):
        program.consume(sink)
    program.consume(sink)
    assert (written, program.committed(), program.consumer.reached_end) == (list(range(8)), 8, True)


# A program that can make no progress stops being live.


async def behind_a_queue(consumer, sink):
    """A task prefetches until its queue is full."""
    queue = asyncio.Queue(1)

    async def prefetch():
        async for record in consumer:
            await queue.put(record)

    prefetching = asyncio.create_task(prefetch())
    await asyncio.to_thread(sink, [await queue.get()])
    prefetching.cancel()


async def after_a_timed_out_step(consumer, sink):
    """A buffer is flushed when the iterator has been quiet."""
    records, buffer = aiter(consumer), []
    buffer.append(await anext(records))
    with suppress(TimeoutError):
        await asyncio.wait_for(anext(records), 0.01)
    await asyncio.to_thread(sink, buffer)


async def beside_a_pending_step(consumer, sink):
    """The next batch is prefetched, and the sink blocks the event loop."""
    batches = consumer.batches()
    batch = await anext(batches)
    prefetching = asyncio.ensure_future(anext(batches))
    await asyncio.sleep(0.01)
    sink(batch)
    prefetching.cancel()


async def beside_a_pending_poll(consumer, sink):
    """The same with polls."""
    batch = await consumer.poll()
    prefetching = asyncio.create_task(consumer.poll())
    await asyncio.sleep(0.01)
    sink(batch)
    prefetching.cancel()


def run_together(programs, sink):
    """Start a table's rows side by side, so that they wait for the poll interval together."""

    def consume(program):
        with suppress(RetryableError):
            program.consume(sink)

    return [Background(lambda program=program: consume(program)) for program in programs]


def live_ways(programs):
    return [program.way.__name__ for program in programs if program.consumer.health().live]


def test_a_hung_program_stops_being_live(cluster, make_program):
    cluster.produce("orders", ["order"], partition=0)
    reading_ahead = [behind_a_queue, after_a_timed_out_step, beside_a_pending_step, beside_a_pending_poll]
    programs = [make_program(way, max_poll_interval_ms=SHORT_TIMEOUT_MS) for way in WAYS]
    programs += [make_program(way, max_poll_interval_ms=SHORT_TIMEOUT_MS, commit_mode="auto") for way in reading_ahead]
    hung, may_return = [], Event()

    def sink(records):
        hung.append(records)
        may_return.wait(2 * TIMEOUT)

    running = run_together(programs, sink)
    try:
        until(lambda: len(hung) == len(programs), "every sink hangs")
        cluster.produce("orders", ["order"] * 3, partition=0)
        with suppress(AssertionError):
            until(lambda: not live_ways(programs), "none is live")
        assert live_ways(programs) == []
    finally:
        may_return.set()
        for program in programs:
            program.consumer.stop(0)
        for each in running:
            each.thread.join(TIMEOUT)


def test_a_slow_program_stays_live(cluster, make_program):
    cluster.produce("orders", ["order"] * 10, partition=0)
    settings = {"max_poll_interval_ms": SHORT_TIMEOUT_MS, "max_poll_records": 1, "stop_at_end": True}
    programs = [make_program(way, **settings) for way in WAYS]
    not_live = set()

    def sink(_):
        time.sleep(SHORT_TIMEOUT / 8)
        for program in programs:
            if "neither polled" in (program.consumer.health().reason or ""):
                not_live.add(program.way.__name__)

    for running in run_together(programs, sink):
        running.result()
    assert (not_live, [program.committed() for program in programs]) == (set(), [10] * len(WAYS))


# A job is complete only if every record was finished.


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("ending", ["finished", "stopped", "failed"])
def test_a_job_is_complete_only_with_its_last_record(cluster, make_program, way, ending):
    cluster.produce("orders", ["order"] * 5, partition=0)
    program, written = make_program(way, stop_at_end=True, max_poll_records=2), []

    def sink(records):
        if ending == "failed" and 4 in offsets(records):
            raise ZeroDivisionError
        if ending == "stopped":
            program.consumer.stop()
        written.extend(offsets(records))

    with suppress(ZeroDivisionError, HandlerFailedError):
        program.consume(sink)
    program.close()
    assert (program.consumer.reached_end, len(written) == 5) == (ending == "finished",) * 2
    assert program.committed() <= len(written)


@pytest.mark.parametrize("way", LOOPS)
@pytest.mark.parametrize("moment", ["in on_revoked", "after the loop"])
def test_a_job_whose_last_chunk_is_put_back_is_not_complete(cluster, make_program, way, moment):
    cluster.produce("orders", ["order"] * 5, partition=0)
    program, chunk = make_program(way, stop_at_end=True, commit_mode="manual"), []

    def fail_to_write(*_):
        with suppress(ClosedError):
            program.consumer.nack(chunk)

    if moment == "in on_revoked":
        program.consumer.on_revoked(fail_to_write)
    program.consume(chunk.extend, acks=False)
    if moment == "after the loop":
        fail_to_write()
    assert (len(chunk), program.committed(), program.consumer.reached_end) == (5, 0, False)


# No record is committed that the program never saw.


def slices_of_the_consumer(consumer, sink):
    for _ in range(4):
        sink(list(islice(consumer, 3)))


def slices_of_an_iterator(consumer, sink):
    records = iter(consumer)
    for _ in range(4):
        sink(list(islice(records, 3)))


def slices_of_batches(consumer, sink):
    batches = consumer.batches(max_records=3)
    for _ in range(2):
        for batch in islice(batches, 2):
            sink(batch)


def breaks_from_an_iterator(consumer, sink):
    records = iter(consumer)
    for _ in range(4):
        for record in records:
            sink([record])
            if record.offset % 3 == 2:
                break


async def async_breaks_from_an_iterator(consumer, sink):
    records = aiter(consumer)
    for _ in range(4):
        async for record in records:
            sink([record])
            if record.offset % 3 == 2:
                break


async def async_cancelled_steps(consumer, sink):
    records = aiter(consumer)
    sink([await anext(records)])
    for turns in range(12):
        step = asyncio.ensure_future(anext(records))
        for _ in range(turns % 3):
            await asyncio.sleep(0)
        step.cancel()
        with suppress(asyncio.CancelledError):
            sink([await step])


RESUMED = [
    slices_of_the_consumer,
    slices_of_an_iterator,
    slices_of_batches,
    breaks_from_an_iterator,
    async_breaks_from_an_iterator,
    async_cancelled_steps,
]


@pytest.mark.parametrize("way", WAYS + RESUMED)
def test_only_seen_records_are_committed(cluster, make_program, way):
    cluster.produce("orders", ["order"] * 20, partition=0)
    # The resumed programs acknowledge nothing.
    program, seen = make_program(way, max_poll_records=3, commit_mode="auto" if way in RESUMED else None), set()
    exits = [4, 10] if way in WAYS else []

    def sink(records):
        for record in records:
            seen.add(record.offset)
            if exits and record.offset == exits[0]:
                raise ZeroDivisionError(exits.pop(0))

    for _ in range(len(exits) or 1):
        with suppress(ZeroDivisionError, HandlerFailedError):
            program.consume(sink)
    complete(program.consumer.commit())
    program.close()
    assert seen == set(range(len(seen)))
    assert 0 < program.committed() <= len(seen)


# A dead letter says why, without the record's value.

VALUE = "café\n\"4111\" '\x01'"


class Unprintable(Exception):
    def __str__(self):
        raise RuntimeError


def errors_and_causes():
    statement = "INSERT " + "x" * 5000
    rows = [
        (ValueError("no amount"), "ValueError: no amount"),
        (Unprintable(), "Unprintable"),
        (ValueError("a\udc80"), "ValueError: a\ufffd"),
        (chain(PermanentError(), KeyError("id")), "PermanentError: KeyError: 'id'"),
        (chain(PermanentError("bad"), KeyError("id")), "PermanentError: bad; caused by KeyError: 'id'"),
        (chain(OSError("a"), TypeError("b"), KeyError("id")), "OSError: a; caused by TypeError: b; caused by KeyError"),
        (chain(*(OSError() for _ in range(2000)), KeyError("id")), "OSError: OSError: KeyError"),
        (cycle(OSError("a"), KeyError("id")), "OSError: a; caused by KeyError: 'id'"),
        (chain(OSError(statement), KeyError("id")), "xxx; caused by KeyError: 'id'"),
        (chain(OSError("a"), ValueError(statement)), "OSError: a; caused by ValueError: INSERT xxx"),
        (ValueError(f"{VALUE} {VALUE!r} {VALUE.encode()!r}"), "ValueError: <value> '<value>' b'<value>'"),
        (chain(OSError(VALUE * 500), KeyError(VALUE)), "<value>; caused by KeyError: '<value>'"),
    ]
    rows += [
        (ExceptionGroup("tasks", [PermanentError("no amount")]), "PermanentError: no amount"),
        (
            ExceptionGroup("tasks", [KeyError(1), OSError()]),
            "ExceptionGroup: tasks (2 sub-exceptions) [KeyError: 1; OSError]",
        ),
        (chain(OSError("a"), ExceptionGroup("tasks", [KeyError("id")])), "OSError: a; caused by KeyError: 'id'"),
    ]
    return rows


@pytest.mark.parametrize("way", HANDLERS)
def test_a_dead_letter_has_the_cause_without_the_value(cluster, make_program, make_consumer, way):
    rows = errors_and_causes()
    cluster.create_topic("dead", 1)
    cluster.produce("orders", [VALUE] * len(rows), partition=0)

    def sink(records):
        raise rows[records[0].offset][0]

    program = make_program(way, stop_at_end=True, max_poll_records=1)
    program.consume(sink, dead_letter_topic="dead", max_consecutive_failures=0)
    letters = poll_records(make_consumer(topic="dead", commit_mode="manual"), len(rows))
    causes = [json.loads(letter.details().metadata)["cause"] for letter in letters]
    expected = [text for _, text in rows]
    assert [(text, cause) for text, cause in zip(expected, causes, strict=True) if text not in cause] == []
    assert "4111" not in str(causes)
    assert expected[-1] in program.consumer.stats().last_error
