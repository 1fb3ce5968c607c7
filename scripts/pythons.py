#!/usr/bin/env python3
"""Run the Python tests with a folder of wheels, under the supported interpreters on this machine.

Interpreters are found on PATH and through uv and pyenv. A missing one is reported, and fails only if it was asked for.
"""

import os
import subprocess
import sys
from importlib.metadata import metadata
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FREE_THREADED = "3.15t"
# These have no free-threaded wheels, so their tests are skipped there.
NEED_THE_GIL = ("duckdb", "polars", "psycopg")
CLASSIFIER = "Programming Language :: Python :: 3."
# Some distributions package ensurepip separately, and venv needs it.
PRINT_VERSION = "import ensurepip, sys; print('%d.%d' % sys.version_info[:2] + 't' * ('t' in sys.abiflags))"


def main(wheels: str, *asked_for: str) -> int:
    """Test the given versions, or all. Return 1 if any fails."""
    classifiers = metadata("cursus-consumer").get_all("Classifier", [])
    supported = [it.rpartition(" ")[2] for it in classifiers if it.startswith(CLASSIFIER)]
    versions = list(asked_for or [*supported, FREE_THREADED])
    found = {version: python for version in versions if (python := find(version))}
    has_passed = {version: test_wheels(version, python, wheels) for version, python in found.items()}
    for version in versions:
        if version in found:
            print(f"Python {version}: {'passed' if has_passed[version] else 'FAILED'}")
        else:
            print(f"Python {version}: not found")
    return int(not all(has_passed.get(version, not asked_for) for version in versions))


def find(version: str) -> str | None:
    """Return a working interpreter. A pyenv shim exists even if its version is inactive."""
    name = f"python{version}"
    pyenv = Path(os.environ.get("PYENV_ROOT", Path.home() / ".pyenv"))
    uv = output("uv", "python", "find", "--managed-python", "--no-python-downloads", version)
    candidates = [name, *map(str, pyenv.glob(f"versions/*/bin/{name}")), uv]
    return next((python for python in candidates if output(python, "-c", PRINT_VERSION) == version), None)


def output(*command: str) -> str:
    """Return a command's output, or an empty string if it fails or does not exist."""
    try:
        return subprocess.run(command, capture_output=True, text=True, check=True).stdout.strip()
    except OSError, subprocess.CalledProcessError:
        return ""


def succeeds(*command: str | Path) -> bool:
    """Run a command in the repository."""
    return subprocess.run(command, cwd=ROOT, check=False).returncode == 0


def install(environment: Path, *arguments: str) -> bool:
    """Run pip in a virtual environment."""
    options = ["--quiet", "--no-compile", "--disable-pip-version-check"]
    return succeeds(environment / "bin/python", "-m", "pip", "install", *options, *arguments)


def pinned_requirements() -> list[str]:
    """Return the requirements of the whole test suite."""
    files = [ROOT / "python/requirements" / name for name in ("test.txt", "libraries.txt")]
    lines = [line for file in files for line in file.read_text().splitlines()]
    return [line for line in lines if line and not line.startswith("#")]


def test_wheels(version: str, python: str, wheels: str) -> bool:
    """Run the tests in a virtual environment for this interpreter, which later runs reuse."""
    print(f"Python {version}, {python}", flush=True)
    environment = ROOT / "target/pythons" / version
    omitted = NEED_THE_GIL if version == FREE_THREADED else ()
    requirements = [line for line in pinned_requirements() if not line.startswith(omitted)]
    links = [f"--find-links={wheel.parent}" for wheel in Path(wheels).resolve().rglob("*.whl")]
    return (
        succeeds(python, "-m", "venv", environment)
        and install(environment, "-r", "python/requirements/demo.txt", *requirements)
        and install(environment, "--force-reinstall", "--no-deps", "--no-index", *links, "cursus-consumer")
        and succeeds(
            environment / "bin/python", "-m", "pytest", "--quiet", "-c", "python/pyproject.toml", "python/tests"
        )
    )


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
