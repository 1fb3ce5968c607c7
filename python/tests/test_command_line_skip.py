"""`--skip`, and the manual's way to find a record that kills the process."""

import re
import shlex
from pathlib import Path
from typing import Any

import pytest
from command_line import cli, group_changes
from conftest import MakeCluster, MakeConsumer
from cursus_consumer import Consumer, TopicPartition
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, start_python

pytestmark = pytest.mark.second_tier

FIRST = TopicPartition("orders", 0)


def stop_at_offset_2(cluster: EmbeddedCluster, topics: tuple[str, ...] = ("orders",), **settings: Any) -> None:
    """Leave group `g` without members, before a marker at offset 2 and the records 3 to 5."""
    cluster.produce("orders", ["a", "b"], partition=0)
    cluster.append_marker("orders", 0)
    cluster.produce("orders", ["c", "d", "e"], partition=0)
    cluster.produce("orders", ["other"], partition=1)
    member = Consumer(brokers=cluster.brokers, group_id="g", commit_mode="manual", **settings)
    member.subscribe(topics)
    with member:
        member.start(TIMEOUT)
        member.seek(FIRST, 2)
        member.commit({FIRST: 2}, TIMEOUT)
    cluster.clear_requests()


@pytest.mark.parametrize(
    ("protocol", "topics", "template"),
    [
        ("classic", ("orders",), ""),
        ("cooperative", ("orders",), ""),
        ("cooperative", ("orders",), "{group}.{topic}"),
        ("multi_topic", ("orders",), ""),
        ("multi_topic", ("orders", "refunds"), ""),
    ],
)
def test_only_one_offset_of_the_group_changes(
    make_cluster: MakeCluster, make_consumer: MakeConsumer, protocol: str, topics: tuple[str, ...], template: str
) -> None:
    cluster = make_cluster(cooperative_groups=True)
    for topic in topics:
        cluster.create_topic(topic, 2)
    stop_at_offset_2(cluster, topics, group_protocol=protocol, group_template=template or None)
    service = ["-Xauto_offset_reset=latest", "-Xgroup_protocol=cooperative", f"-Xgroup_template={template}"]
    assert cli(cluster, "orders", "-gg", "--skip=0:3", *service).column("skipped") == [1]
    assert cluster.committed("g.orders" if template else "g", "orders") == {0: 4}
    if protocol == "classic":
        member = make_consumer(brokers=cluster.brokers, group_id="g", group_protocol="classic")
        member.start(TIMEOUT)
        assert len(member.assignment()) == 2


def test_earlier_records_are_skipped_on_request_but_not_in_a_dry_run(cluster: EmbeddedCluster) -> None:
    stop_at_offset_2(cluster)
    command = ["orders", "-gg", "--skip=0:5", "--skip-earlier"]
    rows = [{"topic": "orders", "partition": 0, "committed": 2, "start": 6, "skipped": 3}]
    assert (cli(cluster, *command, "--dry-run").rows, group_changes(cluster)) == (rows, set())
    assert (cli(cluster, *command).rows, cluster.committed("g", "orders")) == (rows, {0: 6})


@pytest.mark.parametrize(
    ("options", "status", "message"),
    [
        ("-gg --skip 0:5", 1, "2 more uncommitted records"),
        ("-gg --skip 0:1", 1, "already past offset 1"),
        ("-gg --skip 0:2", 1, "no record at offset 2"),
        ("-gg --skip 0:6", 1, "use 0 to 5"),
        ("-gg --skip 4:0", 1, "no partition 4"),
        ("-gtypo --skip 0:0", 1, "no group typo"),
        ("--skip 0:3", 2, "requires --group"),
        ("-gg --skip 3", 2, "use PARTITION:OFFSET"),
        ("-gg --skip 0:3 --skip 1:0", 2, "one record"),
        ("-gg --skip 0:3 -p 1", 2, "do not apply"),
        ("-gg --skip-earlier", 2, "requires --skip"),
    ],
)
def test_a_refusal_changes_nothing(cluster: EmbeddedCluster, options: str, status: int, message: str) -> None:
    stop_at_offset_2(cluster)
    result = cli(cluster, "orders", *options.split())
    assert (result.status, group_changes(cluster)) == (status, set()) and message in result.errors, result


def test_a_running_group_is_not_disturbed(cluster: EmbeddedCluster, make_consumer: MakeConsumer) -> None:
    cluster.produce("orders", ["a"], partition=0)
    make_consumer(group_id="g").start(TIMEOUT)
    cluster.clear_requests()
    result = cli(cluster, "orders", "-gg", "--skip=0:0")
    assert (result.status, group_changes(cluster)) == (1, set()) and "stop them first" in result.errors


def test_the_manual_finds_and_skips_a_fatal_record(cluster: EmbeddedCluster, monkeypatch: pytest.MonkeyPatch) -> None:
    page = (Path(__file__).parents[2] / "docs/command-line.md").read_text()
    section = page.split("## Skipping a record")[1].split("\n## ")[0]
    finder, commands = re.findall(r"```\w+\n(.*?)```", section, re.DOTALL)
    setup = "import os\nfrom cursus_consumer import *\n"
    setup += "process = lambda r: os._exit(9) if r.value == b'fatal' else int(r.value)\n"
    for name, value in {"BROKERS": cluster.brokers[0], "TOPIC": "orders", "GROUP_ID": "billing"}.items():
        monkeypatch.setenv(f"CURSUS_CONSUMER_{name}", value)
    monkeypatch.setenv("CURSUS_CONSUMER_ASSUME_OUTAGE_FOR_MS", "300000")
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", ["1", "bad", "1", *["bad"] * 14, "fatal", "1"], partition=2)

    def find() -> tuple[int, list[str]]:
        program = start_python(setup + finder)
        try:
            output, _ = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
        return program.returncode, output.split()

    assert find() == (9, [f"2:{offset}" for offset in range(18)])
    [crashed] = set(cli(cluster, "-gbilling", "--lag").column("member"))
    cluster.expire_member("billing", crashed)
    shown, *skips = (cli(cluster, *shlex.split(line, comments=True)[1:]) for line in commands.splitlines())
    assert (shown.column("value"), [each.column("skipped") for each in skips]) == (["fatal"], [[1], [1]])
    assert find() == (0, ["2:18"])
    assert cluster.end_offsets("orders.failed") == {0: 15}
