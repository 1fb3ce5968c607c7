"""A wait for a commit does not count towards `max_poll_interval_ms`, and hides no stuck program."""

import time

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import Consumer, MaxPollIntervalError
from support import TIMEOUT, Background, poll_records, until

WAITS = {
    "commit": lambda consumer, record: consumer.commit(record),
    "result": lambda consumer, record: consumer.commit_async(record).result(),
}


@pytest.mark.parametrize(
    ("consumer_class", "wait"), [*((Consumer, wait) for wait in WAITS), (BlockingAdapter, "commit")]
)
def test_a_long_wait_is_not_blamed_on_the_program_and_finishes_no_record(cluster, make_consumer, group, wait):
    cluster.produce("orders", ["a", "b"], 0)
    consumer = make_consumer(max_poll_interval_ms=3000)
    first, _ = poll_records(consumer, 2)
    for broker in range(3):
        cluster.pause_broker(broker)
    waiting = Background(lambda: WAITS[wait](consumer, first))
    time.sleep(4)
    for broker in range(3):
        cluster.resume_broker(broker)
    waiting.result()
    assert consumer.health().live
    consumer.close()
    assert cluster.committed(group, "orders") == {0: 1}


def test_a_background_commit_does_not_hide_a_stuck_program(cluster, make_consumer):
    cluster.produce("orders", ["a"], 0)
    consumer = make_consumer(max_poll_interval_ms=2000)
    cluster.lose_reply("BATCH_COMMIT", 1_000_000)
    consumer.commit_async(poll_records(consumer, 1))
    until(lambda: not consumer.assignment(), "it gives up its partitions")
    with pytest.raises(MaxPollIntervalError):
        consumer.poll(TIMEOUT)
