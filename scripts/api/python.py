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
    """Write a stub for each module of the API. The command line's interface is its flags, so it is left out."""
    for source in (checkout / "python" / PACKAGE).rglob("*"):
        if source.suffix in (".py", ".pyi") and source.stem != "__main__":
            stub = folder / source.relative_to(checkout / "python").with_suffix(".pyi")
            stub.parent.mkdir(parents=True, exist_ok=True)
            text = ast.unparse(Declarations().visit(ast.parse(source.read_bytes())))
            stub.write_text(text.replace("\n\n", "\n") + "\n")
    remove_private_modules(folder)


def load(folder: Path) -> griffe.Object | griffe.Alias:
    """Read the stubs in a folder."""
    return griffe.load(PACKAGE, search_paths=[folder], allow_inspection=False, resolve_aliases=True)


def remove_private_modules(folder: Path) -> None:
    """Delete the stubs that no public name leads to, through imports or base classes."""
    needed = set()
    seen = set()
    pending = [load(folder)]
    while pending:
        item = pending.pop()
        if item.path in seen:
            continue
        seen.add(item.path)

        # A private package must remain for the modules in it.
        parts = item.path.split(".")
        for length in range(1, len(parts) + 1):
            needed.add(".".join(parts[:length]))

        if isinstance(item, griffe.Alias):
            if item.target_path.startswith(f"{PACKAGE}."):
                pending.append(item.modules_collection[item.target_path])
            continue
        pending.extend(member for member in item.members.values() if member.is_public)
        if isinstance(item, griffe.Class):
            pending.extend(item.resolved_bases)

    for stub in list(folder.rglob("*.pyi")):
        module = ".".join(stub.relative_to(folder).with_suffix("").parts)
        if module.removesuffix(".__init__") not in needed:
            stub.unlink()


def breaking_changes(released: Path, current: Path) -> Iterator[str]:
    """List removed objects and incompatible signatures."""
    for change in griffe.find_breaking_changes(load(released), load(current)):
        yield change.explain(griffe.ExplanationStyle.MARKDOWN)
