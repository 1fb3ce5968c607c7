"""Tables that fit a terminal, and their form in a pipe."""

import json
import re

import pytest
from command_line import cli, on_terminal, started
from support import TIMEOUT, fetched, line_of

pytestmark = pytest.mark.second_tier


def test_the_lag_table_fits_and_starts_with_the_worst_partitions(cluster):
    cluster.create_topic("wide", 64)
    assert cli(cluster, "wide", "--replay=g", "--from=earliest").status == 0
    cluster.produce("wide", ["x"] * 8, partition=63)
    cluster.produce("wide", ["x"] * 4, partition=40)
    with on_terminal(cluster, "-gg", "--lag", "--watch", "-n1", rows=30) as terminal:
        lines = terminal.read_until("members\r\n").splitlines()
    assert len(lines) == 29
    assert [(line.split()[0], line.count("█")) for line in lines[2:5]] == [
        ("wide-63", 16),
        ("wide-40", 8),
        ("wide-0", 0),
    ]
    assert lines[-2:] == ["and 39 more partitions", "total lag 12, 0 members"]


def test_dead_letters_show_progress_and_then_a_table_that_fits(cluster):
    letter = {"topic": "orders", "partition": 0, "offset": 0, "attempts": 1, "time_ms": 0, "group": "billing" * 5}
    letter |= {"cause": "KeyError: \x1b" + "x" * 200, "location": "bill.py:3 in bill"}
    cluster.produce_record("orders", 0, "order", json.dumps({"metadata": json.dumps(letter)}))
    # The progress line appears only once reading has taken some time.
    cluster.delay(250)
    with on_terminal(cluster, "orders", "--dead-letters", columns=80) as terminal:
        output = terminal.read_until("  at bill.py:3 in bill")
    progress, _, table = output.rpartition("\x1b[2K")
    assert "remaining" in progress
    lines = table.strip().splitlines()
    assert [len(line) <= 80 for line in lines] == [True] * 5
    assert lines[1].split() == ["billing" * 5, "orders", "1", "0:0"]
    assert lines[2] == "  from 1970-01-01T00:00:00Z to 1970-01-01T00:00:00Z"
    assert lines[3].startswith("  KeyError: \\x1bxxx")


@pytest.mark.parametrize("columns", [80, 44])
def test_a_narrow_lag_table_keeps_the_numbers_of_the_partitions(cluster, make_consumer, columns):
    topic = "payments.order-events"
    cluster.create_topic(topic, 12)
    cluster.produce(topic, ["x"] * 8, partition=11)
    make_consumer(topic=topic, group_id="g", consumer_id="payments-service-7d9f8c6b5-x2x9z").start(TIMEOUT)
    with on_terminal(cluster, "-gg", "--lag", "--watch", "-n1", columns=columns) as terminal:
        rows = terminal.read_until("members\r\n").splitlines()[2:-1]
    assert max(map(len, rows)) <= columns
    names = [row.split()[0] for row in rows]
    assert [int(name.rpartition("-")[2]) for name in names] == [11, *range(11)]
    if columns == 80:
        assert names[0] == f"{topic}-11" and "█" in rows[0]


def test_a_pipe_gets_a_rate_from_the_second_table_on_and_no_estimate(cluster, make_consumer):
    cluster.produce("orders", ["x"] * 100, partition=0)
    member = make_consumer(group_id="g", commit_mode="manual", max_poll_records=10)
    member.start(TIMEOUT)
    summaries = []
    with started(cluster, "-gg", "--lag", "--watch", "--interval=0.1", "-n4") as process:
        while len(summaries) < 4:
            if (line := line_of(process)).startswith("total"):
                summaries.append(line)
                member.commit(member.poll(TIMEOUT), TIMEOUT)
    assert summaries[0] == "total lag 100, 1 members"
    assert all(re.fullmatch(r"total lag \d+ \([+-][\d,]+\.\d/s\), 1 members", line) for line in summaries[1:]), (
        summaries
    )


def test_a_stopped_service_has_no_time_to_catch_up(cluster, make_consumer):
    cluster.produce("orders", ["x"] * 1000, partition=0)
    member = make_consumer(group_id="g", commit_mode="manual", max_poll_records=10)
    fetched(cluster, member, "orders")
    with on_terminal(cluster, "-gg", "--lag", "--watch", "--interval=0.05") as terminal:
        for lag in range(1000, 900, -10):
            terminal.read_until(f"total lag {lag}")
            member.commit(member.poll(TIMEOUT), TIMEOUT)
        member.close()
        output = terminal.read_until("/s), 0 members\r\n")
    assert "caught up" not in output.partition("0 members")[2]
