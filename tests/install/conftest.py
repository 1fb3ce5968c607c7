import os
import shutil
import subprocess
from pathlib import Path

import pytest

pytest.register_assert_rewrite("application")


@pytest.fixture(autouse=True)
def application_folder(tmp_path, monkeypatch):
    """Run each test outside the checkout, in a folder that has only the applications' sources."""
    here = Path(__file__).parent
    for source in [*here.glob("consume.*"), here / "CMakeLists.txt"]:
        shutil.copy(source, tmp_path)
    monkeypatch.chdir(tmp_path)
    yield
    shutil.rmtree(tmp_path)


@pytest.fixture(params=["11.21.3", "12.2.3"])
def each_npm(request, monkeypatch):
    """Put a version of npm on PATH."""
    subprocess.run(["npm", "install", "--no-audit", "--prefix=npm", f"npm@{request.param}"], check=True)
    monkeypatch.setenv("PATH", str(Path("npm/node_modules/.bin").resolve()), prepend=os.pathsep)
