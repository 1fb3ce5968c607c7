"""Values that are missing or damaged, as by an unset shell variable."""

import shlex

import pytest
from command_line import cli, group_changes


@pytest.mark.parametrize(
    "options",
    [
        "--from 0:2",
        "--from -2 -p 0",
        "--group '' --from 0:2",
        "--group ' ' --from earliest -p 0 --dry-run",
        "-X group_id= --from 0:2",
    ],
)
def test_replay_refuses_a_partition_without_a_position(cluster, options):
    cluster.fill("orders", 12, 4)
    result = cli(cluster, "orders", "--replay=new", *shlex.split(options))
    assert (result.status, result.rows, group_changes(cluster)) == (1, [], set())
    assert "no position for orders-1" in result.errors and "--group" in result.errors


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


def test_a_byte_order_mark_hides_no_variable_and_overrides_none(cluster, monkeypatch):
    cluster.fill("orders", 12, 4)
    monkeypatch.setenv("CURSUS_CONSUMER_AUTO_OFFSET_RESET", "earliest")
    monkeypatch.setenv("\ufeffCURSUS_CONSUMER_AUTO_OFFSET_RESET", "latest")
    assert len(cli(cluster, "orders").column("offset")) == 12
    monkeypatch.delenv("CURSUS_CONSUMER_AUTO_OFFSET_RESET")
    assert cli(cluster, "orders").column("offset") == []


@pytest.mark.parametrize("name", ["billing-$(STAGE)", "-"])
def test_no_group_is_created_with_a_placeholder_in_its_name(cluster, name):
    for options in ([f"--group={name}", "--commit"], [f"--replay={name}", "--from=0", "-Xrequire_existing_group=true"]):
        result = cli(cluster, "orders", *options)
        assert result.status == 1 and "correct the name" in result.errors
    assert not group_changes(cluster)


def test_an_existing_group_with_a_placeholder_in_its_name_can_be_inspected_and_copied(cluster):
    name = "billing-$(STAGE)"
    cluster.fill("orders", 12, 4)
    cluster.send(cluster.coordinator(name), f"REGISTER_GROUP topic=orders group={name}")
    assert cli(cluster, "orders", "-g", name, "--skip=0:0").column("start") == [1]
    assert cli(cluster, "-g", name, "--lag").column("lag") == [2, 3, 3, 3]
    assert len(cli(cluster, "orders", "-g", name).column("offset")) == 11
    assert cli(cluster, "orders", "-g", name, "--replay=billing").column("start") == [1, 0, 0, 0]
