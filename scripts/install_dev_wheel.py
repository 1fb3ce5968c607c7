#!/usr/bin/env python3
"""Install the Python package into this interpreter's environment, with an extension that cargo has already built."""

import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from zipfile import ZIP_STORED

from wheel.wheelfile import WheelFile

ROOT = Path(__file__).resolve().parent.parent


def main(extension: str) -> None:
    """Assemble a wheel from maturin's metadata, the Python sources and the extension, and install it."""
    with tempfile.TemporaryDirectory() as folder:
        contents = Path(folder, "contents")
        ignore = shutil.ignore_patterns("__pycache__", "*.so")
        shutil.copytree(ROOT / "python/cursus_consumer", contents / "cursus_consumer", ignore=ignore)
        shutil.copy(extension, contents / "cursus_consumer/_native.so")
        maturin = [Path(sys.executable).with_name("maturin"), "pep517", "write-dist-info"]
        command = [*map(str, maturin), "--interpreter", sys.executable, "--metadata-directory", str(contents)]
        subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.DEVNULL)

        [metadata] = contents.glob("*.dist-info")
        wheel = Path(folder, f"{metadata.stem}-py3-none-any.whl")
        with WheelFile(wheel, "w", ZIP_STORED) as archive:
            archive.write_files(str(contents))
        options = ["--quiet", "--disable-pip-version-check", "--force-reinstall", "--no-deps"]
        subprocess.run([sys.executable, "-m", "pip", "install", *options, wheel], check=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
