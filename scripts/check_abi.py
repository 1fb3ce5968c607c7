#!/usr/bin/env python3
"""Check the C header against the declarations recorded in c/abi.txt, and against the library's exports.

`--accept` records additions; see c/README.md.
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
RECORD = ROOT / "c/abi.txt"
IS_MACOS = sys.platform == "darwin"
LIBRARY = ROOT / f"target/c/lib/libcursus_consumer.{'dylib' if IS_MACOS else 'so'}"


def declarations(header: str) -> Iterator[str]:
    """List a header's declarations. Each enum value is listed separately, because enums may grow."""
    plain = re.sub(r"/\*.*?\*/|//[^\n]*", "", header, flags=re.DOTALL)
    # The attribute is no part of the ABI.
    plain = re.sub(r"^(#define )?CURSUS_NODISCARD.*$", "", plain, flags=re.MULTILINE)
    yield from (" ".join(line.split()) for line in plain.splitlines() if re.match(r"#define CURSUS_(?!VERSION)", line))
    plain = re.sub(r'^#.*$|^extern "C" \{$|^\}\s*$', "", plain, flags=re.MULTILINE)
    for found in re.finditer(r"[^;{]+(?:\{[^}]*\}[^;]*)?;", plain):
        text = " ".join(found[0].split())
        if enum := re.fullmatch(r"typedef enum \{ (.*?),? \} (\w+);", text):
            yield from (f"{enum[2]}: {value}" for value in enum[1].split(", "))
        else:
            yield text


def exported() -> set[str]:
    """Return the functions that the built library exports."""
    options = ["-gU"] if IS_MACOS else ["-D", "--defined-only"]
    table = subprocess.check_output(["nm", *options, LIBRARY], text=True)
    return {line.split()[-1].removeprefix("_") for line in table.splitlines()}


def main() -> int:
    """Print every difference, and return 1 if there is any."""
    now = sorted(set(declarations((ROOT / "include/cursus_consumer.h").read_text())))
    if sys.argv[1:] == ["--accept"]:
        RECORD.write_text("\n".join(now) + "\n")
        return 0
    then = RECORD.read_text().splitlines()
    functions = {found[1] for line in now if (found := re.search(r"(cursus_\w+)\(", line)) and "typedef" not in line}
    problems = [f"removed or changed: {line}" for line in then if line not in now]
    problems += [f"not yet recorded in c/abi.txt: {line}" for line in now if line not in then]
    problems += [f"declared but not exported, or the reverse: {name}" for name in sorted(functions ^ exported())]
    for problem in problems:
        print(problem, file=sys.stderr)
    if problems:
        print("see c/README.md; record additions with scripts/check_abi.py --accept", file=sys.stderr)
    return int(bool(problems))


if __name__ == "__main__":
    sys.exit(main())
