#!/usr/bin/env python3
"""Run the Python tests with a folder's wheels, under every supported interpreter on this machine.

Interpreters are found on PATH and through uv and pyenv. A missing one is reported, but is not a failure.
"""

import os
import subprocess
import sys
from importlib.metadata import metadata
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FREE_THREADED = "3.14t"
# These have no free-threaded wheels, so their tests are skipped there.
NEED_THE_GIL = ("duckdb", "polars", "psycopg")
CLASSIFIER = "Programming Language :: Python :: 3."


def main(wheels: str, *versions: str) -> int:
    """Test the given versions, or all. Return 1 if any fails."""
    classifiers = metadata("cursus-consumer").get_all("Classifier", [])
    supported = [it.rpartition(" ")[2] for it in classifiers if it.startswith(CLASSIFIER)]
    outcomes = {}
    for version in versions or [*supported, FREE_THREADED]:
        python = find(version)
        outcomes[version] = test(version, python, wheels) if python else "not found"
    for version, outcome in outcomes.items():
        print(f"Python {version}: {outcome}")
    return int("FAILED" in outcomes.values())


def find(version: str) -> str | None:
    """Return a working interpreter. A pyenv shim exists even if its version is inactive."""
    name = f"python{version}"
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    uv = output("uv", "python", "find", "--managed-python", "--no-python-downloads", version)
    candidates = [name, *map(str, pyenv.glob(f"versions/{version}.*/bin/{name}")), uv]
    return next((python for python in candidates if output(python, "-c", "import ensurepip; print('yes')")), None)


def output(*command: str) -> str:
    """Return a command's output, or an empty string if it fails or does not exist."""
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    except (OSError, subprocess.CalledProcessError):
        return ""


def test(version: str, python: str, wheels: str) -> str:
    """Run the tests in a virtual environment for this interpreter, which later runs reuse."""
    print(f"Python {version}, {python}", flush=True)
    environment = ROOT / "target/pythons" / version
    own = str(environment / "bin/python")
    pip = [own, "-m", "pip", "install", "--quiet", "--no-compile", "--disable-pip-version-check"]
    lines = (ROOT / "python/requirements/test.txt").read_text().splitlines()
    omitted = NEED_THE_GIL if version == FREE_THREADED else ()
    requirements = [line for line in lines if line and not line.startswith(("#", *omitted))]
    links = [f"--find-links={wheel.parent}" for wheel in Path(wheels).resolve().rglob("*.whl")]
    steps = [
        [python, "-m", "venv", str(environment)],
        [*pip, "-r", "python/requirements/demo.txt", *requirements],
        [*pip, "--force-reinstall", "--no-deps", "--no-index", *links, "cursus-consumer"],
        [own, "-m", "pytest", "--quiet", "-c", "python/pyproject.toml", "python/tests"],
    ]
    return "passed" if all(subprocess.run(step, cwd=ROOT, check=False).returncode == 0 for step in steps) else "FAILED"


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
