"""The command line `python -m cursus_consumer`, in pipes and on a terminal."""

import json
import os
import subprocess
import sys
import sysconfig
from collections.abc import Callable
from pathlib import Path

import pytest
from cursus_consumer import __version__
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT

Run = Callable[..., "subprocess.CompletedProcess[str]"]
DISK_FULL = 'disk_full class=internal reason="no space"'


@pytest.fixture
def run(cluster: EmbeddedCluster) -> Run:
    """Produce records to partitions 0 and 1, and return a function that runs the command."""
    cluster.produce("orders", [("k", "hällo"), (None, b"\xff\x00"), ("a", '{"id": 1}')], partition=1)
    cluster.produce("orders", ["0"], partition=0)

    def run(*arguments: str, topic: str = "orders") -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            [*COMMAND, topic, *arguments],
            env={**os.environ, "CURSUS_CONSUMER_BROKERS": ",".join(cluster.brokers)},
            capture_output=True,
            encoding="utf-8",
            errors="surrogateescape",
            timeout=TIMEOUT,
            check=False,
        )

    return run


COMMAND = [sys.executable, "-W", "error", "-m", "cursus_consumer"]


def lines(found: subprocess.CompletedProcess[str]) -> list[str]:
    """Return the output lines of a run, which must have succeeded without writing to stderr."""
    assert (found.returncode, found.stderr) == (0, "")
    return found.stdout.splitlines()


def test_a_pipe_gets_the_values_and_nothing_else(run: Run) -> None:
    assert sorted(lines(run())) == sorted(["hällo", "\udcff\x00", '{"id": 1}', "0"])


def test_json_includes_the_metadata_of_a_dead_letter(run: Run, cluster: EmbeddedCluster) -> None:
    cluster.produce_record("orders", 0, "failed", json.dumps({"metadata": '{"attempts":2}'}))
    records = [record for record in map(json.loads, lines(run("-J"))) if "metadata" in record]
    assert [(record["value"], record["metadata"]) for record in records] == [("failed", '{"attempts":2}')]


def test_json_and_hex_include_all_fields(run: Run) -> None:
    records = {
        (record["partition"], record["offset"]): record for record in map(json.loads, lines(run("--format=json")))
    }
    assert records[1, 0] == {"topic": "orders", "partition": 1, "offset": 0, "key": "k", "value": "hällo"}
    assert records[1, 1] == {"topic": "orders", "partition": 1, "offset": 1, "key": "", "value_base64": "/wA="}
    assert sorted(lines(run("--format=hex")))[:2] == ["0@0 - 30", "1@0 6b 68c3a46c6c6f"]


@pytest.mark.parametrize(
    ("where", "offsets"),
    [("beginning", "0@0 1@0 1@1 1@2"), ("end", ""), ("1", "1@1 1@2"), ("-1", "0@0 1@2"), ("99", "")],
)
def test_from_sets_the_start_position(run: Run, where: str, offsets: str) -> None:
    found = sorted(line.split()[0] for line in lines(run("--format", "hex", "--from", where)))
    assert " ".join(found) == offsets


def test_count_limits_the_output(run: Run) -> None:
    assert len(lines(run("--count=2"))) == 2


def test_group_prints_each_record_once_and_reports_lag(cluster: EmbeddedCluster, run: Run) -> None:
    assert len(lines(run("--group=billing", "--commit"))) == 4
    assert lines(run("--group=billing", "--commit")) == []
    events = [json.loads(line) for line in lines(run("--group=billing", "--lag", "--format=json"))]
    assert events[1] == {"topic": "orders", "partition": 1, "committed": 3, "lag": 0, "member": None}


@pytest.mark.parametrize(
    ("arguments", "code", "expected"),
    [
        (["--from=x"], 2, "--from x is invalid"),
        (["--lag"], 2, "--lag requires --group"),
        (["--group=g", "--commit", "--from=7"], 2, "with --commit, --from must be earliest or latest"),
        (["--set=commit_mode=ack"], 2, "commit_mode can only be manual"),
        (["-p", "2-1"], 2, "use numbers and ascending ranges"),
        (
            ["-p", "0-99999999999999999999"],
            1,
            "there is no partition 99999999999999999999: topic orders has partitions 0 to 3",
        ),
        (["-p0", "-gg", "--commit"], 2, "a group assigns its own partitions"),
        (["--from=1:4"], 1, "offset 4 is outside the log of orders-1: use 0 to 3"),
        (["--from=1:1,1:2"], 2, "names a partition twice"),
        (["--dry-run", "-gg"], 2, "--dry-run requires --replay"),
        (["--replay=new"], 2, "--replay requires --from"),
        (["--replay=", "-gg"], 2, "--replay requires a name"),
        (["--replay=new", "-o0", "-Xgroup_protocol=multi_topic"], 1, "--replay creates a classic group"),
        (["--check", "--list-groups"], 2, "not allowed with"),
        (["--timeout=nan"], 2, "nan is out of range"),
        (["--count=0"], 2, "use a whole number of 1 or more"),
        (["--set=topic=returns"], 2, "topic is given twice: by --set, and as orders"),
        (["--set=grup_id=x"], 1, "did you mean group_id?"),
        (["--set=value_deserializer=x"], 1, "there is no setting"),
        (["-Xauth_token:secret"], 2, "an argument of --set is malformed"),
        (["--settings=none.toml"], 1, 'cannot read the settings file "none.toml"'),
        (["--brokers=nowhere"], 1, "not host:port"),
    ],
)
def test_invalid_arguments_print_a_short_error(run: Run, arguments: list[str], code: int, expected: str) -> None:
    found = run(*arguments)
    assert (found.returncode, found.stdout) == (code, "")
    assert expected in found.stderr.splitlines()[-1] and "Traceback" not in found.stderr


def test_group_members_together_print_every_record(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 50_000, 20)
    command = [*COMMAND, "orders", "--group=billing", "--brokers", ",".join(cluster.brokers), "--format=hex"]
    command += ["--commit", "--set=heartbeat_interval_ms=50"]
    both = [subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) for _ in range(2)]
    seen = {line.split()[0] for each in both for line in each.communicate(timeout=TIMEOUT)[0].splitlines()}
    # One member may exit before the other is assigned, so a final run reads the rest.
    last = subprocess.run(command, capture_output=True, text=True, timeout=TIMEOUT, check=True)
    assert len(seen | {line.split()[0] for line in last.stdout.splitlines()}) == 50_000
    assert cluster.committed("billing", "orders") == cluster.end_offsets("orders")


def test_a_commit_that_is_rejected_is_an_error(cluster: EmbeddedCluster, run: Run) -> None:
    cluster.fail_next("BATCH_COMMIT", 1000, DISK_FULL)
    found = run("--group=billing", "--commit")
    assert found.returncode == 1 and "disk_full" in found.stderr


def test_a_topic_that_does_not_exist_is_an_error(run: Run) -> None:
    found = run(topic="returns")
    assert found.returncode == 1 and found.stderr == "there is no topic returns\n"


def test_terminal_gets_progress_and_escaped_control_characters(cluster: EmbeddedCluster) -> None:
    pty = pytest.importorskip("pty", reason="requires pseudo-terminals")
    cluster.produce("orders", [b"\x1b[2Jboo"], partition=0)
    ours, theirs = pty.openpty()
    with subprocess.Popen(
        [*COMMAND, "orders", "--follow", "--brokers", ",".join(cluster.brokers)], stdout=theirs, stderr=theirs
    ) as reading:
        os.close(theirs)
        seen = b""
        while b"orders: 1 records" not in seen:
            seen += os.read(ours, 1000)
        reading.terminate()
    os.close(ours)
    assert b"\\x1b[2Jboo" in seen and b"\x1b[2J" not in seen


def test_a_configured_offset_reset_applies_unless_from_is_given(run: Run, monkeypatch: pytest.MonkeyPatch) -> None:
    assert lines(run("--set=auto_offset_reset=latest")) == []
    monkeypatch.setenv("CURSUS_CONSUMER_AUTO_OFFSET_RESET", "latest")
    assert lines(run()) == lines(run("--group=first", "--commit")) == []
    assert len(lines(run("--group=second", "--commit", "--from=beginning"))) == 4


@pytest.mark.parametrize("source", ["option", "environment", "file"])
def test_from_decides_where_a_new_group_starts(run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path, source) -> None:
    for start, setting, count in [("earliest", "latest", 4), ("latest", "earliest", 0)]:
        options = [f"--group={start}-{setting}", "--commit", f"--from={start}"]
        if source == "option":
            options.append(f"-Xauto_offset_reset={setting}")
        elif source == "environment":
            monkeypatch.setenv("CURSUS_CONSUMER_AUTO_OFFSET_RESET", setting)
        else:
            file = tmp_path / "settings.toml"
            file.write_text(f'[cursus_consumer]\nauto_offset_reset = "{setting}"')
            options.append(f"--settings={file}")
        assert len(lines(run(*options))) == count


def test_set_can_name_the_group(cluster: EmbeddedCluster, run: Run) -> None:
    assert len(lines(run("--set=group_id=billing", "--commit"))) == 4
    assert cluster.committed("billing", "orders") == {0: 1, 1: 3}
    assert lines(run("--set=group_id=billing", "--lag"))[-1] == "total lag 0, 0 members"


def test_run_options_of_a_service_are_ignored(run: Run, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setenv("CURSUS_CONSUMER_DEAD_LETTER_TOPIC", "orders.failed")
    file = tmp_path / "service.toml"
    file.write_text("[cursus_consumer]\nconcurrency = 4\n")
    assert len(lines(run(f"--settings={file}", "--group=billing", "--commit"))) == 4
    assert lines(run(f"--settings={file}", "--group=billing", "--lag"))[-1] == "total lag 0, 0 members"
    refused = run("--set=concurrency=4")
    assert refused.returncode == 2 and "concurrency applies only to handlers" in refused.stderr


def test_a_configured_group_template_works_with_and_without_a_group(
    cluster: EmbeddedCluster, run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("CURSUS_CONSUMER_GROUP_ID", "billing")
    monkeypatch.setenv("CURSUS_CONSUMER_GROUP_TEMPLATE", "{group}.{topic}")
    assert len(lines(run())) == len(lines(run("--group=billing", "--commit"))) == 4
    assert cluster.committed("billing.orders", "orders") == {0: 1, 1: 3}
    assert lines(run("--group=billing", "--lag"))[-1] == "total lag 0, 0 members"


@pytest.mark.parametrize(("count", "offsets"), [(0, ""), (1, "0@0 1@24"), (2, "0@0 1@2 1@24")])
def test_the_last_records_are_counted_across_gaps(cluster: EmbeddedCluster, run: Run, count: int, offsets: str) -> None:
    cluster.append_aborted("orders", ["aborted"] * 20, 1)
    cluster.produce("orders", ["last"], 1)
    for partition in (0, 0, 0, 1, 2):
        cluster.append_marker("orders", partition)
    assert sorted(line.split()[0] for line in lines(run("--format=hex", f"--from=-{count}"))) == offsets.split()


@pytest.mark.parametrize("mode", ["auto", "ack"])
def test_it_commits_with_any_configured_commit_mode(
    cluster: EmbeddedCluster, run: Run, monkeypatch: pytest.MonkeyPatch, mode: str
) -> None:
    monkeypatch.setenv("CURSUS_CONSUMER_COMMIT_MODE", mode)
    assert len(lines(run("--group=billing", "--commit"))) == 4
    assert cluster.committed("billing", "orders") == {0: 1, 1: 3}


def test_the_command_is_installed() -> None:
    script = Path(sysconfig.get_path("scripts"), "cursus-consumer")
    assert subprocess.check_output([script, "-V"], text=True, timeout=TIMEOUT).strip() == __version__


@pytest.mark.parametrize(
    ("options", "offsets"),
    [
        ("-p 0,2-3 -o earliest", "0@0"),
        ("-p 1 -p 2 -o -2", "1@1 1@2"),
        ("-o latest", ""),
        ("-o 1:2,2:0", "1@2"),
        ("-p 1 -w -n 1", "1@0"),
    ],
)
def test_short_options_select_partitions_and_offsets(run: Run, options: str, offsets: str) -> None:
    assert [line.split()[0] for line in lines(run("-f", "hex", *options.split()))] == offsets.split()


@pytest.mark.parametrize("wire_version", [1, 2])
def test_from_does_not_rewind_a_group(cluster: EmbeddedCluster, run: Run) -> None:
    assert len(lines(run("--group=billing", "--commit", "--from=beginning"))) == 4
    cluster.produce("orders", ["new"], partition=0)
    assert lines(run("--group=billing", "--commit", "--from=beginning")) == ["new"]


@pytest.mark.parametrize("option", ["--from=beginning", "--from=end", "--count=2", "--follow", "--format=hex"])
def test_lag_refuses_an_option_that_it_would_ignore(run: Run, option: str) -> None:
    found = run("--group=billing", "--lag", option)
    assert (found.returncode, found.stdout) == (2, "")
    assert f"error: {option.partition('=')[0]} " in found.stderr and "does not apply" in found.stderr


@pytest.mark.parametrize("start", ["7", "-1", "0:1"])
def test_lag_rejects_a_start_offset(run: Run, start: str) -> None:
    found = run("--group=billing", "--lag", f"--from={start}")
    assert found.returncode == 2 and "does not apply to --lag" in found.stderr


@pytest.mark.skipif(sys.platform == "win32", reason="requires bash")
def test_bash_completes_an_option(run: Run) -> None:
    script = run("--completions=bash").stdout
    script += """
        COMP_WORDS=(cursus-consumer orders --dea) COMP_CWORD=2
        $(complete -p cursus-consumer | sed 's/.*-F //') --dea orders
        echo "${COMPREPLY[@]}"
    """
    assert subprocess.check_output(["bash", "-c", script], text=True, timeout=TIMEOUT) == "--dead-letters\n"
