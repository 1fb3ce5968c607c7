"""Packs the Node package, for the registry and for installs from a file."""

import json
import shutil
import subprocess
import tempfile
from pathlib import Path
from typing import Any

from notices import FILE_NAME as NOTICES

PACKAGE = Path(__file__).resolve().parent.parent / "node"
MANIFEST = json.loads((PACKAGE / "package.json").read_text())
NAME, VERSION = MANIFEST["name"], MANIFEST["version"]


def pack(manifest: dict[str, Any], files: list[Path], tarball: Path) -> None:
    """Write a tarball with these files and folders, and the licence."""
    with tempfile.TemporaryDirectory() as folder:
        Path(folder, "package.json").write_text(json.dumps(manifest, indent=2) + "\n")
        for file in [*files, PACKAGE / "LICENSE"]:
            if file.is_dir():
                shutil.copytree(file, Path(folder, file.name))
            else:
                shutil.copy(file, folder)
        subprocess.run(["npm", "pack", "--silent"], cwd=folder, check=True)
        shutil.move(Path(folder, f"{manifest['name']}-{VERSION}.tgz"), tarball)


def addon_manifest(platform: str, file: str) -> dict[str, Any]:
    """Describe the package of one addon, under the name that the generated loader requires."""
    system, cpu = platform.split("-")[:2]
    inherited = ("version", "license", "author", "repository", "engines")
    manifest = {
        "name": f"{NAME}-{platform}",
        "description": f"The native addon of {NAME} for {platform}",
        **{key: MANIFEST[key] for key in inherited if key in MANIFEST},
        "main": file,
        "os": [system],
        "cpu": [cpu],
    }
    if system == "linux":
        manifest["libc"] = ["musl" if platform.endswith("musl") else "glibc"]
    return manifest


def pack_all(addons: Path, output: Path) -> None:
    """Write one self-contained tarball per addon to `output`, and the registry's packages to its folder `npm`.

    `addons` has one folder per target, with the addon and its notices.
    """
    registry = output / "npm"
    registry.mkdir()
    code = [file for pattern in MANIFEST["files"] for file in PACKAGE.glob(pattern) if file.suffix != ".node"]
    code.append(PACKAGE / "README.md")

    # The committed manifests cannot list these: `npm ci` and installs from git would look for unpublished versions.
    dependencies = {}
    self_contained = MANIFEST | {"files": [*MANIFEST["files"], NOTICES]}
    for addon in sorted(addons.glob("*/*.node")):
        platform = addon.name.split(".")[1]
        notices = addon.with_name(NOTICES)
        pack(self_contained, [*code, addon, notices], output / f"{NAME}-{VERSION}-{platform}.tgz")
        manifest = addon_manifest(platform, addon.name)
        pack(manifest, [addon, notices], registry / f"{manifest['name']}-{VERSION}.tgz")
        dependencies[manifest["name"]] = VERSION
    pack(MANIFEST | {"optionalDependencies": dependencies}, code, registry / f"{NAME}-{VERSION}.tgz")
