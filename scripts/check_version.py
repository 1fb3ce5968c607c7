#!/usr/bin/env python3
"""Check that all packages have the workspace's version, and that duplicated manifests and licences agree."""

import json
import subprocess
import sys
import tomllib
from collections.abc import Iterator
from importlib.metadata import version
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def root_manifest_differences() -> Iterator[str]:
    """Compare the root manifests, which serve installs from git, with those of the packages."""
    root, package = (tomllib.loads((ROOT / folder / "pyproject.toml").read_text()) for folder in (".", "python"))
    package["project"]["readme"] = "python/README.md"
    for key in ("build-system", "project"):
        if root[key] != package[key]:
            yield f"[{key}] differs between pyproject.toml and python/pyproject.toml"

    root = json.loads((ROOT / "package.json").read_text().replace("node/", ""))
    package = json.loads((ROOT / "node/package.json").read_text())
    tools = package["devDependencies"]
    # The compiler has an alias there, because typescript-eslint needs the earlier one under this name.
    tools["typescript"] = tools["@typescript/native"].removeprefix("npm:typescript@")
    package["devDependencies"] = {name: tools.get(name) for name in root["devDependencies"]}
    for key in (root.keys() | package.keys()) - {"napi", "scripts"}:
        if root.get(key) != package.get(key):
            yield f"{key} differs between package.json and node/package.json"


def main() -> int:
    """Print every mismatch, and return 1 if there is any."""
    command = ["cargo", "metadata", "--no-deps", "--locked", "--format-version=1"]
    metadata = json.loads(subprocess.run(command, cwd=ROOT, check=True, capture_output=True).stdout)
    versions = {package["name"]: package["version"] for package in metadata["packages"]}
    versions["the installed Python package"] = version("cursus-consumer")
    versions["the Node package"] = json.loads((ROOT / "node/package.json").read_text())["version"]
    wanted = versions["cursus-wire"]

    problems = [f"{name} is at {found}, not {wanted}" for name, found in versions.items() if found != wanted]
    problems += [
        f"{manifest.relative_to(ROOT)} does not inherit the workspace's version"
        for manifest in (Path(package["manifest_path"]) for package in metadata["packages"])
        if "version.workspace = true" not in manifest.read_text()
    ]
    problems += root_manifest_differences()
    licence = (ROOT / "LICENSE").read_bytes()
    problems += [
        f"{copy} differs" for copy in ("python/LICENSE", "node/LICENSE") if (ROOT / copy).read_bytes() != licence
    ]
    for problem in problems:
        print(problem, file=sys.stderr)
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
