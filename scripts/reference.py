#!/usr/bin/env python3
"""Generate the Python API reference from docstrings and types."""

import sys
from pathlib import Path

import pdoc


def main(folder: str) -> None:
    """Write to a folder."""
    pdoc.render.configure(show_source=False, search=True)
    # The package itself exports `errors`.
    modules = [f"cursus_consumer.{name}" for name in ("testing", "prometheus", "opentelemetry")]
    pdoc.pdoc("cursus_consumer", *modules, output_directory=Path(folder))


if __name__ == "__main__":
    main(*sys.argv[1:])
