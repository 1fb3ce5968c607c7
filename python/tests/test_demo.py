"""``make demo``: it joins an existing cluster's group only after confirmation, and its workers end cleanly."""

import json
import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from cursus_consumer.testing import EmbeddedCluster
from support import TIMEOUT, until

DEMO = Path(__file__).parent.parent.parent / "demo"


def demo(
    cluster: EmbeddedCluster, *arguments: str, stdin: int = subprocess.DEVNULL
) -> subprocess.CompletedProcess[str]:
    """Run the demo on the cluster's topic `orders`."""
    command = [sys.executable, str(DEMO), "--brokers", ",".join(cluster.brokers), "--topic", "orders", *arguments]
    return subprocess.run(command, stdin=stdin, capture_output=True, text=True, timeout=TIMEOUT, check=False)


def test_without_a_group_it_reads_everything_and_leaves_no_trace(cluster: EmbeddedCluster) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster)
    assert (ended.returncode, ended.stderr) == (0, ""), ended
    assert "40 records" in ended.stdout, ended.stdout
    # None of these commands creates a group.
    asked = {request.command for request in cluster.requests()}
    optional = {"STREAM", "HELP", "BROWSE_MESSAGES", "FIND_COORDINATOR"}
    assert asked - optional == {"NEGOTIATE", "METADATA", "DESCRIBE", "LIST_OFFSETS", "CONSUME"}


def test_does_not_join_without_a_terminal(cluster: EmbeddedCluster, group: str) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster, "--group", group)
    assert (ended.returncode, ended.stderr) == (1, ""), ended
    assert "COMMIT=1" in ended.stdout, ended.stdout
    assert list(cluster.requests()) == [], "the demo contacted the brokers"
    assert (cluster.group(group), cluster.committed(group, "orders")) == (None, {})


@pytest.mark.skipif(not hasattr(os, "openpty"), reason="requires pseudo-terminals")
@pytest.mark.parametrize("answer", [b"n\n", b"\n", b"\x04"], ids=["no", "nothing", "end of input"])
def test_does_not_join_without_confirmation(cluster: EmbeddedCluster, group: str, answer: bytes) -> None:
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, answer)
        ended = demo(cluster, "--group", group, stdin=terminal)
    finally:
        os.close(keyboard)
        os.close(terminal)
    assert (ended.returncode, ended.stderr) == (1, ""), ended
    assert "Join and commit?" in ended.stdout, ended.stdout
    assert list(cluster.requests()) == [], "the demo contacted the brokers"


def test_with_consent_it_joins_and_commits(cluster: EmbeddedCluster, group: str) -> None:
    cluster.fill("orders", 40, 10)
    ended = demo(cluster, "--group", group, "--commit")
    assert (ended.returncode, ended.stderr) == (0, ""), ended
    assert cluster.committed(group, "orders") == dict.fromkeys(range(4), 10)


@pytest.mark.skipif(not hasattr(os, "killpg"), reason="requires process groups")
@pytest.mark.parametrize("moment", ["Three brokers start", "The first consumer joins", "reads partitions"])
def test_ctrl_c_stops_the_demo_and_its_workers_silently(moment: str) -> None:
    # A test run started in the background ignores SIGINT, and its children would inherit that.
    enable_sigint = "import runpy, signal, sys; signal.signal(signal.SIGINT, signal.default_int_handler); "
    with subprocess.Popen(
        [sys.executable, "-c", enable_sigint + "runpy.run_path(sys.argv.pop(), run_name='__main__')", str(DEMO)],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        start_new_session=True,
    ) as running:
        assert running.stdout
        assert any(moment in line for line in running.stdout)
        os.killpg(running.pid, signal.SIGINT)  # as a terminal does
        # The workers inherit stderr, so this also waits for them to exit.
        _, error_output = running.communicate(timeout=TIMEOUT)
    assert (running.returncode, error_output) == (130, "")


@pytest.mark.parametrize("worker", ["worker.py", "worker.mjs"])
def test_a_worker_commits_the_batch_in_progress_when_its_input_ends(make_cluster, group, worker):
    runtime = sys.executable if worker.endswith(".py") else "node"
    cluster = make_cluster(cooperative_groups=True)
    cluster.create_topic("orders", 1)
    cluster.fill("orders", 5000, 10)
    options = ["--brokers", ",".join(cluster.brokers), "--topic", "orders", "--group", group, "--work-ms", "300"]
    command = [runtime, str(DEMO / worker), *options]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as running:
        until(lambda: cluster.committed(group, "orders").get(0), "the first commit")
        output, _ = running.communicate(timeout=TIMEOUT)
    events = [json.loads(line) for line in output.splitlines()]
    processed = sum(event["offsets"]["0"][2] for event in events if event["event"] == "processed")
    assert running.returncode == 0
    assert cluster.committed(group, "orders") == {0: processed}
