"""MkDocs hooks that build the site from the repository's plain Markdown."""

import logging
import re
import textwrap
from pathlib import Path

import api_names
from mkdocs.config.defaults import MkDocsConfig
from mkdocs.structure.files import File, Files, InclusionLevel
from mkdocs.structure.pages import Page

ROOT = Path(__file__).resolve().parents[2]
MANUAL = ("docs/*.md", "docs/internals/*.md")
PAGES = ("*.md", "[a-z]*/README.md", "core/*/README.md", "tests/*/README.md", "docs/*.svg", "docs/*.png", *MANUAL)
EXAMPLES = ("examples/*", "examples/deploy/*", "node/examples/*", "c/examples/*")
LEXERS = {
    ".py": "python",
    ".mjs": "js",
    ".mts": "ts",
    ".c": "c",
    ".h": "c",
    ".cpp": "cpp",
    ".hpp": "cpp",
    ".rs": "rust",
    ".yml": "yaml",
    ".json": "json",
    ".service": "ini",
    "Dockerfile": "docker",
}
TABS = {"python": "Python", "js": "Node", "ts": "TypeScript", "c": "C", "cpp": "C++", "rust": "Rust"}
CODE_BLOCK = rf"^```({'|'.join(TABS)})(?: title=.*)?\n(?:(?!```).*\n)*```\n*"
INCLUDED_FILES = r"^<!-- include -->\n(?:.+\n?)+"
SHELL_BLOCK = re.compile(r"^ *```(?:sh|bash|zsh|shell|console)\n(.*?)^ *```$", re.MULTILINE | re.DOTALL)
QUOTED = re.compile(r"""'[^']*'|"(?:\\.|[^"\\])*"|\\.""", re.DOTALL)
SPECIFICATION = "docs/internals/specification.md"
API_OVERVIEW = "docs/api-overview.md"
SOURCE_LINK = re.compile(r"\[`([^`]+)`\]\(([^)]+\.(?:rs|json))\)")
REFERENCE_LINK = re.compile(r"\[`([\w:]+)`\]\(((?:\.\./)*core/consumer/src/[^)]+\.rs)\)")

# A warning of this logger fails a strict build.
logger = logging.getLogger("mkdocs.hooks")


def find(patterns: tuple[str, ...]) -> list[Path]:
    """Return the matching paths, relative to the repository root."""
    return sorted({path.relative_to(ROOT) for pattern in patterns for path in ROOT.glob(pattern)})


def on_files(files: Files, config: MkDocsConfig) -> Files:
    """Add the repository's pages, and a page for each example program."""
    for path in find(PAGES):
        files.append(File(path.as_posix(), str(ROOT), config.site_dir, config.use_directory_urls))
    for path in find(EXAMPLES):
        lexer = LEXERS.get(path.suffix or path.name)
        if lexer:
            source = (ROOT / path).read_text(encoding="utf-8")
            page = f"# {path.name}\n\n````{lexer}\n{source}````\n"
            files.append(File.generated(config, f"{path}.md", content=page, inclusion=InclusionLevel.NOT_IN_NAV))
    return files


def as_tabs(adjacent: re.Match[str]) -> str:
    """Turn adjacent code blocks into tabs, unless a language repeats."""
    blocks = list(re.finditer(CODE_BLOCK, adjacent[0], re.MULTILINE))
    if len({block[1] for block in blocks}) < len(blocks):
        return adjacent[0]
    return "".join(f'=== "{TABS[block[1]]}"\n\n{textwrap.indent(block[0], "    ")}' for block in blocks)


def as_code_blocks(links: str, folder: Path) -> str:
    """Return the files that a list or a sentence links to, relative to `folder`, as adjacent code blocks."""
    paths = [folder / target for target in re.findall(r"\]\((.+?)\)", links)]
    return "".join(f"```{LEXERS[path.suffix]}\n{path.read_text(encoding='utf-8')}```\n\n" for path in paths)


def shell_comments(markdown: str) -> list[str]:
    """Return the comments in shell blocks. An interactive zsh, as on macOS, passes them on as arguments."""
    blocks = (QUOTED.sub("_", block) for block in SHELL_BLOCK.findall(markdown))
    return [comment for block in blocks for comment in re.findall(r"(?<![^\s;&|(])#.*", block)]


def source_exists(name: str, path: Path) -> bool:
    """Return whether a link's text names its file, or a Rust test or a JSON case in that file."""
    if not path.is_file():
        return False
    if path.as_posix().endswith((f"/{name}", f"/{name}.json")):
        return True
    rust_test = rf"#\[(?:tokio::)?test\b.*\s+(?:async )?fn {re.escape(name)}\("
    json_case = rf'"name": "{re.escape(name)}"'
    return re.search(rust_test if path.suffix == ".rs" else json_case, path.read_text(encoding="utf-8")) is not None


def without_source_links(markdown: str, folder: Path) -> str:
    """Check the specification's links to modules and tests, and keep only their text, because the site lacks those."""
    for name, target in SOURCE_LINK.findall(markdown):
        if not source_exists(name, folder / target):
            logger.warning("%s: %s is not at %s: update its row", SPECIFICATION, name, target)
    return SOURCE_LINK.sub(r"`\1`", markdown)


def rustdoc_page(name: str, source: Path) -> str | None:
    """Return rustdoc's page for a type, a function or a `Type::method`, or None if the source does not define it."""
    owner, _, item = name.rpartition("::")
    text = source.read_text(encoding="utf-8") if source.is_file() else ""
    definition = re.search(rf"pub (?:async )?(fn|struct|enum) {item}\b", text)
    if definition is None:
        return None
    if owner == "SettingsBuilder":
        return f"settings/struct.{owner}.html#method.{item}"
    if owner:
        return f"struct.{owner}.html#method.{item}"
    return f"{definition[1]}.{item}.html"


def with_reference_links(markdown: str, page: str) -> str:
    """Point the links to the engine's documented items at rustdoc. In a repository browser, they open the source."""

    def as_html(link: re.Match[str]) -> str:
        name, target = link.groups()
        address = rustdoc_page(name, (ROOT / page).parent / target)
        if address is None:
            logger.warning("%s: %s is not at %s: update the link", page, name, target)
        # HTML, because rustdoc's pages are written after MkDocs has checked the Markdown links.
        root = "../" * page.count("/")
        return f'<a href="{root}api/rust/cursus_consumer/{address}"><code>{name}</code></a>'

    return REFERENCE_LINK.sub(as_html, markdown)


def on_page_markdown(markdown: str, page: Page, **_: object) -> str:
    """Check the page, include and link example files, drop rustdoc attributes, and make code tabs."""
    folder = (ROOT / page.file.src_uri).parent
    for comment in shell_comments(markdown):
        logger.warning("%s: zsh fails on the comment %r in a shell block: move it out", page.file.src_uri, comment)
    if page.file.src_uri == API_OVERVIEW:
        for problem in api_names.problems(markdown):
            logger.warning("%s: %s: update its row", API_OVERVIEW, problem)
    if page.file.src_uri == SPECIFICATION:
        markdown = without_source_links(markdown, folder)
    markdown = with_reference_links(markdown, page.file.src_uri)
    markdown = re.sub(INCLUDED_FILES, lambda links: as_code_blocks(links[0], folder), markdown, flags=re.MULTILINE)
    markdown = markdown.replace("```rust,no_run", "```rust")
    markdown = re.sub(r"\]\(([\w./]*examples/(?:deploy/[\w.]+|\w+\.\w+))\)", r"](\1.md)", markdown)
    return re.sub(rf"(?:{CODE_BLOCK}){{2,}}", as_tabs, markdown, flags=re.MULTILINE)
