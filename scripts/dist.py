#!/usr/bin/env python3
"""Build the release artifacts in target/dist: wheels, the sdist, npm tarballs, C archives and their checksums."""

import argparse
import hashlib
import shutil
import subprocess
import tarfile
import tempfile
from pathlib import Path

from cross import BIN, GLIBC, Toolchain
from notices import write_notices
from npm_tarballs import MANIFEST, pack_all

ROOT = Path(__file__).resolve().parent.parent
BUILD = ROOT / "target/cross"
# The MSVC target needs Microsoft's SDK. Libraries for the MinGW target load into the same programs.
TARGETS = [target.replace("-msvc", "-gnu") for target in MANIFEST["napi"]["targets"]]
# The abi3 extension relies on the GIL for its speed, so free-threaded Python has a wheel of its own.
FREE_THREADED = "python3.15t"
C_PACKAGES = ["cursus-consumer-c", "cursus-embedded-c", "cursus-command"]


def run(*command: str | Path, cwd: Path = ROOT, env: dict[str, str] | None = None) -> None:
    """Run a command, and exit if it fails."""
    if code := subprocess.run(command, cwd=cwd, env=env, check=False).returncode:
        raise SystemExit(f"exit code {code}: {' '.join(map(str, command))}")


def cargo_options(target: str) -> list[str]:
    """Return the options that cargo and maturin share."""
    return ["--profile=release", "--locked", f"--target={target}", f"--target-dir={BUILD}"]


def library_file(name: str, target: str) -> str:
    """Return the file name that cargo gives a shared library."""
    if "windows" in target:
        return f"{name}.dll"
    return f"lib{name}.{'so' if 'linux' in target else 'dylib'}"


def add_licence_file(wheel: Path, file: Path, output: Path) -> None:
    """Copy a wheel into `output`, with one more licence file.

    Listing the file in pyproject.toml would make installs from source need it too.
    """
    with tempfile.TemporaryDirectory() as folder:
        run(BIN / "wheel", "unpack", wheel, "--dest", folder)
        [information] = Path(folder).glob("*/*.dist-info")
        shutil.copy(file, information / "licenses")
        metadata = information / "METADATA"
        field = "License-File: LICENSE\n"
        text = metadata.read_text("utf-8")
        metadata.write_text(text.replace(field, f"{field}License-File: {file.name}\n", 1), "utf-8")
        output.mkdir(exist_ok=True)
        run(BIN / "wheel", "pack", information.parent, "--dest-dir", output)


def build_wheels(target: str, tools: Toolchain, abi3_output: Path, free_threaded_output: Path) -> None:
    """Build the abi3 and free-threaded wheels. Maturin verifies their platform tag."""
    tag = "musllinux_1_2" if target.endswith("musl") else f"manylinux_{GLIBC.replace('.', '_')}"
    options = [*cargo_options(target), *([f"--compatibility={tag}"] if "linux" in target else [])]
    notices = write_notices(["cursus-consumer-python"], target, BUILD / target / "python")
    for interpreter, output in (([], abi3_output), (["--interpreter", FREE_THREADED], free_threaded_output)):
        with tempfile.TemporaryDirectory() as folder:
            run(BIN / "maturin", "build", *options, *interpreter, "--out", folder, env=tools.environment)
            [wheel] = Path(folder).glob("*.whl")
            add_licence_file(wheel, notices, output)


def build_addon(target: str, tools: Toolchain, folder: Path) -> None:
    """Build the Node addon into `folder`, and write its notices beside it."""
    built = BUILD / target / "release"
    types = built / "napi-types"
    types.mkdir(parents=True, exist_ok=True)
    strip = "--config=profile.release.package.cursus-consumer-node.strip=true"
    environment = tools.environment | {"NAPI_TYPE_DEF_TMP_FOLDER": str(types)}
    run("cargo", "build", *cargo_options(target), strip, "-p", "cursus-consumer-node", env=environment)
    library = built / library_file("cursus_consumer_node", target)
    write_notices(["cursus-consumer-node"], target, folder)
    # The loader chooses the addon by the compiler that built Node.
    node_target = target.replace("windows-gnu", "windows-msvc")
    run("node", "node/scripts/package-addon.mjs", library, types, node_target, folder)


def build_c_archive(target: str, tools: Toolchain, output: Path) -> None:
    """Archive the files that `make install` installs, with the licence and the notices."""
    packages = [f"--package={name}" for name in C_PACKAGES]
    run("cargo", "build", *cargo_options(target), *packages, env=tools.environment)
    with tempfile.TemporaryDirectory() as folder:
        prefix = Path(folder, f"cursus-consumer-c-{MANIFEST['version']}-{target}")
        variables = {
            "CMAKE_AR": tools.ar,
            "CMAKE_INSTALL_PREFIX": prefix,
            "CMAKE_LINKER": tools.ld,
            "CMAKE_OBJCOPY": tools.objcopy,
            "CURSUS_BUILT": BUILD / target / "release",
            "CURSUS_MACH_O": "apple" in target,
            "CURSUS_WINDOWS": "windows" in target,
            "STRIP": tools.strip,
        }
        run("cmake", "-S", "c", "-B", folder, *(f"-D{name}={value}" for name, value in variables.items()))
        run("cmake", "--install", folder, env=tools.environment)
        shutil.copy(ROOT / "LICENSE", prefix)
        write_notices(C_PACKAGES, target, prefix)
        if "windows" in target:
            shutil.make_archive(str(output / prefix.name), "zip", folder, prefix.name)
        else:
            with tarfile.open(output / f"{prefix.name}.tar.gz", "w:gz", compresslevel=6) as archive:
                archive.add(prefix, prefix.name)


def main() -> None:
    """Replace the output folder's contents."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", default=TARGETS, help="Rust target triples; all by default")
    parser.add_argument("--wheels-only", action="store_true", help="build only wheels, in target/wheel")
    arguments = parser.parse_args()
    if unknown := set(arguments.targets) - set(TARGETS):
        parser.error(f"unsupported target {', '.join(unknown)}: choose from {', '.join(TARGETS)}")

    output, addons = ROOT / ("target/wheel" if arguments.wheels_only else "target/dist"), BUILD / "addons"
    for folder in (output, addons):
        shutil.rmtree(folder, ignore_errors=True)
        folder.mkdir(parents=True)
    for number, target in enumerate(arguments.targets, 1):
        print(f"[{number}/{len(arguments.targets)}] {target}", flush=True)
        tools = Toolchain(target, BUILD / "tools" / target)
        # With one wheel per folder, `pip install target/wheel/*.whl` works.
        build_wheels(target, tools, output, output / "free-threaded" if arguments.wheels_only else output)
        if not arguments.wheels_only:
            build_addon(target, tools, addons / target)
            build_c_archive(target, tools, output)
    if arguments.wheels_only:
        return
    run("npm", "run", "build", cwd=ROOT / "node")
    pack_all(addons, output)
    run(BIN / "maturin", "sdist", "--out", output)

    files = sorted(output.rglob("cursus*"))
    sums = "".join(f"{hashlib.sha256(it.read_bytes()).hexdigest()}  {it.relative_to(output)}\n" for it in files)
    (output / "SHA256SUMS").write_text(sums)
    print(f"\nIn {output}:\n{sums}")


if __name__ == "__main__":
    main()
