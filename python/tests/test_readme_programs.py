"""The READMEs' programs and the poll programs run, and exit cleanly on a signal. Only addresses and paths change."""

import os
import re
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer import Consumer
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, line_of, until

ROOT = Path(__file__).resolve().parents[2]
ADDRESS = "127.0.0.1:9000"
POLL_PAGE = "docs/poll-programs.md"
POLL_PROGRAMS = [(POLL_PAGE, "python"), (POLL_PAGE, "js"), (POLL_PAGE, "c")]
HANDLERS = [("python/README.md", "python"), ("node/README.md", "js"), ("c/README.md", "c"), ("c/README.md", "cpp")]


def code_blocks(page: str, language: str) -> list[str]:
    text = (ROOT / page).read_text("utf-8")
    return re.findall(rf"^```{language}\n(.*?)^```", text, re.DOTALL | re.MULTILINE)


def first_program(page: str, language: str) -> str:
    return next(block for block in code_blocks(page, language) if ADDRESS in block and "consumer.run(" not in block)


def command(language: str, source: str, folder: Path) -> list[str]:
    if language == "python":
        return [sys.executable, "-c", source]
    if language == "js":
        return ["node", "--input-type=module", "--eval", source]
    file, prefix = folder / f"first.{language}", ROOT / "target/c"
    file.write_text(source, "utf-8")
    compiler = [os.environ.get("CC", "cc")] if language == "c" else [os.environ.get("CXX", "c++"), "-std=c++23"]
    library = [f"-I{prefix}/include", f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-lcursus_consumer"]
    subprocess.run([*compiler, file, *library, "-o", folder / "first"], check=True)
    return [str(folder / "first")]


def members(cluster: EmbeddedCluster, name: str) -> list[str]:
    group = cluster.group(name)
    assert group is not None
    return list(group.members)


def test_the_readmes_opening_program_runs_unchanged_and_alone(tmp_path: Path) -> None:
    readme = (ROOT / "README.md").read_text("utf-8")
    program, output = re.findall(r"^```(?:python|text)\n(.*?)^```", readme, re.DOTALL | re.MULTILINE)[:2]
    arguments = command("python", program, tmp_path)
    done = subprocess.run(arguments, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (done.returncode, done.stdout, done.stderr) == (0, output, "")


@pytest.mark.parametrize("wire_version", [pytest.param(1, marks=pytest.mark.deep), 2])
@pytest.mark.parametrize(("page", "language"), [*POLL_PROGRAMS, ("c/README.md", "cpp")])
def test_the_first_program_prints_records_and_leaves_its_group_on_ctrl_c(
    cluster: EmbeddedCluster, page: str, language: str, tmp_path: Path
) -> None:
    # Enough records to fill the buffer of a program that does not flush its output.
    values = [f"order-{i}" for i in range(5000)]
    cluster.produce("orders", values, 0)
    arguments = command(language, first_program(page, language).replace(ADDRESS, cluster.brokers[0]), tmp_path)
    # Without a buffer, `communicate` continues exactly where `readline` stopped.
    pipe = subprocess.PIPE
    with subprocess.Popen(arguments, cwd=ROOT / "node", bufsize=0, stdout=pipe, stderr=pipe) as program:
        try:
            assert program.stdout is not None
            for value in values[:100]:
                assert value in program.stdout.readline().decode()
            program.send_signal(signal.SIGINT)
            rest, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert members(cluster, "billing") == []
    assert (program.returncode, errors) == (0, b"")
    assert cluster.committed("billing", "orders") == {0: 100 + len(rest.splitlines())}


@pytest.mark.second_tier
@pytest.mark.parametrize(("page", "language"), HANDLERS)
def test_a_packages_opening_handler_stores_and_commits_every_record(
    cluster: EmbeddedCluster, page: str, language: str, tmp_path: Path
) -> None:
    values = [f"order-{i}" for i in range(20)]
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", values, 0)
    stored = tmp_path / "orders.jsonl"
    source = code_blocks(page, language)[0].replace(ADDRESS, cluster.brokers[0])
    arguments = command(language, source.replace(stored.name, stored.as_posix()), tmp_path)
    # The C and C++ handlers write to standard output.
    with (
        stored.open("ab") as output,
        subprocess.Popen(arguments, cwd=ROOT / "node", stdout=output, stderr=subprocess.PIPE) as program,
    ):
        try:
            until(lambda: stored.read_text().splitlines() == values, "every record is stored")
            program.send_signal(signal.SIGINT)
            _, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert (program.returncode, errors) == (0, b"")
    assert (cluster.committed("shipping", "orders"), members(cluster, "shipping")) == ({0: 20}, [])


@pytest.mark.parametrize(("page", "language"), POLL_PROGRAMS)
def test_the_poll_program_prints_its_state_and_survives_a_second_member(
    cluster: EmbeddedCluster, page: str, language: str, tmp_path: Path
) -> None:
    cluster.produce("orders", ["before"], 0)
    arguments = command(language, first_program(page, language).replace(ADDRESS, cluster.brokers[0]), tmp_path)
    pipe = subprocess.PIPE
    with subprocess.Popen(arguments, cwd=ROOT / "node", text=True, stdout=pipe, stderr=pipe) as program:
        try:
            assert re.fullmatch("running .*before'?", line_of(program))
            until(lambda: cluster.committed("billing", "orders") == {0: 1}, "the first record is committed")
            with Consumer(brokers=cluster.brokers, topic="orders", group_id="billing") as second:
                second.start(timeout=TIMEOUT)
                assert line_of(program).startswith("the group rebalanced: ")
                for partition in range(4):
                    cluster.produce("orders", ["after"], partition)
                assert re.fullmatch("running .*after'?", line_of(program))
                until(lambda: sum(cluster.committed("billing", "orders").values()) == 3, "its half is committed")
                program.send_signal(signal.SIGINT)
                _, errors = program.communicate(timeout=TIMEOUT)
        finally:
            program.kill()
    assert (program.returncode, errors) == (0, "")
