"""Runs the manual's install commands with whatever they install today, and then the examples that need them.

The weekly workflow names this file, after `make dev`. `make check-install` does not collect it, because another
project's release can break it.
"""

import os
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import cursus_consumer
import pytest
from application import ROOT, npm_install, output, run
from cursus_consumer.testing import EmbeddedCluster

TIMEOUT = 60


def commands(file, pattern):
    """Return the commands in a file that match a pattern."""
    found = re.findall(pattern, (ROOT / file).read_text(), re.MULTILINE)
    assert found, f"{file} has no command that matches {pattern}"
    return found


def shell(command):
    run("sh", "-c", command)


@pytest.fixture
def cluster(monkeypatch):
    """A cluster with one order, and an environment that directs the examples to it."""
    with EmbeddedCluster() as cluster:
        cluster.create_topic("orders", 1)
        cluster.create_topic("orders.failed", 1)
        cluster.produce("orders", ['{"id": 1, "amount": 5}'])
        monkeypatch.setenv("CURSUS_CONSUMER_BROKERS", cluster.brokers[0])
        monkeypatch.setenv("CURSUS_CONSUMER_TOPIC", "orders")
        monkeypatch.setenv("MONITORING_ADDRESS", "127.0.0.1:0")
        yield cluster


def assert_commits(cluster, group, command):
    """Run an example until it has committed the order."""
    for placeholder, value in {"BROKERS": cluster.brokers[0], "TOPIC": "orders", "GROUP": group}.items():
        command = command.replace(placeholder, value)

    def has_committed():
        assert example.poll() is None, f"`{command}` has ended"
        return cluster.committed(group, "orders") == {0: 1}

    with subprocess.Popen(shlex.split(command), env=os.environ | {"CURSUS_CONSUMER_GROUP_ID": group}) as example:
        try:
            cluster.wait_for(has_committed, timeout=TIMEOUT)
        finally:
            example.kill()


def set_up_node(*examples):
    run("npm", "pack", ROOT / "node")
    npm_install(*Path().glob("*.tgz"))
    for name in examples:
        shutil.copy(ROOT / "node/examples" / name, name)


def test_the_typescript_service(cluster):
    set_up_node("service.mts", "orders.mts", "orders.test.mts")
    for number, command in enumerate(commands("node/examples/service.mts", r"^//     (.+)")):
        if command.startswith("node "):
            assert_commits(cluster, f"billing-{number}", command)
        else:
            shell(command)
    [vitest] = commands("node/examples/orders.test.mts", r"`(npx .+?)`")
    shell(vitest)


def test_the_piscina_example(cluster):
    set_up_node("piscina.mjs", "piscina-worker.mjs")
    install, start = commands("node/examples/piscina.mjs", r"`((?:npm|node) .+?)`")
    shell(install)
    assert_commits(cluster, "billing", start)


def set_up_python(example, monkeypatch):
    """Give a new virtual environment the development build, and the libraries that an example asks for."""
    run(sys.executable, "-m", "venv", "venv")
    monkeypatch.setenv("PATH", str(Path("venv/bin").resolve()), prepend=os.pathsep)
    packages = output("python", "-c", "import sysconfig; print(sysconfig.get_path('platlib'))")
    shutil.copytree(Path(cursus_consumer.__file__).parent, Path(packages, "cursus_consumer"))
    Path("examples").mkdir()
    shutil.copy(ROOT / example, example)
    [install] = commands(example, r"^    (pip install .+)")
    shell(install)


def test_the_fastapi_example(cluster, monkeypatch):
    set_up_python("examples/fastapi_worker.py", monkeypatch)
    [start] = commands("examples/fastapi_worker.py", r"^    (uvicorn .+)")
    assert_commits(cluster, "billing", f"{start} --port 0")


def test_the_tracing_example(cluster, monkeypatch):
    set_up_python("examples/tracing.py", monkeypatch)
    # The default exporters would look for a collector.
    for signal in ("TRACES", "METRICS", "LOGS"):
        monkeypatch.setenv(f"OTEL_{signal}_EXPORTER", "console")
    [start] = commands("examples/tracing.py", r"^    (.*opentelemetry-instrument .+)")
    assert_commits(cluster, "billing", f"env {start}")


def test_the_rust_service(cluster, monkeypatch):
    monkeypatch.setenv("REPO", ROOT.as_uri())
    run("cargo", "init", "--name", "application", "--vcs", "none")
    shutil.copy(ROOT / "examples/service.rs", "src/main.rs")
    for page in ("README.md", "docs/recipes.md"):
        shell(commands(page, r"^\|.*`(cargo add .+?)`")[0])
    run("cargo", "build", "--target-dir", "target")
    assert_commits(cluster, "billing", "target/debug/application")
