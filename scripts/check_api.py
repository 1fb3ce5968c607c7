#!/usr/bin/env python3
"""Check that the Rust, Python and TypeScript APIs still include the released ones, recorded in tests/api/released."""

import argparse
import shutil
import sys
import tempfile
from pathlib import Path

from api import ROOT, python, rust, typescript

LANGUAGES = {"rust": rust, "python": python, "typescript": typescript}


def main() -> int:
    """Print every breaking change, and return 1 if there is any."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--only", choices=LANGUAGES, help="check one language")
    parser.add_argument("--record", type=Path, metavar="CHECKOUT", help="record a built checkout's API as released")
    arguments = parser.parse_args()

    failed = False
    for name in [arguments.only] if arguments.only else LANGUAGES:
        language, released = LANGUAGES[name], ROOT / "tests/api/released" / name
        with tempfile.TemporaryDirectory() as current:
            language.snapshot((arguments.record or ROOT).resolve(), Path(current))
            if arguments.record:
                shutil.rmtree(released, ignore_errors=True)
                shutil.copytree(current, released)
                continue
            changes = list(language.breaking_changes(released, Path(current)))
        print(f"{name} API: {len(changes)} breaking changes", *changes, sep="\n  ")
        failed |= bool(changes)
    if failed:
        print("Released APIs must keep working: restore these items, or keep them as aliases.", file=sys.stderr)
    return int(failed)


if __name__ == "__main__":
    sys.exit(main())
