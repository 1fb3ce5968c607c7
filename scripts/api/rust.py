"""The Rust API, as listed by public-api. Every line of the released list must still be present."""

import json
import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from . import ROOT

CRATES = ("cursus_assignment", "cursus_consumer", "cursus_embedded", "cursus_net", "cursus_wire")
MODULE_PATH = re.compile(r"\b(?:[a-z_][a-z0-9_]*::)+(?=[A-Z])")
ITEM_PATH = re.compile(r"cursus_\w+(?:::\w+)*")
# Negative impls, unstable traits and the command line's hidden module are not promises.
IGNORED = re.compile(r"^impl.*(!\w+|Freeze|UnsafeUnpin|StructuralPartialEq|TrivialClone) for |cursus_consumer::admin")


def cargo_output(checkout: Path) -> Path:
    """Return the folder that cargo is configured to build in."""
    metadata = subprocess.check_output(["cargo", "metadata", "--no-deps", "--format-version=1"], cwd=checkout)
    return Path(json.loads(metadata)["target_directory"])


def snapshot(checkout: Path, folder: Path) -> None:
    """Write one list of declarations per crate."""
    subprocess.run(["cargo", "build", "--locked", "--workspace", "--bin", "cursus-list-api"], cwd=ROOT, check=True)
    rustdoc = {
        "RUSTDOC": str(Path(__file__).with_name("rustdoc-json")),
        # Deprecated names are hidden.
        "RUSTDOCFLAGS": "-Zunstable-options --output-format json --document-hidden-items",
    }
    packages = [f"--package={crate.replace('_', '-')}" for crate in CRATES]
    command = ["cargo", "doc", "--locked", "--no-deps", "--lib", "--features=monitoring,signals", *packages]
    subprocess.run(command, cwd=checkout, env=os.environ | rustdoc, check=True)
    documents = cargo_output(checkout) / "doc"
    for crate in CRATES:
        lines = {line for line in declarations(documents / f"{crate}.json") if not IGNORED.match(line)}
        (folder / f"{crate}.txt").write_text("".join(f"{line}\n" for line in sorted(lines)))


def declarations(rustdoc_json: Path) -> Iterator[str]:
    """List a crate's items. Types in signatures lose their module path, which may be private."""
    index = json.loads(rustdoc_json.read_bytes())["index"]
    listing = subprocess.check_output([cargo_output(ROOT) / "debug/cursus-list-api", rustdoc_json], text=True)
    names = defaultdict(set)
    for line in listing.splitlines():
        item_id, parent_id, text = line.split("\t")
        item, parent = index[item_id]["inner"], index[parent_id]["inner"]
        if "impl" in item or "impl" in parent:
            # A trait determines its methods, and an inherent impl block declares nothing itself.
            is_trait_method = "function" in item and parent["impl"]["trait"]
            if not is_trait_method and not ("impl" in item and item["impl"]["trait"] is None):
                yield MODULE_PATH.sub("", text)
        elif path := ITEM_PATH.search(text):
            text = re.sub(r"\(_(, _)*\)$", "", text)  # Private tuple fields.
            yield text[: path.end()] + MODULE_PATH.sub("", text[path.end() :])
            if "#[non_exhaustive]" not in text and (members := exhaustive_members(item, index)) is not None:
                yield f"exhaustive {path[0]} {{{', '.join(sorted(index[str(it)]['name'] for it in members))}}}"
            if item.keys() & {"struct", "enum", "trait"}:
                names[item_id].add(path[0].rpartition("::")[2])
    yield from (f"aliases {' '.join(sorted(aliases))}" for aliases in names.values() if len(aliases) > 1)


def exhaustive_members(item: dict[str, Any], index: dict[str, Any]) -> list[int] | None:
    """Return the members that a literal, match or impl must list in full. Adding one is a breaking change."""
    match item:
        case (
            {"enum": {"variants": members}}
            | {"struct": {"kind": {"plain": {"fields": members, "has_stripped_fields": False}}}}
            | {"variant": {"kind": {"struct": {"fields": members}}}}
        ):
            return list(members)
        case {"struct": {"kind": "unit"}} | {"variant": {"kind": "plain"}}:
            return []
        case {"trait": {"items": members}}:
            return [member for member in members if not has_default(index[str(member)]["inner"])]
    return None


def has_default(trait_item: dict[str, Any]) -> bool:
    """Return whether implementations may omit a trait item."""
    [(kind, details)] = trait_item.items()
    return bool(details[{"function": "has_body", "assoc_const": "value", "assoc_type": "type"}[kind]])


def breaking_changes(released: Path, current: Path) -> Iterator[str]:
    """List the released declarations that are missing. A type that `pub use` exports twice matches by either name."""
    old, new = (
        [line for crate in CRATES for line in (folder / f"{crate}.txt").read_text().splitlines()]
        for folder in (released, current)
    )
    groups = [line.split()[1:] for line in new if line.startswith("aliases ")]
    canonical = {name: group[0] for group in groups for name in group}

    def normalize(line: str) -> str:
        return re.sub(r"(?<!::)\b\w+", lambda word: canonical.get(word[0], word[0]), line)

    present = {normalize(form) for line in new for form in (line, line.replace("const fn", "fn"))}
    for line in old:
        if normalize(line) not in present and not line.startswith("aliases "):
            yield f"removed or changed: {line}"
