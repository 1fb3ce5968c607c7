"""Checks the names in the API overview against each language's source, so that the check needs no build."""

import re
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

# The sections whose tables list the members of one type.
TYPES = ("Consumer", "Batch", "Record")


@dataclass(frozen=True)
class Language:
    """Where a language's API is declared. The patterns are regular expressions, with TYPE and NAME to fill in."""

    files: tuple[str, ...]
    body: str
    """Matches a part of a type's definition that has public members."""
    member: str


LANGUAGES = {
    "Python": Language(
        files=("python/cursus_consumer/*.py", "python/cursus_consumer/*.pyi"),
        body=r"^class (?:Base)?TYPE[\[(].*?(?=^\S)",
        member=r"^    def NAME[\[(]",
    ),
    "Node": Language(
        files=("node/src/**/*.ts",),
        body=r"^export class TYPE<.*?^}",
        member=r"^  (?:async |get |readonly )?NAME[(<:]",
    ),
    "C": Language(
        files=("include/cursus_consumer.h",),
        body=r"^typedef struct {[^}]*} cursus_TYPE_t;",
        member=r"\bNAME;",
    ),
    "C++": Language(
        files=("include/**/*.hpp",),
        body=r"^class TYPE {.*?^(?:private:|};)",
        member=r"^  (?:\[\[nodiscard]] )?\w[^(\n]*[ &*]NAME\(",
    ),
    "Rust": Language(
        files=("core/consumer/src/**/*.rs",),
        body=r"^impl TYPE {.*?^}",
        member=r"^    pub (?:async )?fn NAME[(<]",
    ),
}


@cache
def source(language: str) -> str:
    """Return the text of all the files that declare a language's API."""
    paths = [path for pattern in LANGUAGES[language].files for path in sorted(ROOT.glob(pattern))]
    return "\n".join(path.read_text(encoding="utf-8") for path in paths)


def has_member(language: str, owner: str, name: str) -> bool:
    """Return whether a type has a public method or field."""
    patterns = LANGUAGES[language]
    if language in ("C", "C++"):
        owner = owner.lower()
    bodies = re.findall(patterns.body.replace("TYPE", owner), source(language), re.MULTILINE | re.DOTALL)
    member = patterns.member.replace("NAME", re.escape(name))
    return re.search(member, "\n".join(bodies), re.MULTILINE) is not None


def has_word(language: str, word: str) -> bool:
    """Return whether an identifier occurs anywhere in a language's source."""
    return re.search(rf"\b{word}\b", source(language)) is not None


def exists(language: str, section: str, code: str) -> bool:
    """Return whether everything that a piece of code names exists, such as `commit(Commit::All)` in `Consumer`."""
    if language == "C" and code.startswith("_"):
        code = f"cursus_{section.lower()}{code}"
    if not all(has_word(language, word) for word in re.findall(r"\b[A-Za-z_]\w*", code)):
        return False

    # Free functions belong to no type, and Node's consumer inherits `on` from EventEmitter.
    if section not in TYPES or code.startswith(("cursus_", "cursus::", "on(")):
        return True
    owner, _, name = code.partition("(")[0].rpartition("::")
    return has_member(language, owner or section, name)


def language_in(cell: str) -> str:
    """Return the language that a heading such as "C: `cursus_batch`" names, or an empty string."""
    name = re.split("[:,]", cell)[0]
    return name if name in LANGUAGES else ""


def problems(markdown: str) -> Iterator[str]:
    """Describe each name in the page's tables that does not exist. A row or a column heading gives its language."""
    for text in markdown.split("\n## ")[1:]:
        section, *lines = text.splitlines()
        table = [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines if line.startswith("|")]
        for row in table[2:]:
            for heading, cell in zip(table[0][1:], row[1:], strict=True):
                language = language_in(heading) or language_in(row[0])
                for code in re.findall("`(.+?)`", cell):
                    if not exists(language, section, code):
                        yield f"{language} has no `{code}`, which the section {section!r} lists"
