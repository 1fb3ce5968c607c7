"""Cross-compilation with zig, which has the headers and symbols of musl, macOS, Windows and every glibc version."""

import os
import shlex
import subprocess
import sys
from pathlib import Path

BIN = Path(sys.executable).parent
GLIBC = "2.17"
MACOS = "11.0"
ZIG = {"gnu": f"linux-gnu.{GLIBC}", "musl": "linux-musl", "darwin": f"macos.{MACOS}-none", "windows": "windows-gnu"}

UNWINDER_FUNCTIONS = (
    "Backtrace DeleteException FindEnclosingFunction GetCFA GetDataRelBase GetIP GetIPInfo GetLanguageSpecificData "
    "GetRegionStart GetTextRelBase RaiseException Resume SetGR SetIP"
)

# Zig ignores rustc's list of a DLL's exports in the form `-Wl,list.def`, but accepts it as an input file.
PASS_EXPORTS = 'for it; do shift; case $it in -Wl,*.def) it=${it#-Wl,};; esac; set -- "$@" "$it"; done\n'


def rustc(what: str) -> str:
    """Return the output of `rustc --print`."""
    return subprocess.check_output(["rustc", "--print", what], text=True).strip()


class Toolchain:
    """Compiler, linker and binary utilities for one Rust target, as wrapper scripts in `folder`.

    Cargo and maturin both run in `environment`, so they share one build of the engine.
    """

    def __init__(self, target: str, folder: Path) -> None:
        subprocess.run(["rustup", "--quiet", "target", "add", target], check=True)
        subprocess.run(["rustup", "--quiet", "component", "add", "llvm-tools"], check=True)
        folder.mkdir(parents=True, exist_ok=True)
        self._folder = folder
        self.environment = os.environ | {"CARGO_ZIGBUILD_PYTHON_PATH": sys.executable}

        architecture, *_, system = target.split("-")
        if "windows" in target:
            system = "windows"
        zig = (BIN / "cargo-zigbuild", "zig")
        self.cc = self._wrap("cc", *zig, "cc", "--", "-fno-sanitize=all", "-target", f"{architecture}-{ZIG[system]}")
        self.ar = self._wrap("ar", *zig, "ar", "--")
        llvm = Path(rustc("target-libdir")).with_name("bin")
        self.ld = self._wrap("ld", llvm / "rust-lld", "-flavor", "gnu")
        self.strip = llvm / "llvm-strip"
        self.objcopy = llvm / "llvm-objcopy"

        link_options: list[str] = []
        if system == "gnu":
            link_options = self._link_system_unwinder()
        elif system == "musl":
            # The default, a static C library, rules out shared libraries.
            self.environment["RUSTFLAGS"] = "-C target-feature=-crt-static"
        elif system == "windows":
            # rustc runs dlltool to import from the DLLs of Windows and Python.
            self.environment["RUSTFLAGS"] = f"-C dlltool={self._wrap('dlltool', *zig, 'dlltool', '--')}"
            self._provide_libnode()
        else:
            self.environment["MACOSX_DEPLOYMENT_TARGET"] = MACOS
            # As in .cargo/config.toml, whose flags an inherited RUSTFLAGS would replace.
            self.environment["RUSTFLAGS"] = "-C strip=none"
            link_options = self._link_frameworks()
        name = target.replace("-", "_")
        linker = self._wrap("linker", self.cc, *link_options, prelude=PASS_EXPORTS if system == "windows" else "")
        self.environment |= {
            f"CC_{name}": str(self.cc),
            f"AR_{name}": str(self.ar),
            f"CARGO_TARGET_{name.upper()}_LINKER": str(linker),
        }

    def _wrap(self, name: str, *command: str | Path, prelude: str = "") -> Path:
        script = self._folder / name
        script.write_text(f'#!/bin/sh\n{prelude}exec {shlex.join(map(str, command))} "$@"\n')
        script.chmod(0o755)
        return script

    def _link_system_unwinder(self) -> list[str]:
        """Link to libgcc_s through an import library, instead of embedding zig's unwinder.

        Python ends daemon threads with pthread_exit, which glibc implements with libgcc_s. Mixing unwinders crashes.
        """
        source, library = self._folder / "unwinder.c", self._folder / "unwinder.so"
        source.write_text("".join(f"void _Unwind_{name}(void) {{}}\n" for name in UNWINDER_FUNCTIONS.split()))
        options = ["-shared", "-nostdlib", "-Wl,-soname,libgcc_s.so.1"]
        subprocess.run([self.cc, *options, source, "-o", library], env=self.environment, check=True)
        return [str(library)]

    def _provide_libnode(self) -> None:
        """Give napi the library that it demands for MinGW. It is empty: the addon finds Node's symbols at run time."""
        (self._folder / "libnode.dll").touch()
        (self._folder / "libnode.a").write_text("!<arch>\n")
        self.environment["LIBNODE_PATH"] = str(self._folder)

    def _link_frameworks(self) -> list[str]:
        """Without Apple's SDK, only name the frameworks, and let the loader resolve their symbols."""
        if sys.platform == "darwin" or "SDKROOT" in os.environ:
            return []
        for name in ("CoreFoundation", "Security"):
            framework = self._folder / f"{name}.framework"
            framework.mkdir(exist_ok=True)
            (framework / f"{name}.tbd").write_text(
                "--- !tapi-tbd\ntbd-version: 4\ntargets: [ x86_64-macos, arm64-macos ]\n"
                f"install-name: '/System/Library/Frameworks/{name}.framework/Versions/A/{name}'\n...\n"
            )
        return [f"-F{self._folder}", "-Wl,-undefined,dynamic_lookup"]
