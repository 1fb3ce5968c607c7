"""``make demo`` on a cluster that others use: it reads, and joins a group only where somebody wants that."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import PATIENCE

DEMO = Path(__file__).parent.parent.parent / "demo"


@pytest.fixture
def wire_version() -> int:
    return 2


def demo(
    cluster: EmbeddedCluster, *arguments: str, stdin: int = subprocess.DEVNULL
) -> "subprocess.CompletedProcess[str]":
    """Run the demo's entry on the cluster's `orders`."""
    command = [sys.executable, str(DEMO), "--brokers", ",".join(cluster.brokers), "--topic", "orders", *arguments]
    return subprocess.run(command, stdin=stdin, capture_output=True, text=True, timeout=PATIENCE, check=False)


def test_without_a_group_it_reads_everything_and_leaves_no_trace(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster)
    assert (ended.returncode, ended.stderr) == (0, ""), ended
    assert "40 records" in ended.stdout, ended.stdout
    # Whatever the name of a group would be: these are all that were asked, and none of them makes one.
    asked = {request.command for request in cluster.requests()}
    assert asked - {"STREAM", "HELP", "BROWSE_MESSAGES"} == {"NEGOTIATE", "METADATA", "LIST_OFFSETS", "CONSUME"}


def test_nobody_joins_a_group_where_there_is_nobody_to_ask(cluster: EmbeddedCluster, group: str) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster, "--group", group)
    assert (ended.returncode, ended.stderr) == (1, ""), ended
    assert "COMMIT=1" in ended.stdout, ended.stdout
    assert list(cluster.requests()) == [], "it has asked the brokers for something"
    assert (cluster.group(group), cluster.committed(group, "orders")) == (None, {})


@pytest.mark.skipif(not hasattr(os, "openpty"), reason="there are no terminals to make here")
@pytest.mark.parametrize("answer", [b"n\n", b"\n", b"\x04"], ids=["no", "nothing", "end of input"])
def test_nobody_joins_a_group_without_a_yes(cluster: EmbeddedCluster, group: str, answer: bytes) -> None:
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, answer)
        ended = demo(cluster, "--group", group, stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert (ended.returncode, ended.stderr) == (1, ""), ended
    assert "Join and commit?" in ended.stdout, ended.stdout
    assert list(cluster.requests()) == [], "it has asked the brokers for something"


def test_with_consent_it_joins_and_commits(cluster: EmbeddedCluster, group: str) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster, "--group", group, "--commit")
    assert (ended.returncode, ended.stderr) == (0, ""), ended
    assert cluster.committed(group, "orders") == dict.fromkeys(range(4), 10)


@pytest.mark.skipif(not hasattr(os, "killpg"), reason="there are no process groups here")
@pytest.mark.parametrize("moment", ["Three brokers start", "A consumer process starts", "reads partitions"])
def test_ctrl_c_ends_the_story_and_its_workers_without_a_word(moment: str) -> None:
    # What a shell or a service starts in the background ignores Ctrl-C, these tests included, and hands that down.
    heed = "import runpy, signal, sys; signal.signal(signal.SIGINT, signal.default_int_handler); "
    with subprocess.Popen(
        [sys.executable, "-c", heed + "runpy.run_path(sys.argv.pop(), run_name='__main__')", str(DEMO)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as running:
        assert running.stdout
        assert any(moment in line for line in running.stdout)
        os.killpg(running.pid, signal.SIGINT)  # as a terminal does
        # It ends when the last worker has let go of it.
        _, complaints = running.communicate(timeout=PATIENCE)
    assert (running.returncode, complaints) == (130, "")
