"""``make set-version`` changes the packages' own version in every file that has it, and nothing else."""

import json
import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.second_tier

ROOT = Path(__file__).resolve().parents[2]
CURRENT = json.loads((ROOT / "package.json").read_text())["version"]
NEW = "98.76.54"
# How often each file names the version. Cargo.lock does so once for each crate of the workspace.
MENTIONS = {
    "Cargo.toml": 1,
    "Cargo.lock": len(re.findall(r'^name = "cursus-', (ROOT / "Cargo.lock").read_text(), re.MULTILINE)),
    "package.json": 1,
    "package-lock.json": 2,
    "node/package.json": 1,
    "node/package-lock.json": 2,
    "include/cursus_consumer.h": 1,
    "include/cursus_embedded.h": 1,
}


@pytest.fixture
def checkout(tmp_path: Path) -> Path:
    for name in [*MENTIONS, "scripts/set_version.py"]:
        (tmp_path / name).parent.mkdir(exist_ok=True)
        shutil.copy(ROOT / name, tmp_path / name)
    return tmp_path


def set_version(checkout: Path, version: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, str(checkout / "scripts/set_version.py"), version]
    return subprocess.run(command, capture_output=True, text=True, check=False)


def contents(checkout: Path) -> dict[str, str]:
    return {name: (checkout / name).read_text("utf-8") for name in MENTIONS}


def test_it_changes_each_mention_of_the_version_and_nothing_else(checkout: Path) -> None:
    assert set_version(checkout, NEW).returncode == 0
    changed = contents(checkout)
    assert {name: text.count(NEW) for name, text in changed.items()} == MENTIONS
    for header in ("include/cursus_consumer.h", "include/cursus_embedded.h"):
        numbers = re.findall(r"^#define \w+_VERSION_(\w+) (\d+)$", changed[header], re.MULTILINE)
        assert numbers == [("MAJOR", "98"), ("MINOR", "76"), ("PATCH", "54")]
    assert set_version(checkout, CURRENT).returncode == 0
    assert contents(checkout) == contents(ROOT)


def test_a_dependency_with_the_same_version_keeps_it(checkout: Path) -> None:
    dependency = f'\n[[package]]\nname = "other"\nversion = "{CURRENT}"\nsource = "registry+https://example.com"\n'
    with (checkout / "Cargo.lock").open("a") as lock:
        lock.write(dependency)
    assert set_version(checkout, NEW).returncode == 0
    assert (checkout / "Cargo.lock").read_text().endswith(dependency)


@pytest.mark.parametrize("version", ["", "1.2", "v1.2.3", "1.02.3", "1.2.3-rc.1"])
def test_an_invalid_version_changes_nothing(checkout: Path, version: str) -> None:
    result = set_version(checkout, version)
    assert result.returncode == 1
    assert f"'{version}' is not three numbers" in result.stderr
    assert contents(checkout) == contents(ROOT)


def test_a_file_without_its_version_leaves_the_others_unchanged(checkout: Path) -> None:
    (checkout / "include/cursus_embedded.h").write_text("")
    before = contents(checkout)
    result = set_version(checkout, NEW)
    assert result.returncode == 1
    assert "Cannot find the version in include/cursus_embedded.h" in result.stderr
    assert contents(checkout) == before
