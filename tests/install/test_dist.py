"""Installs the binaries in target/dist. Tests are skipped if this machine cannot run their target."""

import hashlib
import io
import os
import platform
import re
import shlex
import shutil
import sys
import tarfile
import zipfile
from pathlib import Path

import pytest
from application import ROOT, assert_consumes, assert_is_the_command, check_cmake, check_pip, npm_install, run
from elftools.elf.elffile import ELFFile
from registry import registry

DIST = ROOT / "target/dist"
MACHINE = platform.machine()
NODE_ARCHITECTURES = {"x86_64": "x64", "aarch64": "arm64"}
OWN_ADDON = f"cursus-consumer-linux-{NODE_ARCHITECTURES.get(MACHINE)}-gnu"

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="these tests run the Linux artifacts")
each_architecture = pytest.mark.parametrize("architecture", NODE_ARCHITECTURES)
each_libc = pytest.mark.parametrize("libc", ["gnu", "musl"])


def artifact(pattern):
    return next(DIST.glob(pattern), None) or pytest.skip(f"{pattern} was not built")


def program(name):
    return shutil.which(name) or pytest.skip(f"{name} is not installed")


def interpreter(name, architecture, libc):
    """Return the command that runs Python or Node for a target."""
    variable = f"CURSUS_{name}_{architecture}_{libc}".upper()
    if (architecture, libc) == (MACHINE, "gnu") and variable not in os.environ:
        return [sys.executable if name == "python" else name]
    return shlex.split(os.environ.get(variable, "")) or pytest.skip(f"{variable} is not set")


def unpack_c(architecture, libc):
    run("tar", "-xzf", artifact(f"*-c-*-{architecture}-unknown-linux-{libc}.tar.gz"))
    return next(Path.cwd().glob("cursus-consumer-c-*"))


def members(archive):
    if archive.suffix == ".whl":
        with zipfile.ZipFile(archive) as wheel:
            return [wheel.read(name) for name in wheel.namelist()]
    with tarfile.open(archive) as tar:
        return [tar.extractfile(member).read() for member in tar if member.isfile()]


def test_checksums_cover_every_artifact():
    listed = dict(line.split()[::-1] for line in (DIST / "SHA256SUMS").read_text().splitlines())
    files = DIST.rglob("cursus*")
    assert listed == {str(file.relative_to(DIST)): hashlib.sha256(file.read_bytes()).hexdigest() for file in files}


@each_architecture
@pytest.mark.parametrize("pattern", ["*abi3-manylinux*{0}*", "*t-manylinux*{0}*", "*{0}*gnu.tar.gz", "*{1}-gnu.tgz"])
def test_libraries_need_glibc_2_17_and_the_system_unwinder(pattern, architecture):
    files = members(artifact(pattern.format(architecture, NODE_ARCHITECTURES[architecture])))
    libraries = [ELFFile(io.BytesIO(file)) for file in files if file.startswith(b"\x7fELF")]
    assert libraries
    for library in libraries:
        strings = library.get_section_by_name(".dynstr").data()
        assert max(map(int, re.findall(rb"GLIBC_2\.(\d+)", strings))) <= 17
        assert b"libgcc_s.so.1" in strings
        assert b"_Unwind_GetIPInfo" in strings


def test_pip_installs_the_wheel():
    check_pip(artifact(f"*abi3-manylinux*{MACHINE}.whl"))


def test_pip_installs_the_free_threaded_wheel():
    check_pip(artifact(f"*cp315t-manylinux*{MACHINE}.whl"), program("python3.15t"))


@each_libc
@each_architecture
def test_wheel(architecture, libc):
    python = interpreter("python", architecture, libc)
    shutil.unpack_archive(artifact(f"*abi3-{'many' if libc == 'gnu' else 'musl'}linux*{architecture}.whl"), ".", "zip")
    assert_consumes(*python, "-S", "consume.py")


@each_libc
@each_architecture
def test_npm_tarball(architecture, libc, monkeypatch):
    node = interpreter("node", architecture, libc)
    npm_install(artifact(f"*-linux-{NODE_ARCHITECTURES[architecture]}-{libc}.tgz"))
    if libc == "musl":
        # The loader chooses the addon by /usr/bin/ldd, which belongs to this machine's glibc.
        monkeypatch.setenv("NAPI_RS_NATIVE_LIBRARY_PATH", str(next(Path.cwd().rglob("*-musl.node"))))
    assert_consumes(*node, "consume.mjs")


def publish_npm():
    artifact(f"npm/{OWN_ADDON}-*.tgz")
    run("make", "-C", ROOT, "publish-npm")


def test_npm_publishes_the_addons_first_and_nothing_twice(monkeypatch):
    with registry(monkeypatch) as published:
        publish_npm()
        publish_npm()
    assert len(published) == len(list(DIST.glob("npm/*")))
    assert published[-1] == "cursus-consumer"


@pytest.mark.usefixtures("each_npm")
def test_npm_installs_only_this_platforms_addon(monkeypatch):
    with registry(monkeypatch):
        publish_npm()
        npm_install("cursus-consumer")
        assert [addon.parent.name for addon in Path("node_modules").rglob("*.node")] == [OWN_ADDON]
        assert_consumes("node", "consume.mjs")
        run("npm", "ci", "--no-audit")
        assert_consumes("node", "consume.mjs")


@pytest.mark.parametrize("source", ["file", "registry"])
def test_esbuild_bundles_the_addon(source, monkeypatch):
    run("npm", "install", "--no-audit", "--prefix=tools", "esbuild@0.28.2")
    if source == "file":
        npm_install(artifact(f"*-linux-{NODE_ARCHITECTURES[MACHINE]}-gnu.tgz"))
    else:
        with registry(monkeypatch):
            publish_npm()
            npm_install("cursus-consumer")
    options = ["--bundle", "--platform=node", "--loader:.node=copy", "--outfile=out/app.cjs"]
    run("tools/node_modules/.bin/esbuild", "consume.mjs", *options)
    shutil.rmtree("node_modules")
    assert_consumes("node", "out/app.cjs")


@pytest.mark.parametrize(("runtime", "version", "flags"), [("bun", "1.5.0", []), ("deno", "2.9.6", ["--allow-all"])])
def test_other_javascript_runtimes(runtime, version, flags, monkeypatch):
    monkeypatch.setenv("DENO_NO_UPDATE_CHECK", "1")
    Path("tools").mkdir()
    Path("tools/package.json").write_text('{"private": true, "allowScripts": {"bun": true, "deno": true}}')
    run("npm", "install", "--no-audit", "--prefix=tools", f"{runtime}@{version}")
    npm_install(artifact(f"*-linux-{NODE_ARCHITECTURES[MACHINE]}-gnu.tgz"))
    for program in ("consume.mjs", "consume.handler.mjs", "consume.close.mjs"):
        assert_consumes(f"tools/node_modules/.bin/{runtime}", "run", *flags, program)


def test_the_c_archive_has_the_command():
    assert_is_the_command(unpack_c(MACHINE, "gnu") / "bin/cursus-consumer")


def test_cmake_finds_the_c_archive():
    check_cmake(f"-DCMAKE_PREFIX_PATH={unpack_c(MACHINE, 'gnu')}")


@pytest.mark.parametrize("library", ["libcursus_consumer.so", "libcursus_consumer.a"])
@each_libc
@each_architecture
def test_c_archive(architecture, libc, library):
    prefix = unpack_c(architecture, libc)
    zig = [sys.executable, "-m", "ziglang", "cc", "-target", f"{architecture}-linux-{libc.replace('gnu', 'gnu.2.17')}"]
    options = ["-lunwind"] if library.endswith(".a") else [f"-Wl,-rpath,{prefix}/lib"]
    run(*zig, "-O2", "-s", "consume.c", f"-I{prefix}/include", prefix / "lib" / library, *options, "-o", "consume")

    is_native = architecture == MACHINE
    sysroot = "" if is_native else os.environ.get("QEMU_LD_PREFIX", f"/usr/{architecture}-linux-gnu")
    for loader in ELFFile(io.BytesIO(Path("consume").read_bytes())).iter_segments("PT_INTERP"):
        program(sysroot + loader.get_interp_name())
    assert_consumes(*([] if is_native else [program(f"qemu-{architecture}"), "-L", sysroot]), "./consume")
