#!/usr/bin/env python3
"""Inject known bugs into a copy of the engine, one at a time, and check that a test catches each.

A fault is a patch in `tests/faults`. Its header describes the symptom, and each "Test:" line has the command of one
test. That test must pass without the patch and fail with it. A patch that does not apply or compile, and a test that
hangs or crashes, do not count. With `--check`, it only checks that each patch applies, and builds nothing.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FAULTS = ROOT / "tests/faults"
# The copy and its build directory are kept, so that later runs are incremental.
TREE = ROOT / "target/faults/tree"
BUILD = ROOT / "target/faults/build"

# Seconds per test. The tests' own timeouts are much shorter.
TIMEOUT = 600

# Hundreds of seeds need an optimised engine, but a single scene does not. With many codegen units, a patch recompiles
# only those that it changes.
OPTIMISED = [
    "--config=.cargo/simulation.toml",
    *(f"--config=profile.dev.package.cursus-{name}.codegen-units=256" for name in ("consumer", "simulation")),
]

REFRESH = """\
To update a patch, reintroduce the bug that its header describes, replace its diff with `git diff -U1`, and revert the
change. Delete the patch if the code is gone. If the test is at fault, fix it or name another."""


@dataclass
class Fault:
    """A patch, one of its tests and the result."""

    name: str
    test: list[str]
    outcome: str = ""
    message: str = ""
    problems: list[str] = field(default_factory=list)

    @property
    def patch(self) -> Path:
        """The file with the diff."""
        return FAULTS / f"{self.name}.patch"

    @property
    def test_name(self) -> str:
        """The test's name."""
        return self.test[-1]

    @property
    def verdict(self) -> str:
        """The result in words."""
        return "NOT caught" if self.problems else "caught"


def read(name: str) -> list[Fault]:
    """Read a patch's header, and return one fault for each of its tests."""
    head = (FAULTS / f"{name}.patch").read_text().partition("\n--- ")[0]
    commands = re.findall(r"^Test: (cargo test .+ -- --exact (?:\S+|'[^']+'))$", head, re.MULTILINE)
    if not commands or head.startswith("Test:") or len(commands) != head.count("\nTest:"):
        sys.exit(
            f"tests/faults/{name}.patch must begin with the symptom and lines of the form "
            '"Test: cargo test -p CRATE --lib|--test FILE -- --exact NAME"'
        )
    tests = [shlex.split(command) for command in commands]
    for test in tests:
        if "cursus-simulation" in test:
            test[2:2] = OPTIMISED
    return [Fault(name, test) for test in tests]


def copy_tree() -> None:
    """Synchronise the copy with the working tree. Unchanged files keep their timestamps."""
    listed = subprocess.run(
        ["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        check=True,
        capture_output=True,
        text=True,
    ).stdout
    wanted = {Path(name) for name in listed.split("\0") if name and (ROOT / name).is_file()}
    for old in TREE.rglob("*"):
        if old.is_file() and old.relative_to(TREE) not in wanted:
            old.unlink()
    for name in wanted:
        content = (ROOT / name).read_bytes()
        copy = TREE / name
        if not copy.is_file() or copy.read_bytes() != content:
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(content)


def apply(fault: Fault, *more: str, tree: Path = TREE) -> str:
    """Apply a patch, by default to the copy. Return git's error, if any."""
    # Stop git from finding the enclosing repository.
    environment = os.environ | {"GIT_CEILING_DIRECTORIES": str(tree.parent)}
    command = ["git", "apply", *more, str(fault.patch)]
    done = subprocess.run(command, cwd=tree, env=environment, capture_output=True, text=True, check=False)
    why = "; ".join(done.stderr.splitlines()) or f"git apply: exit code {done.returncode}"
    return why if done.returncode else ""


def cargo(command: list[str], timeout: float | None = None) -> tuple[int | None, str]:
    """Run cargo in the copy. Return its exit code (None after a timeout) and its output."""
    environment = os.environ | {
        "CARGO_INCREMENTAL": "1",
        "CARGO_TARGET_DIR": str(BUILD),
        "CARGO_TERM_COLOR": "never",
        "RUST_BACKTRACE": "0",
    }
    process = subprocess.Popen(
        command,
        cwd=TREE,
        env=environment,
        text=True,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        start_new_session=True,
    )
    try:
        output, _ = process.communicate(timeout=timeout)
        return process.returncode, output
    except subprocess.TimeoutExpired:
        return None, ""
    finally:
        # Kill cargo's children too, also after an interrupt.
        if process.poll() is None:
            os.killpg(process.pid, signal.SIGKILL)
            process.communicate()


def build(test: list[str]) -> str:
    """Build a test. Return the first errors, if any."""
    at = test.index("--")
    code, output = cargo([*test[:at], "--locked", "--quiet", "--no-run"])
    errors = [line for line in output.splitlines() if line.startswith("error")]
    return "" if code == 0 else "; ".join(errors[:2]) or output.strip()[-500:] or f"cargo: exit code {code}"


def run(test: list[str]) -> tuple[str, str]:
    """Run a built test. Return its outcome and, if it failed, its panic message."""
    at = test.index("--")
    code, output = cargo([*test[:at], "--locked", "--quiet", *test[at:]], TIMEOUT)
    if code is None:
        return f"still running after {TIMEOUT} s", ""
    counts = re.search(r"test result: \w+\. (\d+) passed; (\d+) failed", output)
    match (code, counts.groups() if counts else None):
        case (0, ("1", "0")):
            return "passed", ""
        case (101, ("0", "1")):
            return "failed", panic_message(output, test[-1])
        case (_, ("0", "0")):
            return "there is no such test", ""
        case _:
            return f"it ended with exit code {code} and no result", ""


def panic_message(output: str, name: str) -> str:
    """Extract the start of the test's panic message."""
    panics = re.findall(r"^thread '(.*?)'.* panicked at .*:\n((?:.+\n){1,3})", output, re.MULTILINE)
    # The runner of the shared cases reports a failure without a panic.
    if not panics and (report := re.search(r"^---- .* ----\n(.+)", output, re.MULTILINE)):
        return report[1]
    panics = [(thread, message.replace(f"{TREE}/", "")) for thread, message in panics]
    own = [message for thread, message in panics if thread == name] or [message for _, message in panics]
    lines = [line.strip() for line in own[0].splitlines()] if own else ["(no message)"]
    if lines[0].startswith("assertion `left"):
        # Include the compared values.
        return ", ".join(lines)
    return " ".join(lines[: 2 if lines[0].endswith(":") else 1])


def check(fault: Fault) -> None:
    """Apply a fault, run its test and revert the fault."""
    if error := apply(fault):
        fault.problems.append(f"the patch doesn't apply any more: {error}")
        return
    try:
        if error := build(fault.test):
            fault.problems.append(f"it doesn't build: {error}")
            return
        fault.outcome, fault.message = run(fault.test)
    finally:
        apply(fault, "--reverse")
    if fault.outcome != "failed":
        fault.problems.append(f"the test didn't fail: {fault.outcome}")


def check_patches() -> int:
    """Check every patch's header, and that it applies to the working tree. Return 1 if one does not."""
    faults = [fault for path in sorted(FAULTS.glob("*.patch")) for fault in read(path.stem)]
    errors = {fault.name: apply(fault, "--check", tree=ROOT) for fault in faults}
    problems = [f"tests/faults/{name}.patch: {error}" for name, error in errors.items() if error]
    if problems:
        print(*problems, REFRESH, sep="\n", file=sys.stderr)
    return int(bool(problems))


def main(names: list[str]) -> int:
    """Check the named faults, or all. Return 1 if any is not caught."""
    # Exit through the `finally` blocks, which kill the running test.
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    known = sorted(path.stem for path in FAULTS.glob("*.patch"))
    if unknown := sorted(set(names) - set(known)):
        print(f"no such fault: {', '.join(unknown)}. There are {', '.join(known)}", file=sys.stderr)
        return 2
    began = time.monotonic()
    faults = [fault for name in names or known for fault in read(name)]
    copy_tree()

    # A test that already fails would appear to catch every fault.
    for test in sorted({tuple(fault.test) for fault in faults}):
        print(f"without faults: {test[-1]}", flush=True)
        problem = build(list(test)) or run(list(test))[0]
        if problem != "passed":
            print(f"without any fault: {problem}: {shlex.join(test)}", file=sys.stderr)
            return 1

    for fault in faults:
        print(f"with fault: {fault.name}", end="", flush=True)
        started = time.monotonic()
        check(fault)
        print(f": {fault.verdict} after {time.monotonic() - started:.0f} s", flush=True)

    wide = max(len(fault.name) for fault in faults)
    print(f"\n{'fault':{wide}}  {'':10}  test, and its message")
    for fault in faults:
        print(f"{fault.name:{wide}}  {fault.verdict:10}  {fault.test_name}")
        for line in fault.problems or [fault.message]:
            print(f"{'':{wide}}  {'':10}    {line[:200]}")
    lost = sum(1 for fault in faults if fault.problems)
    print(f"\n{len(faults) - lost} of {len(faults)} faults caught, in {time.monotonic() - began:.0f} s")
    if lost:
        print(REFRESH)
    return int(lost > 0)


if __name__ == "__main__":
    sys.exit(check_patches() if sys.argv[1:] == ["--check"] else main(sys.argv[1:]))
