"""Collects the licences and notices of the crates that a binary package links."""

import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
TOOL = ROOT / "target/tools/bin/cargo-bundle-licenses"
FILE_NAME = "THIRD-PARTY-NOTICES.txt"

# The tool finds one text for each licence in a crate's manifest. It omits notices, and the licences of copied code.
FURTHER_FILES = ("NOTICE*", "COPYRIGHT*", "LICENSE-THIRD-PARTY*", "LICENSE-WHATWG", "*/**/LICENSE*")

# These crates are published without a licence file.
MISSING_FILES = {
    "napi": ROOT / "scripts/licences/napi-rs.txt",
    "napi-sys": ROOT / "scripts/licences/napi-rs.txt",
    # It offers Apache-2.0, whose text names no author.
    "winapi-x86_64-pc-windows-gnu": ROOT / "LICENSE",
}

INTRODUCTION = """\
This package's binaries contain Rust's standard library (MIT OR Apache-2.0, copyright the Rust Project Contributors)
and the following crates. Their licences and notices follow the list.
"""


@dataclass(frozen=True)
class Crate:
    """A dependency, with the licence texts that the tool has found."""

    licence: str
    folder: Path
    texts: list[str]


def output_of(*command: str | Path) -> str:
    """Run a command in the repository's root, and exit with its errors if it fails."""
    done = subprocess.run(command, cwd=ROOT, capture_output=True, encoding="utf-8", check=False)
    if done.returncode:
        raise SystemExit(f"{done.stderr}exit code {done.returncode}: {' '.join(map(str, command))}")
    return done.stdout


@cache
def workspace_dependencies() -> dict[tuple[str, str], Crate]:
    """Return the dependencies of all packages and platforms, by name and version."""
    metadata = json.loads(output_of("cargo", "metadata", "--locked", "--format-version=1"))
    manifests = {(it["name"], it["version"]): Path(it["manifest_path"]) for it in metadata["packages"]}
    bundle = json.loads(output_of(TOOL, "--format=json"))
    crates = {}
    for library in bundle["third_party_libraries"]:
        key = (library["package_name"], library["package_version"])
        texts = [it["text"] for it in library["licenses"] if it["text"] != "NOT FOUND"]
        crates[key] = Crate(library["license"], manifests[key].parent, texts)
    return crates


def linked_crates(packages: list[str], target: str) -> Iterator[tuple[str, str]]:
    """Yield the name and version of each crate from outside the workspace that `packages` link for `target`."""
    options = ["--locked", "--edges=normal,no-proc-macro", "--prefix=none", f"--target={target}"]
    tree = output_of("cargo", "tree", *options, *(f"--package={name}" for name in packages))
    for line in tree.splitlines():
        # Cargo prints the folder of each of the workspace's own crates.
        if line and f"({ROOT}" not in line:
            name, version = line.split()[:2]
            yield name, version.removeprefix("v")


def texts_of(name: str, crate: Crate) -> list[str]:
    """Return a crate's licences and notices, and exit if it has no licence."""
    files = [file for pattern in FURTHER_FILES for file in sorted(crate.folder.glob(pattern))]
    if not crate.texts:
        if name not in MISSING_FILES:
            raise SystemExit(f"{crate.folder} has no licence file: add one to MISSING_FILES in scripts/notices.py")
        files.append(MISSING_FILES[name])
    return crate.texts + [file.read_text("utf-8") for file in files]


def write_notices(packages: list[str], target: str, folder: Path) -> Path:
    """Write the notices of these cargo packages into `folder`, and return the file. Crates share equal texts."""
    listing = ""
    users: dict[str, set[str]] = {}
    for name, version in sorted(set(linked_crates(packages, target))):
        crate = workspace_dependencies()[name, version]
        listing += f"{name} {version}: {crate.licence}\n"
        for text in texts_of(name, crate):
            users.setdefault(text.strip(), set()).add(f"{name} {version}")

    rule = "=" * 100
    sections = [INTRODUCTION, listing]
    for text, names in users.items():
        heading = "\n".join(sorted(names))
        sections.append(f"{rule}\n{heading}\n{rule}\n\n{text}\n")
    folder.mkdir(parents=True, exist_ok=True)
    file = folder / FILE_NAME
    file.write_text("\n".join(sections), "utf-8")
    return file
