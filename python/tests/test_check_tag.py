"""``make check-tag`` refuses a release that one of the registries would reject."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.second_tier

URL = "https://example.com/owner/name"


@pytest.fixture
def checkout(tmp_path):
    for folder in ("scripts", "python", "node"):
        (tmp_path / folder).mkdir()
    shutil.copy(Path(__file__).parents[2] / "scripts/check_tag.py", tmp_path / "scripts")
    (tmp_path / "CHANGELOG.md").write_text("## 1.2.3\n")
    (tmp_path / "Cargo.toml").write_text(f'[workspace.package]\nversion = "1.2.3"\nrepository = "{URL}"')
    for file in ("pyproject.toml", "python/pyproject.toml"):
        (tmp_path / file).write_text(f'[project.urls]\nRepository = "{URL}"')
    for file in ("package.json", "node/package.json"):
        (tmp_path / file).write_text(json.dumps({"repository": {"url": f"git+{URL}.git"}}))
    return tmp_path


def problems(checkout, tag="v1.2.3", repository="owner/name"):
    environment = os.environ | {"GITHUB_SERVER_URL": "https://example.com", "GITHUB_REPOSITORY": repository}
    command = [sys.executable, checkout / "scripts/check_tag.py", tag]
    done = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert bool(done.returncode) == bool(done.stderr)
    return done.stderr


def test_the_tag_and_the_changelog_must_have_the_version(checkout):
    assert problems(checkout) == ""
    assert "tag v1.2.3" in problems(checkout, tag="v1.2.4")
    (checkout / "CHANGELOG.md").write_text("## 1.2.3 (commit 0123abcd)\n")
    assert problems(checkout) == ""
    (checkout / "CHANGELOG.md").write_text("## Unreleased\n")
    assert "no section for 1.2.3" in problems(checkout)


def test_every_manifest_must_name_the_workflows_repository(checkout):
    assert problems(checkout, repository="fork/name").count("set it to https://example.com/fork/name") == 5
    (checkout / "node/package.json").write_text("{}")
    assert problems(checkout) == f"repository.url in node/package.json is missing: set it to {URL}\n"
