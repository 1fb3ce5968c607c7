"""The TypeScript API: the package's declaration files, compared by the TypeScript compiler."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

from . import ROOT

SCRIPT = ROOT / "node/scripts/api.mjs"


def snapshot(checkout: Path, folder: Path) -> None:
    """Copy the built declarations, without comments and private members."""
    subprocess.run(["node", SCRIPT, "snapshot", checkout / "node", folder], check=True)


def breaking_changes(released: Path, current: Path) -> Iterator[str]:
    """List removed exports, members and parameters, and incompatible types."""
    yield from subprocess.check_output(["node", SCRIPT, "compare", released, current], text=True).splitlines()
