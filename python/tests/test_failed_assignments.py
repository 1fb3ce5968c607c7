"""Seeks that must not get lost: those of an `on_assigned` whose database is down, and that of a replay."""

import pytest
from blocking_adapter import BlockingAdapter
from cursus_consumer import Consumer, InvalidStateError, UnavailableError
from support import TIMEOUT, until

pytestmark = pytest.mark.parametrize("consumer_class", [Consumer, BlockingAdapter])
STORED_OFFSET = 7


def fail_at_first(cluster, consumer, errors):
    """Register a callback that raises each of the errors in turn, and then seeks to the stored offset."""
    cluster.produce("orders", ["order"] * 10, 0)

    def assigned(_, partitions):
        if errors:
            raise errors.pop(0)
        assert 0 in [partition.partition for partition in partitions]
        consumer.seek(0, STORED_OFFSET)

    consumer.on_assigned(assigned)


def handled_offsets(consumer, **options):
    offsets = []
    consumer.run(lambda record: offsets.append(record.offset), retry_backoff=0.01, **options)
    return offsets


def test_the_next_poll_repeats_a_failed_callback(cluster, consumer):
    fail_at_first(cluster, consumer, [UnavailableError("down"), KeyError("bug")])
    for expected in (UnavailableError, KeyError):
        with pytest.raises(expected):
            consumer.poll(TIMEOUT)
    assert consumer.poll(TIMEOUT)[0].offset == STORED_OFFSET


def test_the_next_run_repeats_a_failed_callback(cluster, make_consumer):
    consumer = make_consumer(stop_at_end=True)
    fail_at_first(cluster, consumer, [ConnectionRefusedError()])
    with pytest.raises(ConnectionRefusedError):
        handled_offsets(consumer)
    assert handled_offsets(consumer) == [7, 8, 9]


@pytest.mark.parametrize(
    ("error", "options"),
    [
        (UnavailableError("down"), {}),
        (KeyError("down"), {"unavailable_on": KeyError}),
        (ConnectionRefusedError(), {"on_failure": print}),
    ],
    ids=["own error", "unavailable_on", "destination"],
)
def test_a_run_waits_out_an_outage_of_the_callback(cluster, make_consumer, error, options):
    consumer = make_consumer(stop_at_end=True)
    errors = [error] * 3
    fail_at_first(cluster, consumer, errors)
    assert (handled_offsets(consumer, **options), errors) == ([7, 8, 9], [])


def test_a_rebalance_that_interrupts_a_replay_fails_the_poll(cluster, make_consumer, group):
    cluster.produce("orders", ["order"] * 10, 0)
    make_consumer(stop_at_end=True).run(lambda _: None)
    replay = make_consumer(stop_at_end=True)
    replay.seek_to_beginning()
    cluster.expire_member(group, replay.stats().member)
    until(lambda: not replay.health().live, "the consumer has failed")
    with pytest.raises(InvalidStateError, match=r"replay of orders-0.*Seek in on_assigned"):
        replay.poll(TIMEOUT)
    assert not replay.reached_end
