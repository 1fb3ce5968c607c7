"""What make reports: its targets, and for `demo` and `test` the missing prerequisites first and a summary last."""

import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.second_tier, pytest.mark.skipif(sys.platform == "win32", reason="requires make and bash")]

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def checkout(tmp_path):
    """The files that make reads before it compiles anything."""
    folder = tmp_path / "My Projects"
    for name in ("make", "scripts", "python/requirements", "demo"):
        # The linters may be writing bytecode meanwhile.
        shutil.copytree(ROOT / name, folder / name, ignore=shutil.ignore_patterns("__pycache__"))
    for name in ("Makefile", "Cargo.toml", "docs/docs.mk", "package-lock.json", "node/package-lock.json"):
        (folder / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, folder / name)
    return folder


def write_program(path, script):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/sh\n{script}\n")
    path.chmod(0o755)


def make(checkout, target):
    environment = {name: value for name, value in os.environ.items() if name not in ("PYTHON", "RELEASE")}
    environment["PATH"] = f"{checkout / 'bin'}:{environment['PATH']}"
    command = ["make", "--no-print-directory", target]
    return subprocess.run(command, cwd=checkout, env=environment, capture_output=True, text=True, check=False)


def test_help_lists_each_described_target_once_with_the_daily_ones_first(checkout):
    files = [checkout / "Makefile", *checkout.glob("*/*.mk")]
    described = [name for file in files for name in re.findall(r"^([a-z-]+):.*## ", file.read_text(), re.MULTILINE)]
    output = make(checkout, "help").stdout
    listed = re.findall(r"^  make (\S+)", output, re.MULTILINE)
    assert sorted(listed) == sorted(described)
    assert output.startswith("Daily work\n")
    assert listed[:3] == ["demo", "test", "lint"]


@pytest.mark.parametrize("target", ["demo", "test", "test-all"])
def test_one_message_names_every_prerequisite_before_anything_runs(checkout, target):
    write_program(checkout / "bin/python3", "echo Python 3.14.8")
    write_program(checkout / "bin/node", "echo v24.24.0")
    write_program(checkout / "bin/cmake", "exit 127")
    result = make(checkout, target)
    assert (result.returncode, result.stdout) == (2, "")
    assert "Python 3.15 or later is needed, but python3 is 3.14: install" in result.stderr
    assert "Node 26.0 or later is needed, but node is 24.24: install" in result.stderr
    assert "CMake 4.4 or later is needed, but `cmake --version` does not run: install" in result.stderr
    assert "Rust" not in result.stderr


@pytest.mark.parametrize("is_usable", [True, False])
def test_only_an_unusable_environment_is_replaced(checkout, is_usable):
    write_program(checkout / ".venv/bin/python", "exit 0" if is_usable else "exit 1")
    (checkout / ".venv/pyvenv.cfg").touch()
    write_program(checkout / "bin/python3", "echo Python 3.15.0")
    result = make(checkout, ".venv/pyvenv.cfg")
    assert result.returncode == 0, result.stderr
    assert ("venv --clear" in result.stdout) != is_usable


def test_output_ends_with_the_failures_of_an_early_suite(checkout):
    (checkout / "Makefile").write_text(
        "test: ; @scripts/run_tests.sh test 1\n"
        "test-node test-rust: ; @seq 100\n"
        "test-python: ; @echo 'Python failure: b'; echo 'Python tests: 2 passed, 1 failed, 0 skipped in 1 s'; false\n"
        "test-c: ; @for suite in 1 2; do echo 'C tests: 2 passed, 0 failed, 1 skipped in 1 s'; done\n"
    )
    result = make(checkout, "test")
    summary = result.stdout.partition("\nSummary\n")[2].splitlines()
    assert result.returncode == 2
    assert set(summary[:2]) == {"Python tests: 2 passed, 1 failed, 0 skipped", "C tests: 4 passed, 0 failed, 2 skipped"}
    assert "Python failure: b" in summary
    assert summary[-2:] == ["total: 6 passed, 1 failed, 2 skipped", "make test: FAILED"]


def test_tools_are_installed_whatever_the_developer_has_exported(checkout, monkeypatch):
    monkeypatch.setenv("NODE_ENV", "production")
    monkeypatch.setenv("PIP_USER", "1")
    with (checkout / "Makefile").open("a") as makefile:
        makefile.write('settings: ; @echo "omit=$$(npm config get omit $(NPM_FLAGS)) user=$$PIP_USER"\n')
    assert make(checkout, "settings").stdout == "omit= user=0\n"


def test_every_rust_test_program_belongs_to_a_tier():
    command = ["cargo", "metadata", "--no-deps", "--locked", "--format-version=1"]
    metadata = json.loads(subprocess.run(command, cwd=ROOT, check=True, capture_output=True).stdout)
    targets = [target for package in metadata["packages"] for target in package["targets"]]
    marked = [target["name"] for target in targets if target["kind"] == ["test"] and not target["test"]]
    [listed] = re.findall(r"^RUST_TIER_2 := \$\(addprefix --test=,(.*?)\)", (ROOT / "make/test.mk").read_text(), re.M)
    assert sorted(listed.split()) == sorted(marked)
