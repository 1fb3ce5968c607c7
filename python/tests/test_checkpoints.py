"""`load_checkpoint` on threads and on asyncio tasks. The engine's own tests have the faults of logs and groups."""

import asyncio
import contextvars
from pathlib import Path

import pytest
from cursus_consumer import (
    AsyncConsumer,
    Batch,
    Consumer,
    HandlerFailedError,
    InvalidArgumentError,
    InvalidStateError,
    OffsetGapError,
    TopicPartition,
    handler_context,
)
from cursus_consumer.testing import HandlerCall
from support import TIMEOUT

FIXTURES = Path(__file__).parents[2] / "tests/checkpoints"
PARTITION = TopicPartition("events", 0)


class Store:
    """A destination for one partition."""

    def __init__(self, checkpoint: str | int | None = None) -> None:
        self.checkpoint = checkpoint
        self.offsets: list[int] = []
        self.history: list[str] = []

    def load(self, partition: TopicPartition) -> str | int | None:
        assert partition == PARTITION
        return self.checkpoint

    def write(self, batch: Batch) -> None:
        call = handler_context()
        assert call.previous_checkpoint == (None if self.checkpoint is None else str(self.checkpoint))
        self.checkpoint = call.checkpoint
        self.history.append(call.checkpoint)
        self.offsets += [record.offset for record in batch]


@pytest.fixture(params=["threads", "tasks"])
def job(request, cluster):
    """A function that runs a job with plain functions, which become coroutine functions for `AsyncConsumer`."""
    cluster.create_topic("events", 1)
    settings = {"brokers": cluster.brokers, "topic": "events", "group_id": "sink", "stop_at_end": True}

    def on_threads(write, load, **options):
        with Consumer(**settings) as consumer:
            consumer.run_batches(write, load_checkpoint=load, **options)
        assert consumer.reached_end

    def awaited(function):
        async def call(argument):
            await asyncio.sleep(0)
            return function(argument)

        return call

    async def on_tasks(write, load, **options):
        async with AsyncConsumer(**settings) as consumer, asyncio.timeout(TIMEOUT):
            await consumer.run_batches(awaited(write), load_checkpoint=awaited(load), **options)
        assert consumer.reached_end

    if request.param == "threads":
        return on_threads
    return lambda *functions, **options: asyncio.run(on_tasks(*functions, **options))


def produce(cluster, count: int, prefix: str = "old") -> None:
    cluster.produce("events", [f"{prefix} {number}" for number in range(count)])


def fixture_rows(name: str) -> list[list[str]]:
    lines = (FIXTURES / name).read_text().splitlines()
    return [line.replace(" - ", "  ").split(" ") for line in lines if line[0] != "#"]


def test_the_checkpoints_are_those_of_the_fixture(cluster, job) -> None:
    rows = fixture_rows("v1.txt")
    version_2 = [checkpoint for (checkpoint,) in fixture_rows("v2.txt")]
    cluster.produce(
        "events", [(bytes.fromhex(key), bytes.fromhex(piece) * int(count)) for _, key, piece, count in rows]
    )
    store = Store()
    job(store.write, store.load, max_records=1)
    assert [f"{text[:33]}00000000{text[41:]}" for text in store.history] == version_2

    for checkpoint in [rows[2][0], version_2[2], store.history[2]]:
        restored = Store(checkpoint)
        job(restored.write, restored.load)
        assert restored.offsets == [3, 4]


def test_a_plain_offset_may_be_an_int(cluster, job) -> None:
    produce(cluster, 10)
    store = Store(7)
    job(store.write, store.load)
    assert (store.offsets, cluster.committed("sink", "events")) == ([7, 8, 9], {0: 10})


def test_a_write_that_commits_and_then_raises_is_not_repeated(cluster, job) -> None:
    def write(batch: Batch) -> None:
        store.write(batch)
        raise RuntimeError("the reply was lost")

    produce(cluster, 10)
    store = Store()
    job(write, store.load, max_records=3)
    assert store.offsets == list(range(10))


def test_an_outage_of_the_load_waits(cluster, job) -> None:
    def load(partition: TopicPartition) -> str | int | None:
        waits.append(handler_context().waited)
        if len(waits) < 3:
            raise ConnectionRefusedError
        return store.load(partition)

    produce(cluster, 10)
    store, waits = Store(), []
    job(store.write, load, unavailable_on=ConnectionError, retry_backoff=0.01)
    assert store.offsets == list(range(10))
    assert waits[0] == 0 < waits[1]


@pytest.mark.parametrize("result", [("text",), b"12", True, 1.5])
def test_a_load_that_fails_ends_the_run_with_its_error(job, result: object) -> None:
    with pytest.raises(HandlerFailedError, match="loading the checkpoint failed for events-0, on attempt 1") as raised:
        job(Store().write, lambda _: result)
    assert (raised.value.batch, raised.value.record) == (None, None)
    assert str(raised.value.__cause__).startswith(f"load_checkpoint returned {type(result).__name__}: return")


def test_a_load_that_times_out_gets_the_advice_for_loads(cluster) -> None:
    async def hang(_: object) -> None:
        await asyncio.Event().wait()

    async def run() -> None:
        async with AsyncConsumer(brokers=cluster.brokers, topic="events", group_id="sink") as consumer:
            await consumer.run_batches(hang, load_checkpoint=hang, handler_timeout=0.05, max_retries=0)

    cluster.create_topic("events", 1)
    advice = "give the load's requests a shorter timeout of their own, and name its error in unavailable_on"
    with pytest.raises(HandlerFailedError, match=f"loading the checkpoint failed for events-0, .*{advice}"):
        asyncio.run(asyncio.wait_for(run(), TIMEOUT))


def test_a_failed_batch_ends_the_run_with_the_handlers_error(cluster, job) -> None:
    produce(cluster, 1)
    with pytest.raises(HandlerFailedError, match="store rejected rows in the same transaction") as raised:
        job(lambda _: 1 / 0, Store().load)
    assert isinstance(raised.value.__cause__, ZeroDivisionError)
    assert [record.offset for record in raised.value.batch] == [0]


def test_a_recreated_topic_raises_before_any_write(cluster, job) -> None:
    produce(cluster, 10)
    store = Store()
    job(store.write, store.load)
    cluster.delete_topic("events")
    cluster.create_topic("events", 1)
    produce(cluster, 20, "new")
    with pytest.raises(OffsetGapError, match="cannot continue events-0 at its checkpoint"):
        job(store.write, store.load)
    assert store.offsets == list(range(10))


def test_code_that_outlives_a_call_keeps_that_calls_checkpoints(cluster, job) -> None:
    def write(batch: Batch) -> None:
        store.write(batch)
        contexts.append(contextvars.copy_context())

    produce(cluster, 3)
    store, contexts = Store(), []
    job(write, store.load, max_records=1)
    assert [context.run(handler_context).checkpoint for context in contexts] == store.history


@pytest.mark.parametrize("option", [{"ordering": "key"}, {"dead_letter_topic": "failed"}, {"on_failure": print}])
def test_conflicting_options_are_refused(job, option: dict[str, object]) -> None:
    with pytest.raises(InvalidArgumentError, match=f"load_checkpoint .*{next(iter(option))}"):
        job(Store().write, Store().load, **option)


def test_runs_that_cannot_load_checkpoints_are_refused(cluster) -> None:
    async def load(partition: TopicPartition) -> None: ...

    with Consumer(brokers=cluster.brokers, topic="orders", group_id="sink") as consumer:
        with pytest.raises(InvalidArgumentError, match="cannot be combined with processes"):
            consumer.run_batches(print, load_checkpoint=print, processes=2)
        with pytest.raises(TypeError, match="use run_batches"):
            consumer.run(print, load_checkpoint=print)
        with pytest.raises(TypeError, match="load_checkpoint is a coroutine function"):
            consumer.run_batches(print, load_checkpoint=load)


def test_a_unit_test_gives_a_call_its_checkpoints() -> None:
    with HandlerCall(previous_checkpoint="a", checkpoint="b"):
        assert (handler_context().previous_checkpoint, handler_context().checkpoint) == ("a", "b")
        with HandlerCall(), pytest.raises(InvalidStateError, match="pass load_checkpoint"):
            _ = handler_context().previous_checkpoint
