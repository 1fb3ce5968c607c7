"""The snapshot of the Python API omits private modules, and still shows a break behind a public name."""

import importlib
import shutil
from pathlib import Path

import pytest

pytestmark = pytest.mark.second_tier

ROOT = Path(__file__).resolve().parents[2]


@pytest.fixture
def api(monkeypatch):
    pytest.importorskip("griffe", reason="`make lint-api` installs it")
    monkeypatch.syspath_prepend(ROOT / "scripts")
    return importlib.import_module("api.python")


def test_a_snapshot_has_no_module_without_a_public_name(api, tmp_path):
    api.snapshot(ROOT, tmp_path)
    assert (tmp_path / "cursus_consumer/_loading.pyi").exists()
    assert not (tmp_path / "cursus_consumer/_signals.pyi").exists()


@pytest.mark.parametrize(
    ("module", "old", "new", "name"),
    [
        ("_loading.py", "def load_settings(", "def load_settings(required, /, ", "load_settings"),
        ("_cluster.py", "def kill_broker(", "def end_broker(", "kill_broker"),
        ("_handlers/__init__.py", "def wait_cancelled(", "def wait(", "wait_cancelled"),
    ],
    ids=["an imported function", "an inherited method", "a private package"],
)
def test_a_break_in_a_private_module_is_found(api, tmp_path, module, old, new, name):
    package = tmp_path / "checkout/python/cursus_consumer"
    shutil.copytree(ROOT / "python/cursus_consumer", package, ignore=shutil.ignore_patterns("*.so", "__pycache__"))
    api.snapshot(tmp_path / "checkout", tmp_path / "released")
    source = package / module
    source.write_text(source.read_text("utf-8").replace(old, new), "utf-8")
    api.snapshot(tmp_path / "checkout", tmp_path / "current")
    changes = list(api.breaking_changes(tmp_path / "released", tmp_path / "current"))
    assert any(name in change for change in changes), changes
