"""Tables that fit a terminal."""

import json

from command_line import cli, on_terminal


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
    assert [len(line) <= 80 for line in lines] == [True] * 4
    assert lines[2].startswith("  KeyError: \\x1bxxx")
