"""The sinks with their own buffer lose nothing, through restarts and when a write fails."""

import re
import subprocess
import sys
from contextlib import ExitStack

import pytest
from cursus_consumer import RebalancingError
from support import TIMEOUT, line_of, poll_records, until
from test_readme_programs import ADDRESS, ROOT, command

pytestmark = pytest.mark.second_tier

BUFFERED_SINKS = {"python": "examples/buffered_sink.py", "js": "node/examples/buffered_sink.mjs"}
SETTINGS = {
    "python": ("Consumer(", "group_protocol='{}', heartbeat_interval_ms=100, ", "stop_at_end=True, "),
    "js": ("Consumer({", "groupProtocol: '{}', heartbeatIntervalMs: 100, ", "stopAtEnd: true, "),
}


@pytest.fixture
def cluster(make_cluster):
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 4)
    return cluster


def recipe(language):
    return (ROOT / BUFFERED_SINKS[language]).read_text("utf-8")


def replaced(source, pattern, replacement):
    changed, count = re.subn(pattern, replacement, source, flags=re.MULTILINE)
    assert count == 1, pattern
    return changed


def failing_recipe(language, order):
    """Return the sink with its own buffer. Its writes fail, and it prints the buffer's size after each poll."""
    source = recipe(language)
    if language == "python":
        source = replaced(source, r"print\(record.*", "raise OSError('the disk is full')")
        source = replaced(source, r"^( +)(if len\(buffer)", r"\1print(len(buffer), flush=True)\n\1\2")
        lines = r"^(    for record in batch.*\n.*\n)(    buffer.clear.*\n)"
    else:
        source = replaced(source, r"await write\(.*", "throw new Error('the disk is full')")
        source = replaced(source, r"^( +)(if \(buffer.length)", r"\1await write(buffer.length + '\\n')\n\1\2")
        # Python's `with` closes the consumer after an error too.
        source = replaced(source, r"^(while \(true[\s\S]*)(await consumer.close.*)", r"try {\n\1} finally { \2 }")
        lines = r"^(  buffer.length = 0.*\n)(  for .*\n)"
    return replaced(source, lines, r"\2\1" if order == "swapped" else r"\1\2")


@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGTERM")
@pytest.mark.parametrize("trigger", ["size", "time", "handover", "stop"])
@pytest.mark.parametrize("order", ["as printed", "swapped"])
@pytest.mark.parametrize("language", SETTINGS)
def test_a_failed_flush_commits_nothing(cluster, make_consumer, tmp_path, language, order, trigger):
    call, settings, _ = SETTINGS[language]
    source = failing_recipe(language, order).replace(ADDRESS, cluster.brokers[0])
    source = source.replace(call, call + settings.format("cooperative"))
    # The timer is due only after a poll that found nothing, which a close cannot tell from finished work.
    is_due = {
        "python": "len(buffer) == 400 and not consumer.poll(0)",
        "js": "buffer.length === 400 && !(await consumer.poll({ timeoutMs: 0 })).length",
    }[language]
    source = replaced(source, r"\S+\(\) - flushed >= [\d.]+", is_due if trigger == "time" else "0")

    cluster.fill("orders", 400, 10)
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with ExitStack() as programs:
        program = programs.enter_context(
            subprocess.Popen(command(language, source, tmp_path), cwd=ROOT / "node", **pipes)
        )
        programs.callback(program.kill)
        while line_of(program) != "400":
            pass
        if trigger == "size":
            cluster.fill("orders", 600, 10)
        elif trigger == "handover":
            make_consumer(group_id="warehouse", group_protocol="cooperative", commit_mode="manual").start(TIMEOUT)
        elif trigger == "stop":
            program.terminate()
        _, errors = program.communicate(timeout=TIMEOUT)
    assert program.returncode == 1 and "the disk is full" in errors, errors
    assert cluster.committed("warehouse", "orders") == {}


def test_the_python_sink_does_not_repeat_a_failed_flush_while_it_closes(cluster, tmp_path):
    source = recipe("python").replace(ADDRESS, cluster.brokers[0])
    source = replaced(source, r"(print\(record.*)", r"\1; raise OSError('the disk is full')")
    cluster.fill("orders", 1000, 10)
    done = subprocess.run(command("python", source, tmp_path), capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 1 and "the disk is full" in done.stderr, done.stderr
    assert len(done.stdout.splitlines()) == 1
    assert cluster.committed("warehouse", "orders") == {}


@pytest.mark.skipif(sys.platform == "win32", reason="needs SIGTERM")
@pytest.mark.parametrize("protocol", ["classic", pytest.param("cooperative", marks=pytest.mark.deep)])
@pytest.mark.parametrize("language", SETTINGS)
def test_a_sink_survives_a_lost_reply_and_rolling_restarts_and_finishes_as_a_job(cluster, tmp_path, language, protocol):
    source = recipe(language)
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


@pytest.mark.parametrize("language", SETTINGS)
def test_a_classic_rebalance_repeats_no_row(cluster, make_consumer, tmp_path, language):
    call, settings, _ = SETTINGS[language]
    source = recipe(language).replace(ADDRESS, cluster.brokers[0]).replace(call, call + settings.format("classic"))
    source = replaced(source, r"\S+\(\) - flushed >= [\d.]+", "0")
    report = {"python": "print('holds', len(buffer), flush=True)", "js": "console.log('holds', buffer.length)"}
    source = replaced(source, r"^( +)(if (len)?\(buffer)", rf"\1{report[language]}\n\1\2")
    output = tmp_path / "output"

    def lines():
        return output.read_text().splitlines()

    def rows():
        return sorted(line for line in lines() if not line.startswith("holds"))

    cluster.fill("orders", 400, 10)
    with ExitStack() as programs, output.open("w") as file:
        program = subprocess.Popen(command(language, source, tmp_path), cwd=ROOT / "node", stdout=file)
        programs.callback(programs.enter_context(program).kill)
        until(lambda: "holds 400" in lines(), "the records are buffered")
        other = make_consumer(group_id="warehouse", commit_mode="manual")
        other.start(TIMEOUT)
        until(lambda: lines()[-1] == "holds 200", "the sink holds only its remaining partitions")
        assert rows() == []
        other.close()
        until(lambda: lines()[-1] == "holds 400", "the sink has all partitions again")
        cluster.fill("orders", 600, 10)
        until(lambda: cluster.committed("warehouse", "orders") == cluster.end_offsets("orders"), "it has flushed")
    assert rows() == sorted(f"{partition} {offset}" for partition in range(4) for offset in range(250))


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
