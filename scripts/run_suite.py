#!/usr/bin/env python3
"""Run a test runner under a time limit, and print only its progress, its failures and its total."""

import argparse
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from runner_output import COLOUR, FORMATS, count, last_rust_program

PROGRESS_SECONDS = 15
STOP_SIGNALS = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
LOGS = Path("target/test-logs")


def signal_group(runner: subprocess.Popen[bytes], number: int) -> None:
    """Signal what is left of a runner's process group. macOS reports a group of zombies as forbidden."""
    with suppress(ProcessLookupError, PermissionError):
        os.killpg(runner.pid, number)


@contextmanager
def running(command: list[str], log: Path) -> Iterator[subprocess.Popen[bytes]]:
    """Start a command in its own process group, and end that group afterwards."""
    with log.open("wb") as output:
        # Linux shares the CPU equally between sessions, so a new one would undo the low priority of background builds.
        runner = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=output, stderr=output, preexec_fn=os.setpgrp
        )
    try:
        yield runner
    finally:
        is_cut_short = runner.poll() is None
        if is_cut_short:
            # Let the runner report its failures and remove its temporary files.
            signal_group(runner, signal.SIGINT)
            with suppress(subprocess.TimeoutExpired):
                runner.wait(3)
        # The real-broker tests restart the user's brokers, which must keep running.
        if is_cut_short or not os.environ.get("CURSUS_BROKER_CTL"):
            signal_group(runner, signal.SIGKILL)
        runner.wait()


def interrupt(number: int, _frame: object) -> None:
    """Exit on the first signal. Ignore later ones, which would cut the cleanup short."""
    for later in STOP_SIGNALS:
        signal.signal(later, signal.SIG_IGN)
    sys.exit(128 + number)


def read_lines(log: Path) -> list[str]:
    """Return the output so far, without colours."""
    return COLOUR.sub("", log.read_text("utf-8", "replace")).splitlines()


def watch(runner: subprocess.Popen[bytes], language: str, log: Path, limit: float) -> int | None:
    """Print progress until the runner exits, and return its status. Return None if it stops finishing tests."""
    finished, deadline = 0, time.monotonic() + limit
    while time.monotonic() < deadline:
        with suppress(subprocess.TimeoutExpired):
            return runner.wait(min(PROGRESS_SECONDS, limit))
        lines = read_lines(log)
        # A build in the background can hold cargo's lock for longer than the limit.
        if lines and "Blocking waiting for file lock" in lines[-1]:
            deadline = time.monotonic() + limit
        outcomes = list(filter(None, map(FORMATS[language].outcome, lines)))
        if len(outcomes) > finished:
            finished, deadline = len(outcomes), time.monotonic() + limit
            failures = f", {outcomes.count('failed')} failed" if "failed" in outcomes else ""
            print(f"  {language}: {finished} done{failures}", flush=True)
    return None


def unfinished_rust_tests(lines: list[str]) -> list[str]:
    """Name the tests that may have hung. Unlike the other runners, cargo has no time limit for a single test."""
    program, finished = last_rust_program(lines)
    if program is None:
        return []
    listing = subprocess.run([program, "--list"], capture_output=True, text=True, timeout=60, check=False).stdout
    names = [line.removesuffix(": test") for line in listing.splitlines() if line.endswith(": test")]
    unfinished = [name for name in names if name not in finished]
    # The standard harness names slow tests, which tells them from those that never started.
    return [name for name in unfinished if f"test {name} has been running for over 60 seconds" in lines] or unfinished


def failure_report(language: str, lines: list[str], status: int | None) -> str:
    """Return the output without the tests that passed, and then one line per failure for summarize_tests.sh."""
    output = FORMATS[language]
    report = [line for line in lines if not output.is_routine(line)]
    failures = [line.strip() for line in lines if output.outcome(line) == "failed"]
    if status is None:
        failures.append("no test finished within the time limit")
        failures += [f"unfinished: {name}" for name in unfinished_rust_tests(lines)]
    for failure in dict.fromkeys(failures or [f"the runner exited with status {status}"]):
        report.append(f"{language} failure: {failure}")
    return "\n".join(report)


def main() -> int:
    """Return 1 if the suite fails or hangs."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--limit", type=float, default=600, help="seconds within which the next test must finish")
    parser.add_argument("name", help=f"names the file in {LOGS} that receives the whole output")
    parser.add_argument("language", choices=FORMATS)
    parser.add_argument("command", nargs=argparse.REMAINDER)
    options = parser.parse_args()
    # The terminal's signals do not reach the runner's process group.
    for number in STOP_SIGNALS:
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, interrupt)

    LOGS.mkdir(parents=True, exist_ok=True)
    log, began = LOGS / f"{options.name}.log", time.monotonic()
    # `.ci/run` repeats these reports at its end.
    failures = log.with_suffix(".failures")
    failures.unlink(missing_ok=True)
    print(f"Running {options.name}, with its output in {log}", flush=True)
    with running(options.command, log) as runner:
        status = watch(runner, options.language, log, options.limit)

    lines = read_lines(log)
    totals = count(options.language, lines)
    if status != 0:
        report = failure_report(options.language, lines, status)
        failures.write_text(report + "\n", "utf-8")
        print(report)
        # A crash or a hang is in no runner's total.
        totals["failed"] = max(totals["failed"], 1)
    counts = ", ".join(f"{totals[outcome]} {outcome}" for outcome in ("passed", "failed", "skipped"))
    print(f"{options.language} tests: {counts} in {time.monotonic() - began:.0f} s")
    return int(status != 0)


if __name__ == "__main__":
    sys.exit(main())
