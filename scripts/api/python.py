"""The Python API: the package's declarations without their implementation, compared by griffe."""

import ast
from collections.abc import Iterator
from pathlib import Path

import griffe

PACKAGE = "cursus_consumer"


class Declarations(ast.NodeTransformer):
    """Removes docstrings and function bodies, but keeps the attributes that constructors assign."""

    def visit_Expr(self, node: ast.Expr) -> ast.AST:
        """Replace a docstring or a call."""
        return ast.Expr(ast.Constant(...))

    def visit_FunctionDef(self, node: ast.FunctionDef | ast.AsyncFunctionDef) -> ast.AST:
        """Reduce a function to its signature. Griffe ignores overloads, so the last one stands for all."""
        stored = [it for it in ast.walk(node) if isinstance(it, ast.Attribute) and isinstance(it.ctx, ast.Store)]
        public = [f"{ast.unparse(it)} = ..." for it in stored if node.name == "__init__" and it.attr[0] != "_"]
        node.body = ast.parse("\n".join(public) or "...").body
        node.decorator_list = [it for it in node.decorator_list if ast.unparse(it) != "overload"]
        return node

    visit_AsyncFunctionDef = visit_FunctionDef

    def visit_If(self, node: ast.If) -> ast.AST | list[ast.stmt]:
        """Treat imports under TYPE_CHECKING as real: the package provides them lazily."""
        self.generic_visit(node)
        return node.body if ast.unparse(node.test).endswith("TYPE_CHECKING") else node


def snapshot(checkout: Path, folder: Path) -> None:
    """Write a stub for each module. The command line's interface is its flags, so it is left out."""
    for source in (checkout / "python" / PACKAGE).rglob("*"):
        if source.suffix in (".py", ".pyi") and source.stem != "__main__":
            stub = folder / source.relative_to(checkout / "python").with_suffix(".pyi")
            stub.parent.mkdir(parents=True, exist_ok=True)
            text = ast.unparse(Declarations().visit(ast.parse(source.read_bytes())))
            stub.write_text(text.replace("\n\n", "\n") + "\n")


def breaking_changes(released: Path, current: Path) -> Iterator[str]:
    """List removed objects and incompatible signatures."""
    old, new = (
        griffe.load(PACKAGE, search_paths=[folder], allow_inspection=False, resolve_aliases=True)
        for folder in (released, current)
    )
    for change in griffe.find_breaking_changes(old, new):
        yield change.explain(griffe.ExplanationStyle.MARKDOWN)
