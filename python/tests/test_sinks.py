"""The manual's sinks lose nothing. Only their address, group protocol and heartbeat interval are replaced."""

import re
import subprocess
import sys
from contextlib import ExitStack

import pytest
from cursus_consumer import RebalancingError
from support import TIMEOUT, poll_records, until
from test_readme_programs import ADDRESS, ROOT, command

pytestmark = pytest.mark.second_tier

SETTINGS = {
    "python": ("Consumer(", "group_protocol='{}', heartbeat_interval_ms=100, ", "stop_at_end=True, "),
    "js": ("Consumer({", "groupProtocol: '{}', heartbeatIntervalMs: 100, ", "stopAtEnd: true, "),
}


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 4)
    return cluster


@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGTERM")
@pytest.mark.parametrize("protocol", ["classic", "cooperative"])
@pytest.mark.parametrize("kind", ["batches", "buffer"])
@pytest.mark.parametrize("language", SETTINGS)
def test_a_sink_survives_a_lost_reply_and_rolling_restarts_and_finishes_as_a_job(
    cluster, tmp_path, language, kind, protocol
):
    blocks = re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs/sinks.md").read_text("utf-8"), re.DOTALL)
    [source] = [block for block in blocks if "warehouse" in block and kind in block]
    call, settings, as_job = SETTINGS[language]
    outputs = []

    def start(more=""):
        changed = source.replace(ADDRESS, cluster.brokers[0]).replace(call, call + settings.format(protocol) + more)
        outputs.append(tmp_path / f"{len(outputs)}.txt")
        with outputs[-1].open("w") as output:
            program = subprocess.Popen(command(language, changed, tmp_path), cwd=ROOT / "node", stdout=output)
        programs.callback(programs.enter_context(program).kill)
        return program

    def stop(program):
        cluster.fill("orders", 300, 10)
        assert program.poll() is None
        program.terminate()
        assert program.wait(TIMEOUT) == 0

    with ExitStack() as programs:
        cluster.fill("orders", 1300, 10)
        cluster.lose_reply("BATCH_COMMIT", 1_000_000)
        old = start()
        until(lambda: cluster.committed("warehouse", "orders"), "a commit is stored")
        cluster.expire_member("warehouse", *cluster.group("warehouse").members)
        cluster.clear_faults()
        for _ in range(2):
            cluster.fill("orders", 1300, 10)
            new = start()
            until(lambda: [*map(len, cluster.group("warehouse").members.values())] == [2, 2], "they share the topic")
            stop(old)
            old = new
        stop(old)
        cluster.fill("orders", 1300, 10)
        assert start(as_job).wait(TIMEOUT) == 0
    ends = cluster.end_offsets("orders")
    written = {line for output in outputs for line in output.read_text().splitlines()}
    assert written == {f"{partition} {offset}" for partition, end in ends.items() for offset in range(end)}
    assert cluster.committed("warehouse", "orders") == ends


def test_exactly_the_stale_partitions_are_delivered_again(cluster, make_consumer):
    cluster.fill("orders", 40, 10)
    first, second = (make_consumer(group_protocol="cooperative", commit_mode="manual") for _ in range(2))
    buffer = poll_records(first, 40)
    second.start(TIMEOUT)
    with pytest.raises(RebalancingError) as raised:
        first.poll(TIMEOUT)
    kept = [record for record in buffer if record.topic_partition not in raised.value.stale]
    assert len(kept) == 20 and not first.poll(0)
    assert {record.topic_partition for record in poll_records(second, 20)} == set(raised.value.stale)
    first.commit(kept)
