"""The empty value of an unset shell variable."""

import shlex

import pytest
from command_line import cli, group_changes


@pytest.mark.parametrize(
    ("options", "name"),
    [
        ("--group '' --from 0:2", "--group"),
        ("--group ' ' --from earliest -p 0 --dry-run", "--group"),
        ("-X group_id= --from 0:2", "--set group_id"),
    ],
)
def test_replay_refuses_to_copy_offsets_from_an_empty_group(cluster, options, name):
    cluster.fill("orders", 12, 4)
    result = cli(cluster, "orders", "--replay=new", *shlex.split(options))
    assert (result.status, result.rows, group_changes(cluster)) == (1, [], set())
    assert f"{name} is empty" in result.errors


@pytest.mark.parametrize("start", ["earliest", "0:0,1:0,2:0,3:0"])
def test_replay_of_every_partition_needs_no_group(cluster, start):
    cluster.fill("orders", 12, 4)
    assert cli(cluster, "orders", "--replay=new", "--group=", f"--from={start}").column("lag") == [3] * 4


def test_reading_with_empty_values_uses_the_configured_brokers_and_no_group(cluster, monkeypatch):
    cluster.fill("orders", 12, 4)
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    monkeypatch.setenv("CURSUS_CONSUMER_GROUP_ID", "billing")
    assert cli(cluster, "orders", "--brokers=", "--group=", "--from=0:2").column("offset") == [2]
    assert not group_changes(cluster)
