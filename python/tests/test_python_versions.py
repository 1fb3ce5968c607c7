"""Every supported Python is tested, or named as missing."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.second_tier

ROOT = Path(__file__).resolve().parents[2]
SUPPORTED = re.findall(r"Python :: (3\.\d+)", (ROOT / "python/pyproject.toml").read_text())


def test_the_workflow_has_a_job_for_each_version():
    [matrix] = re.findall(r" version: \[(.*)\]", (ROOT / ".github/workflows/ci.yml").read_text())
    assert re.findall(r"3\.\d+", matrix) == SUPPORTED


@pytest.mark.skipif(sys.platform == "win32", reason="the shims are shell scripts")
@pytest.mark.parametrize("script", ["exit 127", "echo 3.9"], ids=["inactive", "another version"])
def test_an_unusable_shim_is_named_as_missing(tmp_path, script):
    for version in SUPPORTED:
        (tmp_path / f"python{version}").write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / f"python{version}").chmod(0o755)

    def pythons(*arguments):
        command = [sys.executable, ROOT / "scripts/pythons.py", *arguments]
        variables = {"PATH": str(tmp_path), "PYENV_ROOT": str(tmp_path)}
        result = subprocess.run(command, env=os.environ | variables, capture_output=True, text=True, check=False)
        return result.returncode, result.stdout.splitlines()

    this_version = "{}.{}".format(*sys.version_info) + sys.abiflags
    assert pythons() == (0, [f"Python {version}: not found" for version in SUPPORTED if version != this_version])
    assert pythons(tmp_path, "3.12") == (1, ["Python 3.12: not found"])
