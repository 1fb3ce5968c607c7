"""Printing from a group's offsets, without `--commit`."""

import pytest
from command_line import cli, group_changes, started
from support import TIMEOUT, line_of


@pytest.fixture(autouse=True)
def backlog(cluster):
    """The group g has committed two records of partition 0. Retention has deleted the first of partition 1."""
    cluster.produce("orders", ["a", "b"], partition=0)
    assert cli(cluster, "orders", "-gg", "--commit").column("value") == ["a", "b"]
    cluster.produce("orders", ["c"], partition=0)
    cluster.produce("orders", ["deleted", "d"], partition=1)
    cluster.delete_records("orders", 1, 1)
    cluster.clear_requests()


@pytest.mark.parametrize("wire_version", [1, 2])
@pytest.mark.parametrize("options", ["-gg", "-Xgroup_id=g", "-gg --watch -n2", "-gg -Xauto_offset_reset=latest"])
def test_the_backlog_is_printed_and_stays_uncommitted(cluster, options):
    result = cli(cluster, "orders", *options.split())
    assert (sorted(result.column("value")), result.errors) == (["c", "d"], "")
    assert (group_changes(cluster), cluster.committed("g", "orders")) == (set(), {0: 2})


def test_partition_selects_among_the_groups_offsets(cluster):
    assert cli(cluster, "orders", "-gg", "-p0").column("value") == ["c"]


def test_a_deleted_offset_is_reported(cluster):
    cluster.produce("orders", ["kept"], partition=0)
    cluster.delete_records("orders", 0, 3)
    result = cli(cluster, "orders", "-gg", "-p0")
    assert result.status == 1 and [row["value"] for row in result.rows] == ["kept"]
    assert "offset 2 of orders-0 has been deleted" in result.errors and "the output is incomplete" in result.errors


@pytest.mark.parametrize("wire_version", [1, 2])
def test_following_does_not_disturb_a_running_service(cluster, make_consumer):
    service = make_consumer(group_id="g", commit_mode="manual", mode="streaming")
    service.start(TIMEOUT)
    cluster.clear_requests()
    with started(cluster, "orders", "-gg", "-p0", "--follow") as process:
        assert line_of(process) == "c"
        cluster.produce("orders", ["new"], partition=0)
        assert line_of(process) == "new"
    assert (group_changes(cluster), service.stats().rebalances) == (set(), 0)


@pytest.mark.parametrize(
    ("topic", "group", "expected"), [("orders", "new", "add --commit"), ("refunds", "g", "reads orders, not refunds")]
)
def test_the_group_must_exist_and_read_the_topic(cluster, topic, group, expected):
    cluster.create_topic("refunds", 1)
    result = cli(cluster, topic, "-g", group)
    assert (result.status, result.rows, group_changes(cluster)) == (1, [], set())
    assert expected in result.errors
