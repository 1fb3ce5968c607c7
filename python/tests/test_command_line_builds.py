"""Signals, pipes and exit statuses of the command as pip, npm and the C package install it."""

import os
import shutil
import signal
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest
from command_line import EXECUTABLE, group_changes
from support import TIMEOUT, line_of

REPOSITORY = Path(__file__).parents[2]
BUILDS = {
    "pip": [sys.executable, "-W", "error", "-m", "cursus_consumer"],
    "npm": ["node", str(REPOSITORY / "node/command.mjs")],
    "executable": [EXECUTABLE],
}

unix_only = pytest.mark.skipif(sys.platform == "win32", reason="requires Unix; see tests/windows/test_console.py")


@pytest.fixture(params=BUILDS)
def build(request):
    is_node_missing = request.param == "npm" and not (REPOSITORY / "node/dist").exists()
    if is_node_missing or not shutil.which(BUILDS[request.param][0]):
        pytest.skip("run `make dev` to build it")
    return request.param


@pytest.fixture
def start(build, cluster):
    """Return a context manager that runs the command. `ignored` are the signals that it inherits as ignored."""

    @contextmanager
    def start(*options, redirections="", ignored=(), stdout=subprocess.PIPE):
        def set_signals():
            # A test run started in the background ignores SIGINT, and its children would inherit that.
            for number in (signal.SIGINT, signal.SIGHUP):
                signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)

        command = [*BUILDS[build], "-b", ",".join(cluster.brokers), *options]
        if redirections:
            command = ["sh", "-c", f'exec "$@" {redirections}', "sh", *command]
        prepare = None if sys.platform == "win32" else set_signals
        with subprocess.Popen(command, stdout=stdout, stderr=subprocess.PIPE, text=True, preexec_fn=prepare) as process:
            try:
                yield process
            finally:
                process.kill()

    return start


def finish(process):
    """Return the exit status and the errors."""
    _, errors = process.communicate(timeout=TIMEOUT)
    assert "panicked" not in errors and "Traceback" not in errors, errors
    return process.returncode, errors


@pytest.mark.parametrize(
    ("options", "status", "message"),
    [("orders", 0, ""), ("orders -p9", 1, "no partition 9"), ("orders --folow", 2, "did you mean --follow?")],
)
def test_exit_status(start, options, status, message):
    with start(*options.split()) as process:
        found, errors = finish(process)
    assert found == status and message in errors


@unix_only
@pytest.mark.parametrize("closed", [">&-", "2>&-", ">&- 2>&-"])
def test_closed_streams_are_silent_without_a_group(start, cluster, closed):
    cluster.produce("orders", ["a"], partition=0)
    with start("orders", redirections=closed) as process:
        output, errors = process.communicate(timeout=TIMEOUT)
    assert (process.returncode, output, errors) == (0, "" if closed.startswith(">") else "a\n", "")


@unix_only
def test_a_group_does_not_silently_commit_to_a_closed_stdout(start, cluster, build):
    cluster.produce("orders", ["a"], partition=0)
    with start("orders", "-gg", "--commit", redirections=">&-") as process:
        status, errors = finish(process)
    if build == "npm":
        assert status == 0 and "discards the records of group g and commits them" in errors
    else:
        assert status == 1 and "standard output is closed" in errors
        assert not group_changes(cluster)


@unix_only
@pytest.mark.parametrize("redirection", [">/dev/null", "1<>/dev/null"])
def test_a_group_commits_what_it_discards_on_purpose(start, cluster, build, redirection):
    cluster.produce("orders", ["a"], partition=0)
    with start("orders", "-gg", "--commit", redirections=redirection) as process:
        status, errors = finish(process)
    assert (status, cluster.committed("g", "orders")) == (0, {0: 1})
    assert bool(errors) == (build == "npm" and "<>" in redirection)


def test_broken_pipe_is_silent(start, cluster):
    cluster.fill("orders", 10_000, 100)
    with start("orders", "--follow") as process:
        line_of(process)
        process.stdout.close()
        assert (process.wait(TIMEOUT), process.stderr.read()) == (0, "")


@unix_only
def test_a_check_whose_reader_has_gone_does_not_pass(start):
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as pipe, start("--check", stdout=pipe) as process:
        assert finish(process) == (141, "")


@unix_only
@pytest.mark.parametrize("ending", [signal.SIGINT, signal.SIGTERM])
def test_follow_commits_and_leaves_at_a_signal(start, cluster, ending):
    with start("orders", "--follow", "-gg", "--commit") as process:
        for i in range(3):
            cluster.produce("orders", [str(i)], partition=0)
            assert line_of(process) == str(i)
        cluster.wait_for(lambda: cluster.committed("g", "orders") == {0: 3})
        process.send_signal(ending)
        assert finish(process) == (128 + ending, "")
    assert not (found := cluster.group("g")) or not found.members, "it has left the group"


@unix_only
@pytest.mark.parametrize("name", ["SIGINT", "SIGHUP"])
def test_an_ignored_signal_stays_ignored_where_the_runtime_tells(start, cluster, build, name):
    """This is the table in core/command/README.md."""
    ignored = signal.Signals[name]
    is_hidden = build == "npm" or (build == "executable" and ignored == signal.SIGINT and sys.platform != "linux")
    cluster.produce("orders", ["before"], partition=0)
    with start("orders", "--follow", ignored=[ignored]) as process:
        assert line_of(process) == "before"
        process.send_signal(ignored)
        if is_hidden:
            assert finish(process) == (130 if ignored == signal.SIGINT else -ignored, "")
            return
        cluster.produce("orders", ["after"], partition=0)
        assert line_of(process) == "after"
        process.terminate()
        assert finish(process) == (143, "")


@unix_only
def test_a_signal_ends_the_wait_for_a_settings_file(start, tmp_path):
    pipe = tmp_path / "settings"
    os.mkfifo(pipe)
    # Opening the pipe waits until the command has opened it too.
    with start("orders", f"--settings={pipe}") as process, pipe.open("w"):
        process.send_signal(signal.SIGINT)
        assert finish(process) == (130, "")
