"""The warnings about work that a handler has not finished."""

import time
from threading import Event

import pytest
from blocking_adapter import BlockingAdapter
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Consumer, Record
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, Background, until


def warnings(caplog: pytest.LogCaptureFixture, text: str) -> list[str]:
    messages = [record.getMessage() for record in caplog.records if record.name == "cursus_consumer.stalled"]
    return [message for message in messages if text in message]


def test_a_hung_handler_is_logged_once_with_its_offset(
    make_cluster: MakeCluster, make_consumer: MakeConsumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = make_cluster()
    cluster.create_topic("orders", 2)
    cluster.produce("orders", ["order"] * 300, 0)
    cluster.produce("orders", ["order"] * 3000, 1)
    consumer, may_finish = make_consumer(brokers=cluster.brokers, max_poll_interval_ms=3000), Event()

    def process(record: Record) -> None:
        if record.partition == 1:
            may_finish.wait(0.02)
        elif record.offset == 200:
            assert may_finish.wait(TIMEOUT)

    run = Background(lambda: consumer.run(process, concurrency=2))
    try:
        until(lambda: warnings(caplog, "offset 200 of orders-0"), "the warning")
        assert (consumer.health().live, consumer.health().ready) == (True, False)
    finally:
        may_finish.set()
    until(lambda: consumer.health().ready, "the consumer is ready again")
    consumer.stop()
    run.result()
    assert len(warnings(caplog, "has been in its handler")) == 1


@pytest.mark.second_tier
@pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
def test_a_stuck_call_causes_one_warning_long_before_the_poll_interval(
    cluster: EmbeddedCluster, consumer: Consumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster.produce("orders", ["order"] * 300, 0)
    may_finish = Event()

    def process(record: Record) -> None:
        if record.offset == 200:
            assert may_finish.wait(2 * TIMEOUT)

    run = Background(lambda: consumer.run(process))
    try:
        until(lambda: consumer.stats().bottleneck == "stuck", "the diagnosis says so")
        until(lambda: warnings(caplog, "offset 200 of orders-0"), "the warning")
        # The diagnosis takes a sample every second, and must not repeat the warning.
        time.sleep(5)
    finally:
        may_finish.set()
    consumer.stop()
    run.result()
    assert len(warnings(caplog, "offset 200 of orders-0")) == 1


def test_a_stop_logs_the_finished_records_that_will_repeat(
    make_cluster: MakeCluster, make_consumer: MakeConsumer, caplog: pytest.LogCaptureFixture
) -> None:
    cluster = make_cluster()
    cluster.create_topic("orders", 1)
    cluster.produce("orders", ["order"] * 10, 0)
    consumer, may_finish, handled = make_consumer(brokers=cluster.brokers), Event(), []

    def process(record: Record) -> None:
        if record.offset == 3:
            assert may_finish.wait(TIMEOUT)
        handled.append(record.offset)

    run = Background(lambda: consumer.run(process, ordering="none"))
    try:
        until(lambda: len(handled) == 9, "the other records are handled")
        consumer.stop(2.0)
        until(lambda: warnings(caplog, "orders-0 will be redelivered from offset 3"), "the warning")
    finally:
        may_finish.set()
    run.result()
    assert "in progress: 1, already finished: at most 6" in consumer.stats().given_up[0]


def test_a_stop_names_the_record_at_which_a_fast_handler_is_stuck(cluster, consumer, caplog):
    cluster.produce("orders", ["order"] * 1000, 0)
    is_stuck, may_finish = Event(), Event()

    def process(record):
        if record.offset == 300:
            is_stuck.set()
            may_finish.wait(TIMEOUT)

    run = Background(lambda: consumer.run(process))
    try:
        assert is_stuck.wait(TIMEOUT)
        consumer.stop(1.0)
        run.result()
        until(lambda: "(from offset 300) did not return" in caplog.text, "the warning")
    finally:
        may_finish.set()
