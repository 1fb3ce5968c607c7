"""Ordinary programs commit no record that they have not processed, and the recommended ones survive incidents.

`BlockingAdapter` runs each program on `AsyncConsumer` too.
"""

import asyncio
import signal
from _thread import interrupt_main
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import islice
from threading import Event

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import (
    AsyncConsumer,
    ClosedError,
    Consumer,
    InvalidArgumentError,
    InvalidStateError,
    OffsetRegressionError,
    RebalancingError,
    RetryableError,
    TimedOutError,
)
from support import SETTINGS, TIMEOUT, Background, until

COUNT = 40
TOPICS = ["orders", "refunds"]
GROUP_PER_TOPIC = {"topic": None, "topics": TOPICS, "group_template": "{group}-{topic}"}


@pytest.fixture(params=[Consumer, BlockingAdapter])
def consumer_class(request):
    return request.param


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 1)
    cluster.produce("orders", ["order"] * COUNT, 0)
    return cluster


@pytest.fixture
def committed(cluster, group):
    return lambda: cluster.committed(group, "orders").get(0, 0)


def raises_unfinished(offset):
    return pytest.raises(InvalidStateError, match=f"while offset {offset} of orders-0 was unfinished")


def prefetch(consumer, count):
    """Wait until the consumer has fetched this many records, so that its batches are full."""
    consumer.start(TIMEOUT)
    until(lambda: sum(each.fetched for each in consumer.stats().partitions.values()) == count, "all are fetched")


def fail_at(offset, record):
    if record.offset == offset:
        raise OSError("the disk is full")


def upload(records):
    raise OSError(f"the upload of {len(records)} records has failed")


# Programs that read ahead fail at once, with the remedies.


def collects_a_list(consumer):
    upload(list(consumer))


def collects_batches(consumer):
    upload([record for batch in consumer.batches(max_records=10) for record in batch])


def collects_polls(consumer):
    records = []
    with suppress(ClosedError):
        while True:
            records += consumer.poll(max_records=10)
    upload(records)


def maps_in_an_executor(consumer):
    with ThreadPoolExecutor(4) as executor:
        list(executor.map(lambda record: fail_at(5, record), consumer))


def fills_a_buffer(consumer):
    buffer = []
    for record in consumer:
        buffer.append(record)
        if len(buffer) == 10:
            upload(buffer)


def takes_slices(consumer):
    while chunk := list(islice(consumer, 10)):
        upload(chunk)


@pytest.mark.parametrize(
    "program", [collects_a_list, collects_batches, collects_polls, maps_in_an_executor, fills_a_buffer, takes_slices]
)
def test_a_program_that_reads_ahead_fails_and_commits_nothing(cluster, group, make_consumer, committed, program):
    consumer = make_consumer(stop_at_end=True, auto_commit_interval_ms=10)
    with raises_unfinished(0) as raised:
        program(consumer)
    for remedy in ("to ack or commit", "commit_mode to ack", "commit_mode to auto"):
        assert remedy in str(raised.value)
    assert (raised.value.fatal, consumer.state, consumer.reached_end) == (True, "closed", False)
    assert (committed(), cluster.group(group).members) == (0, {})


@pytest.mark.parametrize("program", [fills_a_buffer, takes_slices])
def test_in_ack_mode_it_gets_its_own_error_and_commits_nothing(make_consumer, committed, program):
    consumer = make_consumer(commit_mode="ack", auto_commit_interval_ms=10)
    with pytest.raises(OSError, match="the upload of 10 records"):
        program(consumer)
    consumer.close()
    assert committed() == 0


# Programs that handle their own errors.


def test_a_poll_loop_that_logs_an_error_cannot_skip_the_batch(make_consumer, committed):
    consumer, logged = make_consumer(max_poll_records=10), []
    prefetch(consumer, COUNT)
    for _ in range(4):
        try:
            batch = consumer.poll()
            for record in batch:
                fail_at(13, record)
            consumer.commit(batch)
        except Exception as error:
            logged.append(error)
    assert [type(error) for error in logged] == [OSError, InvalidStateError, ClosedError]
    assert "offset 10 of orders-0 was unfinished" in str(logged[-1])
    assert (consumer.state, committed()) == ("closed", 10)


def test_a_record_loop_that_logs_an_error_cannot_skip_the_record(make_consumer, committed):
    consumer = make_consumer()
    with raises_unfinished(13):
        for record in consumer:
            with suppress(OSError):
                fail_at(13, record)
                consumer.ack(record)
    assert committed() == 13


@pytest.mark.parametrize(
    ("mode", "error"), [(None, OSError), ("ack", OSError), ("auto", OSError), ("manual", InvalidArgumentError)]
)
def test_a_commit_in_finally_leaves_out_a_failed_batch(make_consumer, committed, mode, error):
    consumer = make_consumer(commit_mode=mode)
    prefetch(consumer, COUNT)
    with pytest.raises(error):
        try:
            for record in consumer.poll():
                fail_at(3, record)
        finally:
            consumer.commit()
    consumer.close()
    assert committed() == 0


def test_a_commit_in_finally_sends_the_acknowledged_records(make_consumer, committed):
    consumer = make_consumer(auto_commit_interval_ms=600_000)
    with pytest.raises(OSError):
        try:
            for record in consumer:
                fail_at(3, record)
                consumer.ack(record)
        finally:
            consumer.commit()
    assert committed() == 3


# A timer flushes a buffer and calls `commit()`, while the loop keeps filling that buffer.


def test_by_default_the_loop_fails_before_a_timer_can_commit_its_buffer(make_consumer, committed):
    consumer, buffer = make_consumer(), []
    with raises_unfinished(0):
        for record in consumer:
            buffer.append(record)
            Background(consumer.commit).result()
    assert (len(buffer), committed()) == (1, 0)


def test_in_ack_mode_a_timer_commits_only_what_it_has_written(make_consumer, committed):
    consumer = make_consumer(commit_mode="ack")
    records = iter(consumer)
    written = list(islice(records, 10))
    arrived_during_the_write = list(islice(records, 20))

    def end_the_flush():
        consumer.ack(written)
        consumer.commit()

    Background(end_the_flush).result()
    assert committed() == arrived_during_the_write[0].offset == 10
    consumer.close()
    assert committed() == 10


def test_in_manual_mode_a_timer_must_name_what_it_has_written(make_consumer, committed):
    consumer = make_consumer(commit_mode="manual")
    buffer = list(islice(consumer, 30))
    with pytest.raises(InvalidArgumentError, match="pass the records or the batch"):
        Background(consumer.commit).result()
    assert committed() == 0
    Background(lambda: consumer.commit(buffer[:10])).result()
    consumer.close()
    assert committed() == 10


@pytest.mark.parametrize("mode", ["ack", "manual"])
def test_a_failed_flush_in_a_handover_commits_nothing(cluster, make_consumer, committed, mode):
    settings = {"group_protocol": "cooperative", "commit_mode": mode, "revocation_timeout_ms": 2000}
    cluster.create_topic("orders", 2)
    sink, buffer = make_consumer(**settings), []

    def flush(*_):
        rows = buffer.copy()
        buffer.clear()
        if rows:
            upload(rows)
        with suppress(RebalancingError, InvalidArgumentError):
            sink.commit()

    def consume():
        try:
            for record in sink:
                buffer.append(record)
        finally:
            sink.close()

    sink.on_revoked(flush)
    program = Background(consume)
    until(lambda: len(buffer) == COUNT, "it has buffered every record")
    make_consumer(**settings).start(TIMEOUT)
    with pytest.raises(OSError, match="the upload of 40 records"):
        program.result()
    assert committed() == 0


# A program commits parts of a batch and continues after a retryable error, while one of its topics rebalances.

SPLITS = {
    "commit(record)": lambda batch: [[record] for record in batch],
    "by_partition": lambda batch: list(batch.by_partition().values()),
}


class PartialCommits:
    """That program. The topic of its first part rebalances before that part is committed."""

    def __init__(self, cluster, group, consumer, split):
        self.cluster, self.group, self.consumer, self.split = cluster, group, consumer, split
        self.processed = {topic: set() for topic in TOPICS}
        self.errors = []
        self.other_topic = None

    def run(self):
        prefetch(self.consumer, 2 * COUNT)
        with suppress(ClosedError):
            while True:
                try:
                    for part in self.split(self.consumer.poll()):
                        self.process(part)
                        self.consumer.commit(part)
                except RetryableError as error:
                    self.errors.append(error)
                if all(self.committed(topic) == COUNT + 1 for topic in TOPICS):
                    self.consumer.stop()

    def process(self, part):
        topic = part[0].topic
        self.processed[topic].update(record.offset for record in part)
        if self.other_topic is None:
            [self.other_topic] = set(TOPICS) - {topic}
            expire(self.cluster, f"{self.group}-{topic}", self.consumer)
            for each in TOPICS:
                self.cluster.produce(each, ["later"], 0)

    def committed(self, topic):
        return self.cluster.committed(f"{self.group}-{topic}", topic).get(0, 0)


def expire(cluster, group, consumer):
    """End the consumer's membership of one group, and wait until it has noticed."""
    before = consumer.stats().rebalances
    cluster.expire_member(group, *cluster.group(group).members)
    until(lambda: consumer.stats().rebalances > before, "it rebalances")


@pytest.fixture(params=SPLITS)
def make_partial_commits(request, cluster, group, make_consumer):
    cluster.create_topic("refunds", 1)
    cluster.produce("refunds", ["refund"] * COUNT, 0)
    split = SPLITS[request.param]
    return lambda mode: PartialCommits(cluster, group, make_consumer(commit_mode=mode, **GROUP_PER_TOPIC), split)


def test_by_default_the_rest_of_the_batch_is_delivered_again(make_partial_commits):
    program = make_partial_commits(None)
    program.run()
    assert {type(error) for error in program.errors} == {RebalancingError}
    assert program.processed == {topic: set(range(COUNT + 1)) for topic in TOPICS}


def test_in_manual_mode_a_commit_past_the_rest_of_the_batch_is_refused(make_partial_commits):
    program = make_partial_commits("manual")
    with pytest.raises(InvalidStateError, match="nothing was committed") as raised:
        program.run()
    program.consumer.close()
    assert f"offset 0 of {program.other_topic}-0 is unfinished" in str(raised.value)
    assert (program.processed[program.other_topic], program.committed(program.other_topic)) == ({COUNT}, 0)


# The error of a background commit interrupts the program when it retrieves that error.


def await_commit(pending):
    async def wait():
        await pending

    asyncio.run(wait())


@pytest.mark.parametrize("retrieve", [lambda pending: pending.result(), await_commit], ids=["result", "await"])
def test_the_poll_after_a_late_commit_error_starts_with_the_unfinished_records(make_consumer, committed, retrieve):
    consumer = make_consumer(max_poll_records=10)
    prefetch(consumer, COUNT)
    consumer.commit(consumer.poll())
    pending = consumer.commit_async({0: 5})
    until(pending.done, "the commit has failed")
    assert consumer.poll()[0].offset == 10
    with pytest.raises(OffsetRegressionError):
        retrieve(pending)
    assert (consumer.poll()[0].offset, committed()) == (10, 10)
    with raises_unfinished(10):
        consumer.poll()


def test_so_does_the_poll_after_a_wait_for_a_commit_has_timed_out(cluster, make_consumer):
    consumer = make_consumer(max_poll_records=10)
    prefetch(consumer, COUNT)
    with cluster.hold("BATCH_COMMIT"):
        pending = consumer.commit_async(consumer.poll())
        assert consumer.poll()[0].offset == 10
        with pytest.raises(TimedOutError):
            pending.result(0)
    assert consumer.poll()[0].offset == 10


# Leaving a loop or cancelling a step is no mistake.


@pytest.fixture
def settings(cluster, group):
    return {**SETTINGS, "brokers": cluster.brokers, "group_id": group}


@pytest.mark.parametrize("keeps_the_iterator", [False, True])
@pytest.mark.parametrize("ending", ["break", "error", "cancelled"])
def test_the_loop_after_a_left_async_for_starts_with_its_record(settings, run, committed, ending, keeps_the_iterator):
    processed, kept = [], []

    async def leave(consumer):
        records = aiter(consumer)
        if keeps_the_iterator:
            kept.append(records)
        async for record in records:
            if record.offset == 13:
                if ending == "break":
                    break
                if ending == "cancelled":
                    asyncio.current_task().cancel()
                    await asyncio.sleep(TIMEOUT)
                raise OSError
            processed.append(record.offset)
            consumer.ack(record)

    async def main():
        async with AsyncConsumer(**settings, stop_at_end=True) as consumer:
            with suppress(OSError, asyncio.CancelledError):
                await asyncio.create_task(leave(consumer))
            assert len(processed) == 13
            async for record in consumer:
                processed.append(record.offset)
                consumer.ack(record)

    run(main())
    assert (processed, committed()) == (list(range(COUNT)), COUNT)


@pytest.mark.parametrize("way", ["one iterator", "new iterators", "polls"])
def test_steps_that_time_out_lose_and_repeat_nothing(cluster, settings, run, committed, way):
    processed = []

    async def main():
        async with AsyncConsumer(**settings, max_poll_records=3) as consumer:
            records, timeouts = aiter(consumer), 0
            step = {
                "one iterator": lambda: anext(records),
                "new iterators": lambda: anext(aiter(consumer)),
                "polls": consumer.poll,
            }[way]
            while len(processed) < 5 * COUNT:
                try:
                    taken = await asyncio.wait_for(step(), timeouts % 4 / 1000)
                except TimeoutError:
                    timeouts += 1
                    if cluster.end_offsets("orders")[0] < 5 * COUNT:
                        cluster.produce("orders", ["order"] * 4, 0)
                    continue
                processed.extend(record.offset for record in (taken if way == "polls" else [taken]))
                consumer.ack(taken)

    run(main())
    assert (processed, committed()) == (list(range(5 * COUNT)), 5 * COUNT)


def test_the_loop_after_ctrl_c_starts_with_the_interrupted_record(make_consumer, committed):
    consumer, processed = make_consumer(stop_at_end=True), []
    with pytest.raises(KeyboardInterrupt):
        for record in consumer:
            if record.offset == 13:
                raise KeyboardInterrupt
            consumer.ack(record)
    for record in consumer:
        processed.append(record.offset)
        consumer.ack(record)
    assert (processed, committed()) == (list(range(13, COUNT)), COUNT)


@pytest.mark.parametrize("mode", [None, "auto", "ack", "manual"])
@pytest.mark.parametrize("way", ["poll", "batches"])
def test_a_batch_that_ctrl_c_keeps_from_the_program_comes_again(settings, committed, mode, way):
    with Consumer(**settings, commit_mode=mode) as consumer:
        prefetch(consumer, COUNT)
        take = consumer.poll if way == "poll" else consumer.batches().__next__
        with pytest.raises(KeyboardInterrupt):
            # The signal is handled while the batch is still on the interpreter's stack.
            _ = take(), signal.raise_signal(signal.SIGINT)
        assert list(take().offsets) == list(range(COUNT))
    assert committed() == 0


def test_a_batch_that_the_program_discards_or_fails_on_does_not(settings):
    with Consumer(**settings, commit_mode="auto", max_poll_records=10) as consumer:
        prefetch(consumer, COUNT)
        consumer.poll()
        with pytest.raises(KeyboardInterrupt):
            for _ in consumer.poll():
                raise KeyboardInterrupt
        assert consumer.poll()[0].offset == 20


def test_the_poll_after_ctrl_c_in_a_commit_starts_with_the_rest_of_the_batch(cluster, settings, committed):
    with Consumer(**settings) as consumer:
        prefetch(consumer, COUNT)
        batch = consumer.poll(TIMEOUT)
        held = cluster.hold("BATCH_COMMIT")
        interrupter = Background(lambda: (until(held.is_reached, "the commit is held"), interrupt_main()))
        with pytest.raises(KeyboardInterrupt):
            consumer.commit(batch[:4])
        interrupter.result()
        held.release()
        assert list(consumer.poll(TIMEOUT).offsets) == list(range(4, COUNT))
    assert committed() == 4


@pytest.mark.parametrize("method", ["commit", "commit_async"])
def test_so_does_the_poll_after_a_cancelled_commit(cluster, settings, run, committed, method):
    async def main():
        async with AsyncConsumer(**settings) as consumer:
            batch = await consumer.poll(TIMEOUT)
            held = cluster.hold("BATCH_COMMIT")
            with pytest.raises(TimeoutError):
                await asyncio.wait_for(getattr(consumer, method)(batch[:4]), 0.05)
            held.release()
            return list((await consumer.poll(TIMEOUT)).offsets)

    assert (run(main()), committed()) == (list(range(4, COUNT)), 4)


def test_without_a_group_acknowledged_pages_do_not_overlap(make_consumer):
    reader, offsets = make_consumer(group_id=None), []
    reader.assign([0])
    for _ in range(3):
        for record in islice(reader, 4):
            offsets.append(record.offset)
            reader.ack(record)
    assert offsets == list(range(12))


def test_a_loop_cannot_acknowledge_its_record_through_another_consumer(make_consumer, committed):
    consumer, other = make_consumer(), make_consumer(group_id="other")
    prefetch(consumer, COUNT)
    with raises_unfinished(13):
        for record in consumer:
            if record.offset < 13:
                consumer.ack(record)
                continue
            with pytest.raises(InvalidArgumentError, match="read by another consumer"):
                other.ack(record)
    assert committed() == 13


# The two programs of the manual survive each incident, which happens while they process a record.


def ack_loop(consumer, process):
    for record in consumer:
        process(record)
        consumer.ack(record)


def poll_program(consumer, process):
    while True:
        try:
            batch = consumer.poll()
            for record in batch:
                process(record)
            consumer.commit(batch)
        except RetryableError:
            continue
        except ClosedError:
            break


class Service:
    """A program on a thread of its own, which waits in its 13th record until `resume`."""

    def __init__(self, program, consumer):
        self.consumer, self.processed, self.may_resume = consumer, [], Event()
        self.running = Background(lambda: program(consumer, self.process))
        until(lambda: len(self.processed) == 13 or self.running.error, "it is in the middle of its records")

    def process(self, record):
        self.processed.append((record.topic, record.partition, record.offset))
        if len(self.processed) == 13:
            assert self.may_resume.wait(TIMEOUT)

    def resume(self):
        self.may_resume.set()

    def stop_once(self, is_done):
        until(lambda: is_done() or self.running.error, "every record is committed")
        self.consumer.stop()
        self.running.result()
        assert self.consumer.fatal_error is None


@pytest.fixture(params=[ack_loop, poll_program])
def start(request, make_consumer):
    quick = {"max_poll_records": 10, "auto_commit_interval_ms": 20}
    return lambda **settings: Service(request.param, make_consumer(**quick, **settings))


def all_records(cluster, topic):
    ends = cluster.end_offsets(topic)
    return [(topic, partition, offset) for partition, end in ends.items() for offset in range(end)]


def test_a_stop_commits_exactly_the_processed_records(start, committed):
    service = start()
    service.consumer.stop()
    service.resume()
    service.running.result()
    assert 13 <= committed() == len(service.processed) < COUNT


def test_a_job_ends_with_everything_committed(cluster, start, committed):
    service = start(stop_at_end=True)
    service.resume()
    service.running.result()
    assert (service.processed, committed()) == (all_records(cluster, "orders"), COUNT)
    assert service.consumer.reached_end


@pytest.mark.parametrize("protocol", ["classic", "cooperative"])
def test_a_second_member_takes_over_without_a_loss(cluster, group, make_consumer, start, protocol):
    cluster.create_topic("orders", 2)
    cluster.produce("orders", ["order"] * COUNT, 1)
    service, taken_over = start(group_protocol=protocol), []
    second = make_consumer(group_protocol=protocol, auto_commit_interval_ms=20)
    reading = Background(
        lambda: ack_loop(second, lambda record: taken_over.append((record.topic, record.partition, record.offset)))
    )
    until(lambda: len(service.consumer.assignment()) == 1, "the rebalance has begun")
    service.resume()
    service.stop_once(lambda: cluster.committed(group, "orders") == {0: COUNT, 1: COUNT})
    second.stop()
    reading.result()
    processed = sorted(service.processed + taken_over)
    assert set(processed) == set(all_records(cluster, "orders"))
    if protocol == "cooperative":
        assert len(processed) == 2 * COUNT


@pytest.mark.parametrize("rebalancing", TOPICS)
def test_the_rebalance_of_one_topic_repeats_nothing_of_the_other(cluster, group, start, rebalancing):
    cluster.create_topic("refunds", 1)
    cluster.produce("refunds", ["refund"] * COUNT, 0)
    service = start(**GROUP_PER_TOPIC)
    until(lambda: len(service.consumer.assignment()) == 2, "it has joined both groups")
    expire(cluster, f"{group}-{rebalancing}", service.consumer)
    for topic in TOPICS:
        cluster.produce(topic, ["later"], 0)
    service.resume()
    service.stop_once(lambda: all(cluster.committed(f"{group}-{each}", each) == {0: COUNT + 1} for each in TOPICS))
    [other] = set(TOPICS) - {rebalancing}
    assert set(service.processed) >= set(all_records(cluster, rebalancing))
    assert [each for each in service.processed if each[0] == other] == all_records(cluster, other)


def test_a_slow_commit_repeats_nothing(cluster, start, committed):
    service = start()
    with cluster.hold("BATCH_COMMIT") as hold:
        service.resume()
        cluster.wait_for(hold.is_reached, timeout=TIMEOUT)
        cluster.clear_requests()
        until(lambda: sum(each.command == "HEARTBEAT" for each in cluster.requests()) >= 5, "time has passed")
    service.stop_once(lambda: committed() == COUNT)
    assert service.processed == all_records(cluster, "orders")


def test_an_outage_of_every_broker_loses_nothing(cluster, start, committed):
    service = start()
    for broker in range(3):
        cluster.kill_broker(broker)
    service.resume()
    until(lambda: service.consumer.stats().coordinator_unreachable_seconds, "it has noticed the outage")
    for broker in range(3):
        cluster.restart_broker(broker)
    cluster.produce("orders", ["later"], 0)
    service.stop_once(lambda: committed() == COUNT + 1)
    assert set(service.processed) == set(all_records(cluster, "orders"))
