"""The programs that users copy, and the command, commit no record that they could not write."""

import os
import re
import subprocess
import sys
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from support import TIMEOUT
from test_readme_programs import ADDRESS, POLL_PAGE, ROOT, command, first_program
from test_sinks import BUFFERED_SINKS
from test_tutorial import Reader

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full")

READMES = [ROOT / folder / "README.md" for folder in (".", "python", "node", "c")]
PROGRAMS = {
    f"{page.relative_to(ROOT)}-{language}-{number}": (language, source)
    for page in [*READMES, *sorted(ROOT.glob("docs/*.md"))]
    for number, (language, source) in enumerate(re.findall(r"```(\w+)\n(.*?)```", page.read_text("utf-8"), re.DOTALL))
    if language in ("python", "js", "c", "cpp") and ADDRESS in source
}
PROGRAMS |= {path: (language, (ROOT / path).read_text("utf-8")) for language, path in BUFFERED_SINKS.items()}


@pytest.fixture
def start(cluster, monkeypatch):
    """Start a program on 1,000 records. By default, its output goes to a full disk."""
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    cluster.create_topic("orders.failed", 1)
    cluster.produce("orders", [("key", '{"id": 1, "amount": 2}')] * 1000, 0)
    with ExitStack() as programs, Path("/dev/full").open("wb") as full:

        def start(arguments, output=full, folder=ROOT / "node"):
            program = subprocess.Popen(arguments, cwd=folder, stdout=output, stderr=subprocess.PIPE, text=True)
            programs.callback(programs.enter_context(program).kill)
            return program

        yield start


def committed(cluster):
    [group] = filter(cluster.group, ["billing", "shipping", "warehouse"])
    return sum(cluster.committed(group, "orders").values())


def example(cluster, path):
    return [sys.executable if path.endswith(".py") else "node", ROOT / path, cluster.brokers[0], "orders", "billing"]


def assert_fails(cluster, program):
    _, errors = program.communicate(timeout=TIMEOUT)
    assert re.search("(?i)no space left|cannot write", errors), errors
    assert program.returncode > 0 and committed(cluster) == 0


def assert_waits(cluster, program):
    assert any("records are waiting" in line for line in program.stderr)
    program.terminate()
    program.communicate(timeout=TIMEOUT)
    assert (committed(cluster), cluster.end_offsets("orders.failed")) == (0, {0: 0})


@pytest.mark.second_tier
@pytest.mark.parametrize(
    "name",
    # test_readme_programs.py compiles and runs the C++ programs too.
    [pytest.param(name, marks=pytest.mark.deep) if PROGRAMS[name][0] == "cpp" else name for name in PROGRAMS],
)
def test_a_program_of_the_manual_commits_nothing_on_a_full_disk(cluster, start, tmp_path, name):
    language, source = PROGRAMS[name]
    source = source.replace(ADDRESS, cluster.brokers[0]).replace(":8000", ":0")
    program = start(command(language, source.replace("orders.jsonl", "/dev/full"), tmp_path))
    waits = re.search("(?i)unavailable|dead_?letter_?topic", source)
    (assert_waits if waits else assert_fails)(cluster, program)
    if name.startswith(("README.md", POLL_PAGE)):
        assert not (cluster.group("billing") or cluster.group("shipping")).members


@pytest.mark.second_tier
@pytest.mark.parametrize("suffix", ["py", "mjs"])
def test_the_tutorials_loop_fails_on_a_full_disk(cluster, start, tmp_path, suffix):
    reader = Reader(tmp_path, suffix, address=cluster.brokers[0])
    assert_fails(cluster, start(reader.save("loop")))


@pytest.mark.second_tier
@pytest.mark.parametrize("suffix", ["py", "mjs"])
def test_the_tutorials_service_waits_for_a_full_disk(cluster, start, tmp_path, suffix):
    reader = Reader(tmp_path, suffix, address=cluster.brokers[0])
    reader.save("handler")
    (tmp_path / "invoices.csv").symlink_to("/dev/full")
    assert_waits(cluster, start(reader.save("service"), subprocess.DEVNULL, tmp_path))


@pytest.mark.second_tier
@pytest.mark.parametrize("name", ["worker", "streams"])
def test_an_example_loop_fails_on_a_full_disk(cluster, start, name):
    assert_fails(cluster, start(example(cluster, f"node/examples/{name}.mjs")))


@pytest.mark.second_tier
def test_the_dead_letter_example_waits_for_a_full_disk(cluster, start):
    assert_waits(cluster, start([*example(cluster, "examples/dead_letter.py"), "orders.failed"]))


@pytest.mark.second_tier
@pytest.mark.parametrize(
    "service",
    [[sys.executable, ROOT / "examples/service.py"], ["node", ROOT / "node/examples/service.mjs"]],
    ids=["python", "node"],
)
def test_a_complete_service_waits_for_a_full_disk(cluster, start, monkeypatch, service):
    monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
    monkeypatch.setenv("MONITORING_ADDRESS", "127.0.0.1:0")
    assert_waits(cluster, start(service))


def test_the_node_poll_program_commits_nothing_into_a_stalled_pipe(cluster, start, tmp_path):
    source = first_program(POLL_PAGE, "js")
    # A timer runs only once the program has either begun to wait for the write, or has requested its commit.
    probe = "setInterval(() => process.stdout.writableLength && consumer.close().then(() => process.exit()), 10)\n"
    reader, writer = os.pipe2(os.O_NONBLOCK)
    with os.fdopen(reader), os.fdopen(writer, "wb") as output:
        with suppress(BlockingIOError):
            while True:
                os.write(writer, bytes(4096))
        program = start(command("js", probe + source.replace(ADDRESS, cluster.brokers[0]), tmp_path), output)
        assert (program.wait(TIMEOUT), committed(cluster)) == (0, 0)


@pytest.mark.parametrize(
    ("script", "message"),
    [
        ('"$@" >/dev/full', "No space left"),
        ('"$@" >&-', "standard output is closed"),
        ('ulimit -f 1; PYTHONUNBUFFERED=1 "$@" >"$0"', "File too large"),
    ],
)
def test_the_command_commits_nothing_of_a_failed_write(cluster, start, tmp_path, script, message):
    reading = [sys.executable, "-m", "cursus_consumer", "orders", "-b", cluster.brokers[0], "-g", "billing"]
    reading.append("--commit")
    output = tmp_path / "output"
    output.touch()
    program = start(["sh", "-c", script, output, *reading])
    assert message in program.communicate(timeout=TIMEOUT)[1]
    assert program.returncode > 0
    assert cluster.committed("billing", "orders").get(0, 0) <= output.read_text().count("\n")
