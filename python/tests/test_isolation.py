"""Tests inherit no settings, and one that hangs is named and leaves no process behind."""

import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from support import TIMEOUT, until

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="requires Unix signals")]

ROOT = Path(__file__).resolve().parents[2]


def has_ended(pid_file: Path) -> bool:
    try:
        return psutil.Process(int(pid_file.read_text())).status() == psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return True


def run_pytest(pytester: pytest.Pytester, source: str) -> pytest.RunResult:
    options = ["-c", ROOT / "python/pyproject.toml", "--rootdir=.", "--confcutdir=."]
    return pytester.runpytest_subprocess(*options, pytester.makepyfile(source), timeout=TIMEOUT)


def run_suite(folder: Path, *arguments: str) -> list[str]:
    """Return the output of a suite that must fail."""
    command = [sys.executable, ROOT / "scripts/run_suite.py", *arguments]
    result = subprocess.run(command, cwd=folder, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (result.returncode, result.stderr) == (1, "")
    return result.stdout.splitlines()


def test_settings_are_removed_but_real_brokers_and_the_proxy_remain(pytester, monkeypatch):
    for name in ("CURSUS_CONSUMER_BROKERS", "FORCE_COLOR", "CURSUS_BROKERS", "http_proxy", "no_proxy"):
        monkeypatch.setenv(name, "exported")
    source = """
        from os import environ

        def test_variables():
            assert not environ.keys() & {"CURSUS_CONSUMER_BROKERS", "FORCE_COLOR"}
            assert environ["CURSUS_BROKERS"] == environ["http_proxy"] == "exported"
            assert environ["no_proxy"] == "127.0.0.1,localhost,exported"
    """
    run_pytest(pytester, source).assert_outcomes(passed=1)


def test_a_timeout_or_a_failure_ends_the_children(pytester):
    source = """
        import signal
        from pathlib import Path
        from subprocess import Popen

        started = []

        def test_hangs():
            with Popen(["sleep", "600"]) as child:
                Path("hangs").write_text(str(child.pid))
                signal.raise_signal(signal.SIGALRM)

        def test_fails():
            started.append(Popen(["sleep", "600"]))
            Path("fails").write_text(str(started[0].pid))
            assert False
    """
    result = run_pytest(pytester, source)
    result.assert_outcomes(failed=2)
    result.stdout.fnmatch_lines(["*Timeout*", "FAILED *test_hangs*"])
    until(lambda: has_ended(pytester.path / "hangs") and has_ended(pytester.path / "fails"), "both have ended")


def test_a_hung_rust_test_is_named_and_its_children_end(tmp_path):
    (tmp_path / "program").write_text("#!/bin/sh\necho 'ends: test'; echo 'hangs: test'")
    (tmp_path / "program").chmod(0o755)
    cargo = "sleep 600 & echo $! >pid; echo '  Running tests/a.rs (./program)'; echo 'test ends ... ok'; wait"
    *_, reason, name, total = run_suite(tmp_path, "--limit=2", "suite", "Rust", "sh", "-c", cargo)
    assert reason == "Rust failure: no test finished within the time limit"
    assert name == "Rust failure: unfinished: hangs"
    assert total.startswith("Rust tests: 1 passed, 1 failed, 0 skipped")
    until(lambda: has_ended(tmp_path / "pid"), "the child has ended")


@pytest.mark.parametrize(
    ("language", "passed", "failed"),
    [
        ("Python", "[gw0] [ 50%] \x1b[32mPASSED\x1b[0m a.py::good", "[gw1] [100%] FAILED a.py::bad"),
        ("Node", "✔ good (1.0ms)", "✖ bad (1.0ms)"),
        ("C", "1/2 Test #1: good ....   Passed    0.01 sec", "2/2 Test #2: bad ....***Timeout 120.00 sec"),
        ("Rust", "test good ... ok", "test bad ... FAILED"),
    ],
    ids=["Python", "Node", "C", "Rust"],
)
def test_a_suite_prints_only_its_failures(tmp_path, language, passed, failed):
    (tmp_path / "output").write_text(f"{passed}\n{failed}\nthe reason\n", "utf-8")
    _, *report, total = run_suite(tmp_path, "suite", language, "sh", "-c", "cat output; false")
    assert report == [failed, "the reason", f"{language} failure: {failed}"]
    assert total.startswith(f"{language} tests: 1 passed, 1 failed, 0 skipped")


def test_a_wait_for_cargos_lock_is_no_hang(tmp_path):
    passed = "test result: ok. 1 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s"
    cargo = f"echo '    Blocking waiting for file lock on build directory'; sleep 5; echo '{passed}'"
    command = [sys.executable, ROOT / "scripts/run_suite.py", "--limit=2", "suite", "Rust", "sh", "-c", cargo]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=TIMEOUT, check=False)
    assert (done.returncode, "Rust tests: 1 passed, 0 failed" in done.stdout) == (0, True), done.stdout
