"""The warning before the command takes the records of a service's group."""

import shlex
import signal
import subprocess

import pytest
from command_line import cli, group_changes, on_terminal, started
from support import TIMEOUT, read_line

WARNING = "will take and commit"


@pytest.fixture(autouse=True)
def backlog(cluster):
    """The group g has committed two records of partition 0. Retention has deleted the first of partition 1."""
    cluster.produce("orders", ["a", "b"], partition=0)
    assert cli(cluster, "orders", "-gg", "--watch", "--from=earliest", "-n2").errors == ""
    cluster.produce("orders", ["c"], partition=0)
    cluster.produce("orders", ["deleted", "d"], partition=1)
    cluster.delete_records("orders", 1, 1)
    cluster.clear_requests()


@pytest.mark.parametrize("wire_version", [1, 2])
@pytest.mark.parametrize("option", ["--watch", "--from=earliest"])
def test_the_suggested_replay_brings_back_the_taken_records(cluster, option):
    taken = cli(cluster, "orders", "-gg", option, "-n2")
    assert sorted(taken.column("value")) == ["c", "d"]
    assert WARNING in taken.errors and "Ctrl-C" not in taken.errors
    [command] = [line for line in taken.errors.splitlines() if "--from 0:" in line]
    assert cli(cluster, *shlex.split(command, comments=True)[1:]).column("start") == [2, 1, 0, 0]
    assert sorted(cli(cluster, "orders", "-gNEW_GROUP").column("value")) == ["c", "d"]


def test_resuming_a_group_warns_only_beside_another_member(cluster, make_consumer):
    assert cli(cluster, "orders", "-gg", "--follow", "-n1").errors == ""
    make_consumer(group_id="g").start(TIMEOUT)
    with started(cluster, "orders", "-gg") as process:
        assert f"has another member. This command {WARNING}" in read_line(process.stderr)


@pytest.mark.parametrize("stdout", [None, subprocess.PIPE], ids=["terminal", "pipe"])
def test_ctrl_c_on_a_terminal_cancels_before_the_join(cluster, stdout):
    with on_terminal(cluster, "orders", "-gg", "--watch", stdout=stdout) as terminal:
        assert "add --lag" in terminal.read_until("Press Ctrl-C")
        terminal.process.send_signal(signal.SIGINT)
        assert terminal.process.wait(TIMEOUT) == 130
    assert not group_changes(cluster)
