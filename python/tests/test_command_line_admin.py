"""The command line's listings, lag table, replay and outage reports."""

import json

import pytest
from command_line import cli, group_changes, started
from conftest import MakeCluster
from cursus_consumer.testing import EmbeddedCluster
from support import line_of

pytestmark = [pytest.mark.second_tier, pytest.mark.parametrize("wire_version", [1, 2])]


@pytest.fixture
def cluster(make_cluster: MakeCluster) -> EmbeddedCluster:
    """Ten records in each of four partitions, of which the group `billing` has committed five."""
    cluster = make_cluster(session_timeout_ms=60_000)
    cluster.create_topic("orders", 4)
    cluster.fill("orders", 40, 4)
    assert cli(cluster, "orders", "--replay=billing", "--from=5").errors == "created group billing\n"
    cluster.clear_requests()
    return cluster


def test_listings(cluster: EmbeddedCluster) -> None:
    cluster.delete_records("orders", 1, 3)
    assert {"topic": "orders", "partitions": 4} in cli(cluster, "-L", "-b", cluster.brokers[2]).rows
    leader = cluster.brokers[cluster.leader("orders", 1)]
    expected = {"topic": "orders", "partition": 1, "leader": leader, "earliest": 3, "latest": 10}
    assert cli(cluster, "-L", "-t", "orders").rows[1] == expected
    assert {"group": "billing", "topics": ["orders"], "members": 0} in cli(cluster, "--list-groups").rows
    assert cli(cluster, "returns", "--list-groups").column("group") == []
    cluster.kill_broker(2)
    partial = cli(cluster, "--list-groups")
    assert partial.status == 1 and partial.rows and "may be incomplete" in partial.errors
    assert not group_changes(cluster)


def test_rejected_credentials_are_reported_with_the_remedy(cluster: EmbeddedCluster) -> None:
    cluster.set_user("alice", "hunter2")
    assert "set principal and auth_token" in cli(cluster, "-L").errors


def test_lag_needs_an_existing_group_of_the_topic(cluster: EmbeddedCluster) -> None:
    assert cli(cluster, "-gbilling", "--lag", "-p1,2").column("lag") == [5, 5]
    for topic, group, expected in (("orders", "biling", "no group biling"), ("returns", "billing", "not returns")):
        result = cli(cluster, topic, "-g", group, "--lag")
        assert (result.status, result.rows) == (1, []) and expected in result.errors
    assert not group_changes(cluster)


def test_the_live_table_follows_the_lag(cluster: EmbeddedCluster) -> None:
    assert len(cli(cluster, "-gbilling", "--lag", "-w", "-n2", "--interval=0.01").column("time")) == 8
    with started(cluster, "-gbilling", "--lag", "--watch", "--interval=0.05") as process:
        totals = (line for line in iter(lambda: line_of(process), None) if line.startswith("total"))
        assert next(totals) == "total lag 20, 0 members"
        cluster.produce("orders", ["new"], 0)
        assert next(line for line in totals if "lag 20" not in line).startswith("total lag 21 (+")


@pytest.mark.parametrize("options", ["--follow", "-gbilling --lag --watch --interval=0.05 --timeout=2"])
def test_an_outage_and_its_end_are_reported(cluster: EmbeddedCluster, options: str) -> None:
    with started(cluster, "orders", "-J", *options.split()) as process:
        assert process.stderr and json.loads(line_of(process))["topic"] == "orders"
        for broker in range(3):
            cluster.kill_broker(broker)
        assert "outage, retrying: " in process.stderr.readline()
        for broker in range(3):
            cluster.restart_broker(broker)
        assert "recovered" in process.stderr.readline()


@pytest.mark.parametrize(
    ("options", "starts"),
    [("-o earliest", [0, 0, 0, 0]), ("-gbilling -o -2 -p1", [5, 8, 5, 5]), ("-gbilling -o 0:1,3:9", [1, 5, 5, 9])],
)
def test_replay_starts_at_the_offsets_of_its_dry_run(cluster: EmbeddedCluster, options: str, starts: list[int]) -> None:
    command = ["orders", "--replay=again", *options.split()]
    assert cli(cluster, *command, "--dry-run").column("start") == starts
    assert not group_changes(cluster)
    assert cli(cluster, *command).column("start") == starts
    assert (group := cluster.group("again")) and not group.members
    read = cli(cluster, "orders", "-gagain", "--commit", "-Xauto_offset_reset=latest").rows
    expected = [(partition, offset) for partition, start in enumerate(starts) for offset in range(start, 10)]
    assert sorted((row["partition"], row["offset"]) for row in read) == expected
    assert cluster.committed("billing", "orders") == dict.fromkeys(range(4), 5)


def test_replay_rejects_an_existing_group_that_is_briefly_reported_missing(cluster: EmbeddedCluster) -> None:
    for options in ([], ["--dry-run"]):
        cluster.fail_next("GROUP_STATUS", 1, "group_not_found group=billing")
        result = cli(cluster, "orders", "--replay=billing", "--from=latest", *options)
        assert result.status == 1 and "group billing already exists" in result.errors
    assert not group_changes(cluster)


@pytest.mark.parametrize("name", ["billing", "joined"])
def test_replay_commits_nothing_if_the_group_appears_after_the_lookup(cluster: EmbeddedCluster, name: str) -> None:
    cluster.send(cluster.coordinator("joined"), "JOIN_GROUP topic=orders group=joined member=other")
    cluster.fail_next("GROUP_STATUS", 2, f"group_not_found group={name}")
    result = cli(cluster, "orders", f"--replay={name}", "--from=latest")
    assert result.status == 1 and "another client has used the group" in result.errors
    assert group_changes(cluster) == {"JOIN_GROUP", "LEAVE_GROUP"}


def test_a_failed_replay_leaves_the_group_and_warns(cluster: EmbeddedCluster) -> None:
    cluster.fail_next("BATCH_COMMIT", 1, "disk_full class=internal")
    result = cli(cluster, "orders", "--replay=again", "--from=3")
    assert result.status == 1 and "may exist without the chosen offsets" in result.errors
    assert (group := cluster.group("again")) and not group.members


def test_replay_with_a_template_replication_lag_and_a_lost_reply(make_cluster: MakeCluster) -> None:
    cluster = make_cluster(rebalance_lag_ms=85, coordinator_commit_lag_ms=100)
    cluster.create_topic("orders", 2)
    cluster.fill("orders", 10, 4)
    cluster.lose_reply("BATCH_COMMIT")
    assert cli(cluster, "orders", "--replay=again", "-o3", "-Xgroup_template={group}.{topic}").column("lag") == [2, 2]
    assert cluster.committed("again.orders", "orders") == {0: 3, 1: 3}


@pytest.mark.parametrize(("words", "option"), [("help", "--help"), ("lag -gg", "--lag"), ("topics", "--list-topics")])
def test_a_missing_topic_that_looks_like_a_subcommand_gets_a_hint(cluster, words, option):
    result = cli(cluster, *words.split())
    assert result.status == 1 and f"did you mean {option}" in result.errors
    cluster.create_topic(words.split()[0], 1)
    assert "did you mean" not in cli(cluster, *words.split()).errors
