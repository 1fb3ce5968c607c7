"""Bundlers such as PyInstaller follow import statements, and cannot see what the native module imports."""

import ast
import re
import sys
from pathlib import Path

ROOT = Path(__file__).parents[2]


def add_with_imports(module: str, found: set[str]) -> None:
    if module in found:
        return
    found.add(module)
    path = ROOT.joinpath("python", *module.split("."))
    source = path / "__init__.py" if path.is_dir() else path.with_suffix(".py")
    if not source.exists():
        return
    for node in ast.walk(ast.parse(source.read_text(encoding="utf-8"))):
        if isinstance(node, ast.Import):
            names = [alias.name for alias in node.names]
        elif isinstance(node, ast.ImportFrom) and node.module:
            names = [node.module, *(f"{node.module}.{alias.name}" for alias in node.names)]
        else:
            continue
        for name in names:
            add_with_imports(name, found)


def test_import_statements_lead_to_every_module_that_rust_imports() -> None:
    rust = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "bindings/python/src").rglob("*.rs"))
    needed = set(re.findall(r'(?:\bimport\((?:py, )?|MODULE: &str = )"([\w.]+)"', rust))
    assert {"cursus_consumer._handlers.threads", "cursus_consumer.errors", "logging"} <= needed
    found = set(sys.builtin_module_names)
    add_with_imports("cursus_consumer", found)
    assert needed - found == set()
