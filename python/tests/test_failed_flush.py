"""`commit()` leaves out the records that a failed flush may have dropped. The manual's sinks are in `test_sinks.py`."""

import asyncio
from contextlib import suppress

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import AsyncConsumer, Consumer, RebalancingError
from support import TIMEOUT, Background, poll_records, until

SETTINGS = {"group_protocol": "cooperative", "commit_mode": "manual"}
WAYS = {
    "poll": lambda consumer: (record for batch in iter(consumer.poll, None) for record in batch),
    "records": iter,
    "batches": lambda consumer: (record for batch in consumer.batches() for record in batch),
}
ENDINGS = [(None, 40), (KeyboardInterrupt, 40), (SystemExit, 40), (asyncio.CancelledError, 40), (OSError, 0)]


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 4)
    cluster.fill("orders", 40, 10)
    return cluster


@pytest.fixture
def committed(cluster, group):
    return lambda: sum(cluster.committed(group, "orders").values())


@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
@pytest.mark.parametrize("way", WAYS)
def test_the_close_after_a_failed_handover_commits_nothing(make_consumer, committed, way):
    sink = make_consumer(**SETTINGS)
    buffer = []

    def flush(*_):
        if buffer:
            buffer.clear()
            raise OSError("the disk is full")
        with suppress(RebalancingError):
            sink.commit()

    def consume():
        try:
            for record in WAYS[way](sink):
                buffer.append(record)
        finally:
            sink.close()

    sink.on_revoked(flush)
    program = Background(consume)
    until(lambda: len(buffer) == 40, "it has buffered every record")
    make_consumer(**SETTINGS).start(TIMEOUT)
    with pytest.raises(OSError, match="the disk is full"):
        program.result()
    assert committed() == 0


def test_a_commit_that_leaves_out_records_because_of_an_error_warns(make_consumer, caplog):
    with suppress(OSError), make_consumer(**SETTINGS) as sink:
        sink.on_revoked(lambda *_: sink.commit())
        poll_records(sink, 40)
        assert not sink.poll(0)
        raise OSError
    until(lambda: "left out polled records, because an error is closing" in caplog.text, "it has warned")


@pytest.mark.parametrize(("ending", "count"), ENDINGS)
def test_only_an_error_that_leaves_with_keeps_the_last_callback_from_committing(
    make_consumer, committed, ending, count
):
    with suppress(ending or ()), make_consumer(**SETTINGS) as sink:
        sink.on_revoked(lambda *_: sink.commit())
        poll_records(sink, 40)
        assert not sink.poll(0)
        if ending:
            raise ending
    assert committed() == count


@pytest.mark.parametrize(("ending", "count"), ENDINGS)
def test_the_same_holds_for_async_with(cluster, group, committed, run, ending, count):
    async def main():
        with suppress(ending or ()):
            async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, **SETTINGS) as sink:
                sink.on_revoked(lambda *_: sink.commit())
                await poll_until_empty(sink)
                if ending:
                    raise ending

    run(main())
    assert committed() == count


def test_a_flush_that_is_cancelled_commits_nothing_when_it_runs_again(cluster, group, committed, run):
    calls = []

    async def flush(sink, _):
        calls.append("flush")
        if len(calls) == 1:
            raise asyncio.CancelledError
        await sink.commit()

    async def main():
        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, **SETTINGS) as sink:
            sink.on_revoked(flush)
            await poll_until_empty(sink)
            sink.stop()
            with suppress(asyncio.CancelledError):
                await sink.poll()

    run(main())
    assert (len(calls), committed()) == (2, 0)


@pytest.mark.parametrize("method", ["commit", "commit_async"])
def test_only_the_callback_commits_its_flush_after_its_poll_was_cancelled(
    cluster, group, committed, run, caplog, method
):
    async def main():
        has_begun, may_end = asyncio.Event(), asyncio.Event()

        async def flush(sink, _):
            has_begun.set()
            await may_end.wait()
            await getattr(sink, method)()

        async with AsyncConsumer(brokers=cluster.brokers, topic="orders", group_id=group, **SETTINGS) as sink:
            sink.on_revoked(flush)
            await poll_until_empty(sink)
            sink.stop()
            poll = asyncio.create_task(sink.poll())
            await has_begun.wait()
            poll.cancel()
            await asyncio.wait([poll])
            await getattr(sink, method)()
            count = committed()
            may_end.set()
        return count

    assert (run(main()), committed()) == (0, 40)
    until(lambda: "because a revocation callback is still running" in caplog.text, "the commit does not warn")


async def poll_until_empty(sink):
    count = 0
    while count < 40:
        count += len(await sink.poll())
    assert not await sink.poll(0)
