"""A call that starts after a stop and fails is not given up, even if a bad record has failed in the same way."""

from threading import Event

import pytest
from cursus_consumer import UnavailableError
from support import TIMEOUT


@pytest.mark.parametrize("permanent_on", [None, ValueError])
def test_a_closed_dependency_costs_no_good_record(cluster, group, make_consumer, permanent_on):
    # The first record is given up before the stop. The last one stops the run while "wait" holds up the good one.
    cluster.produce("orders", [("a", "bad"), ("a", "wait"), ("a", "good"), ("b", "stop")], 0)
    consumer, waiting, stopped, failed = make_consumer(), Event(), Event(), []

    def handle(record):
        if record.value == b"wait":
            waiting.set()
            assert stopped.wait(TIMEOUT)
        elif record.value == b"stop":
            assert waiting.wait(TIMEOUT)
            consumer.stop()
            stopped.set()
        elif record.value == b"bad" or stopped.is_set():
            raise ValueError("not saved")

    consumer.run(handle, ordering="key", permanent_on=permanent_on, on_failure=lambda it, _: failed.append(it.offset))
    assert (failed, cluster.committed(group, "orders")) == ([0], {0: 2})
    [warning] = consumer.stats().given_up
    assert "failed after the stop" in warning and "timeout" not in warning
    assert ("PermanentError" in warning) == (permanent_on is None)


def test_a_failure_callback_that_reported_an_outage_gets_no_error_from_after_the_stop(cluster, group, make_consumer):
    cluster.produce("orders", [("a", "good"), ("a", "bad"), ("b", "last")], 0)
    consumer, last_started, reported = make_consumer(), Event(), []

    def handle(record):
        if record.value == b"last":
            last_started.set()
        elif record.value == b"bad":
            raise ValueError("the pool is closed" if reported else "not saved")

    def on_failure(record, _):
        reported.append(record.offset)
        if len(reported) == 1:
            assert last_started.wait(TIMEOUT)
            consumer.stop()
            raise UnavailableError("not reported")

    consumer.run(handle, ordering="key", on_failure=on_failure)
    assert (reported, cluster.committed(group, "orders")) == ([1], {0: 1})
    assert "failed after the stop" in str(consumer.stats().given_up)
