"""Follows the manual's procedures that move or convert a group, and restarts the application soon afterwards.

The restart shows whether the new position is stored: a partition that has had no commit falls back to
`auto_offset_reset`.
"""

import re
import shlex
from pathlib import Path

import pytest
from command_line import cli
from cursus_consumer import Consumer, GroupTopicMismatchError, UnsupportedError
from support import run_python

pytestmark = pytest.mark.second_tier

DOCS = Path(__file__).parents[2] / "docs"

both_versions = pytest.mark.parametrize("wire_version", [1, 2])


def section(page, heading):
    return (DOCS / page).read_text().split(f"# {heading}\n")[1].split("\n#")[0]


def steps(text):
    return re.findall(r"^\d\. (.*)", text, re.MULTILINE)


def settings_in(text):
    return dict(re.findall(r'`(\w+)="(.*?)"`', text))


def run_command_in(text, cluster):
    """Run the only command of a passage."""
    [command] = re.findall(r"cursus-consumer ([^`\n]+)", text)
    result = cli(cluster, *shlex.split(command))
    assert result.status == 0, result
    return result


def workaround(defect):
    [row] = [row for row in section("wire-v1.md", "Defects").splitlines() if defect in row]
    return row


def records(starts, ends, topic="orders"):
    return [(topic, partition, offset) for partition, end in ends.items() for offset in range(starts[partition], end)]


def serve(cluster, topics=("orders",), stop_after=None, **settings):
    """Run the application until it has caught up, or stop it cleanly after some records. Return what it processed."""
    consumer = Consumer(**{"brokers": cluster.brokers, "group_id": "billing", "stop_at_end": True, **settings})
    consumer.subscribe(topics)
    processed = []
    with consumer:
        for record in consumer:
            processed.append((record.topic, record.partition, record.offset))
            consumer.ack(record)
            if len(processed) == stop_after:
                consumer.stop()
    return processed


def serve_with_a_restart(cluster, **settings):
    before = serve(cluster, stop_after=10, **settings)
    assert len(before) == 10
    return sorted(before + serve(cluster, **settings))


def fall_behind(cluster, **settings):
    """Commit 400 records, and return 100 pending ones. Partition 2 has had no record to commit."""
    cluster.create_topic("orders", 3)
    for partition in (0, 1):
        cluster.produce("orders", ["old"] * 200, partition)
    assert len(serve(cluster, **settings)) == 400
    for partition, count in enumerate([40, 40, 20]):
        cluster.produce("orders", ["new"] * count, partition)
    return records([200, 200, 0], cluster.end_offsets("orders"))


@pytest.fixture
def cluster(make_cluster, wire_version):
    return make_cluster(cooperative_groups=wire_version == 2, strict_cooperative_groups=wire_version == 2)


@pytest.mark.parametrize(("reset", "wire_version"), [("latest", 1), ("latest", 2), ("earliest", 2)])
def test_adding_a_template(cluster, reset, monkeypatch):
    pending = fall_behind(cluster)
    _stop, copy, start = steps(section("groups.md", "Adding a template to an existing group"))
    # The command may run in the environment of the new deployment.
    monkeypatch.setenv("CURSUS_CONSUMER_GROUP_TEMPLATE", settings_in(start)["group_template"])
    run_command_in(copy, cluster)
    assert serve_with_a_restart(cluster, auto_offset_reset=reset, **settings_in(start)) == pending


def copying_program(cluster):
    program = (DOCS.parent / "examples/copy_offsets.py").read_text()
    return program.replace("127.0.0.1:9000", cluster.brokers[0])


@pytest.mark.parametrize(("reset", "old_protocol"), [("latest", "classic"), ("earliest", "cooperative")])
def test_moving_to_a_multi_topic_group(cluster, reset, old_protocol):
    pending = fall_behind(cluster, group_protocol=old_protocol)
    cluster.create_topic("refunds", 1)
    cluster.fill("refunds", 5, 4)
    serve(cluster, ["refunds"], stop_after=2, group_id="refunding")
    _stop, _copy, start = steps(section("groups.md", "Moving to a multi-topic group"))
    run_python(copying_program(cluster))
    processed = serve_with_a_restart(
        cluster, topics=["orders", "refunds"], auto_offset_reset=reset, **settings_in(start)
    )
    assert processed == pending + records([2], {0: 5}, "refunds")


def test_a_mistyped_old_group_registers_no_multi_topic_group(cluster):
    fall_behind(cluster, group_id="biling")
    with pytest.raises(SystemExit, match="group billing has no offsets in orders"):
        exec(copying_program(cluster), {})
    assert cluster.group("billing-2") is None


def test_converting_a_classic_group(cluster):
    cluster.create_topic("orders", 3)
    assert serve(cluster, group_protocol="classic", auto_offset_reset="latest") == []
    pending = fall_behind(cluster)
    _enable, _stop, first, _others = steps(section("groups.md", "Converting a classic group"))
    before = serve(cluster, stop_after=10, auto_offset_reset="latest", **settings_in(first))
    assert sorted(before + serve(cluster, auto_offset_reset="latest", group_protocol="auto")) == pending
    with pytest.raises(UnsupportedError, match="cooperative"):
        serve(cluster, group_protocol="classic")


def test_replacing_a_cooperative_group_after_partitions_were_added(cluster):
    pending = fall_behind(cluster, group_protocol="cooperative")
    cluster.create_topic("orders", 4)
    cluster.produce("orders", ["added"], 3)
    with pytest.raises(GroupTopicMismatchError) as raised:
        serve(cluster, group_protocol="cooperative")
    run_command_in(str(raised.value), cluster)
    processed = serve_with_a_restart(
        cluster, group_id="billing-2", group_protocol="cooperative", auto_offset_reset="latest"
    )
    assert processed == [*pending, ("orders", 3, 0)]


@both_versions
def test_replacing_a_classic_group_after_partitions_were_added(cluster):
    pending = fall_behind(cluster)
    cluster.create_topic("orders", 4)
    cluster.produce("orders", ["added"], 3)
    run_command_in(workaround("added partitions |"), cluster)
    assert serve_with_a_restart(cluster, group_id="billing-2", auto_offset_reset="latest") == [
        *pending,
        ("orders", 3, 0),
    ]


@pytest.mark.parametrize("wire_version", [1])
def test_replacing_the_group_of_a_recreated_topic(cluster):
    fall_behind(cluster)
    cluster.delete_topic("orders")
    cluster.create_topic("orders", 3)
    cluster.fill("orders", 30, 4)
    run_command_in(workaround("recreated topic |"), cluster)
    processed = serve_with_a_restart(cluster, group_id="billing-2", auto_offset_reset="latest")
    assert processed == records([0, 0, 0], cluster.end_offsets("orders"))


def test_replaying_one_partition(cluster):
    fall_behind(cluster)
    run_command_in(section("command-line.md", "Replaying into a new group"), cluster)
    processed = serve_with_a_restart(cluster, group_id="billing-2", auto_offset_reset="latest")
    assert processed == records([2, 200, 0], cluster.end_offsets("orders"))


def test_replaying_after_a_broker_lost_data(cluster):
    fall_behind(cluster)
    cluster.lose_tail("orders", 0, 70)
    cluster.produce("orders", ["replacement"] * 150, 0)
    run_command_in(section("incidents.md", "A broker lost data"), cluster)
    processed = serve_with_a_restart(cluster, group_id="billing-2", auto_offset_reset="latest")
    assert processed == records([70, 200, 0], cluster.end_offsets("orders"))


def test_moving_from_wire_v1_to_v2(cluster, make_cluster):
    old = make_cluster(wire_version=1)
    pending = fall_behind(old)
    _producers, drain, _database, start = steps(section("wire-v1.md", "Moving to Wire v2"))
    cluster.create_topic("orders", 3)
    cluster.fill("orders", 30, 4)
    assert sum(run_command_in(drain, old).column("lag")) == len(pending)
    assert sorted(serve(old)) == pending
    assert not any(run_command_in(drain, old).column("lag"))
    service = {"auto_offset_reset": "latest"} | settings_in(start)
    assert serve_with_a_restart(cluster, **service) == records([0, 0, 0], cluster.end_offsets("orders"))


@both_versions
def test_taking_over_the_default_group_of_another_client(cluster):
    cluster.create_topic("orders", 2)
    cluster.fill("orders", 500, 4)
    coordinator = cluster.coordinator("default-group")
    joined = cluster.send(coordinator, "JOIN_GROUP topic=orders group=default-group member=other")
    member = " ".join(["topic=orders group=default-group", *re.findall(r"(?:member|generation)=\S+", joined)])
    for partition in (0, 1):
        cluster.send(coordinator, f"COMMIT_OFFSET {member} partition={partition} offset=200")
    cluster.send(coordinator, f"LEAVE_GROUP {member}")
    [row] = [row for row in section("migrating.md", "From cursus-client").splitlines() if "keep your offsets" in row]
    processed = serve_with_a_restart(cluster, auto_offset_reset="latest", **settings_in(row))
    assert processed == records([200, 200], cluster.end_offsets("orders"))
