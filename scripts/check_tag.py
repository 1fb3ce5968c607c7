#!/usr/bin/env python3
"""Check that a tag can be published everywhere, before anything is published anywhere."""

import json
import os
import sys
import tomllib
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent


def repositories() -> Iterator[tuple[str, str]]:
    """Yield each field that names the repository, with its value or an empty string."""
    cargo = tomllib.loads((ROOT / "Cargo.toml").read_text())
    yield "workspace.package.repository in Cargo.toml", cargo["workspace"]["package"].get("repository", "")
    for file in ("pyproject.toml", "python/pyproject.toml"):
        urls = tomllib.loads((ROOT / file).read_text())["project"].get("urls", {})
        yield f"project.urls.Repository in {file}", urls.get("Repository", "")
    for file in ("package.json", "node/package.json"):
        repository = json.loads((ROOT / file).read_text()).get("repository", {})
        yield f"repository.url in {file}", repository if isinstance(repository, str) else repository.get("url", "")


def problems(tag: str) -> Iterator[str]:
    """Yield each reason to refuse the tag."""
    version = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
    if tag != f"v{version}":
        yield f"The tag is '{tag}', but the version is {version}: tag v{version}, or change the version"
    # A heading may give the version's commit after the version.
    headings = [line.split()[:2] for line in (ROOT / "CHANGELOG.md").read_text().splitlines()]
    if ["##", version] not in headings:
        yield f"CHANGELOG.md has no section for {version}: add one"

    # npm rejects a package that names another repository than the workflow's. Elsewhere, the manifests must agree.
    expected = ""
    if "GITHUB_REPOSITORY" in os.environ:
        expected = f"{os.environ['GITHUB_SERVER_URL']}/{os.environ['GITHUB_REPOSITORY']}"
    for field, value in repositories():
        url = value.removeprefix("git+").removesuffix(".git")
        expected = expected or url
        if not url:
            yield f"{field} is missing: set it to {expected or 'the public URL of this repository'}"
        elif url != expected:
            yield f"{field} is '{value}', which is not this repository's URL: set it to {expected}"


if __name__ == "__main__":
    sys.exit("\n".join(problems(sys.argv[1])) or None)
