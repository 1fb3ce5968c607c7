"""When the command line exits as a member of a group whose assignment changes."""

import shlex
import subprocess
from contextlib import suppress

import pytest
from command_line import EXECUTABLE, cli, started
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Consumer, GroupTopicMismatchError, RebalancingError, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, line_of, poll_records, read_line, until

TIMES = ("-Xheartbeat_interval_ms=50", "-Xrevocation_timeout_ms=60000", f"--timeout={TIMEOUT}")
MEMBER = ("orders", "-gg", "--commit", *TIMES)
BACKLOG = ["x" * 100] * 5000
"""More than a pipe holds, so the command cannot finish until the test reads its output."""


@pytest.fixture
def cluster(make_cluster: MakeCluster) -> EmbeddedCluster:
    cluster = make_cluster(cooperative_groups=True, session_timeout_ms=60_000)
    cluster.create_topic("orders", 4)
    return cluster


def join(make_consumer: MakeConsumer, **settings: int) -> Consumer:
    """Start a member that commits nothing."""
    other = make_consumer(
        group_id="g", group_protocol="cooperative", commit_mode="manual", revocation_timeout_ms=60_000, **settings
    )
    # With a callback, the member releases a partition only in a poll.
    other.on_revoked(lambda *_: None)
    other.start(TIMEOUT)
    return other


def poll(member: Consumer) -> list[TopicPartition]:
    """Let a member release partitions, and return its assignment."""
    with suppress(RebalancingError):
        member.poll(0.05)
    return member.assignment()


def release(other: Consumer, kept: int) -> None:
    """Poll until a member has only `kept` partitions, and the broker agrees."""

    def step() -> bool:
        poll(other)
        owners = [each.member for each in other.describe_group(TIMEOUT).partitions.values()]
        return owners.count(other.stats().member) == kept

    until(step, "the other member has released its partitions")


def finish(process: subprocess.Popen[str]) -> str:
    output, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 0, errors
    return output


def wait_for_heartbeats(cluster: EmbeddedCluster) -> None:
    """Wait until the command has learned of a change to the group."""
    cluster.clear_requests()
    until(lambda: sum(each.command == "HEARTBEAT" for each in cluster.requests()) >= 5, "it has sent heartbeats")


@pytest.mark.parametrize("protocol", ["classic", "cooperative", "multi_topic", "subscription"])
def test_a_lone_member_prints_everything(make_cluster: MakeCluster, protocol: str) -> None:
    options = {"wire_version": 1, "subscription_groups": True} if protocol == "subscription" else {}
    cluster = make_cluster(**options, cooperative_groups=protocol == "cooperative", session_timeout_ms=60_000)
    cluster.create_topic("orders", 4)
    cluster.fill("orders", 8, 10)
    assert len(cli(cluster, *MEMBER, f"-Xgroup_protocol={protocol}").column("offset")) == 8


def test_a_standby_exits(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    others = [join(make_consumer) for _ in range(4)]
    until(lambda: [len(poll(each)) for each in others] == [1] * 4, "each member has a partition")
    cluster.fill("orders", 8, 10)
    assert cli(cluster, *MEMBER).column("offset") == []


def test_a_new_member_waits_for_its_share(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.fill("orders", 8, 10)
    other = join(make_consumer)
    assert other.poll(TIMEOUT)
    with started(cluster, *MEMBER) as process:
        assert process.stderr is not None
        assert "waiting for other members" in read_line(process.stderr)
        until(lambda: poll(other) and process.poll() is not None, "it has exited")
        assert len(finish(process).splitlines()) == 4
    assert cluster.committed("g", "orders") == {2: 2, 3: 2}


def test_it_exits_after_a_partial_revocation(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", BACKLOG, partition=0)
    with started(cluster, *MEMBER, "-Xgroup_protocol=cooperative") as process:
        line_of(process)
        join(make_consumer, heartbeat_interval_ms=20_000, expected_session_timeout_ms=60_000)
        wait_for_heartbeats(cluster)
        finish(process)
    assert cluster.committed("g", "orders")[0] == len(BACKLOG)


def test_a_second_grant_adds_to_the_first(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    other = join(make_consumer)
    cluster.produce("orders", BACKLOG, partition=3)
    with started(cluster, *MEMBER) as process:
        release(other, kept=2)
        line_of(process)
        other.close()
        wait_for_heartbeats(cluster)
        finish(process)
    assert cluster.committed("g", "orders")[3] == len(BACKLOG)


def test_it_exits_if_it_may_not_describe_the_group(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 8, 10)
    cluster.fail_next("GROUP_STATUS", 1000, "NOT_AUTHORIZED_FOR_OPERATION class=authorization")
    found = cli(cluster, *MEMBER, "-Xgroup_protocol=cooperative", "--timeout=5")
    assert len(found.column("offset")) == 8


def test_a_classic_standby_does_not_wait(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("single", 1)
    make_consumer(topic="single", group_id="g", consumer_id="a").start(TIMEOUT)
    assert cli(cluster, "single", "-gg", "--commit", "-Xconsumer_id=z", "--timeout=86400").column("offset") == []


def test_lag_shows_the_members_of_a_multi_topic_group(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.create_topic("refunds", 1)
    member = make_consumer(group_id="g", group_protocol="multi_topic")
    member.subscribe(["orders", "refunds"])
    member.start(TIMEOUT)
    assert cli(cluster, "-gg", "--lag").column("member") == [member.stats().member] * 5


@pytest.mark.parametrize("template", [None, "{group}.{topic}"])
def test_the_replay_command_in_the_error_replaces_a_disabled_group(
    make_cluster: MakeCluster, template: str | None
) -> None:
    cluster = make_cluster(cooperative_groups=True, strict_cooperative_groups=True)
    cluster.create_topic("orders", 1)
    cluster.fill("orders", 3, 10)
    settings = {"brokers": cluster.brokers, "topic": "orders", "group_template": template, "commit_mode": "manual"}
    settings |= {"group_protocol": "cooperative", "heartbeat_interval_ms": 50}
    with Consumer(group_id="a;b", **settings) as member:
        member.commit(poll_records(member, 3), TIMEOUT)
        cluster.create_topic("orders", 2)
        with pytest.raises(GroupTopicMismatchError, match="partitions were added") as raised:
            member.poll(TIMEOUT)
    cluster.fill("orders", 2, 10)

    program, *arguments = shlex.split(str(raised.value).split("`")[1])
    assert program == "cursus-consumer"
    subprocess.run([EXECUTABLE, *arguments], check=True, timeout=TIMEOUT)
    with Consumer(group_id="a;b-2", **settings) as member:
        assert sorted((record.partition, record.offset) for record in poll_records(member, 2)) == [(0, 3), (1, 0)]


def test_an_outage_is_an_error_without_follow(cluster: EmbeddedCluster) -> None:
    cluster.produce("orders", BACKLOG, partition=0)
    with started(cluster, "orders", "-Xmax_buffered_bytes=1", "-Xfetch_batch_size=100", "--timeout=3") as process:
        line_of(process)
        for broker in range(len(cluster.brokers)):
            cluster.kill_broker(broker)
        _, errors = process.communicate(timeout=TIMEOUT)
    assert process.returncode == 1 and "TimedOutError" in errors, errors
