"""Tables that fit a terminal."""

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
