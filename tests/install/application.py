"""Installs packages into the current folder, as an application would, and runs consumers."""

import subprocess
import sys
from pathlib import Path

from cursus_consumer.testing import EmbeddedCluster

ROOT = Path(__file__).resolve().parents[2]


def run(*command):
    subprocess.run(command, check=True)


def output(*command):
    return subprocess.check_output(command, text=True, timeout=120).strip()


def assert_consumes(*command):
    """Check that a program reads and commits all records, on both wire versions."""
    for wire_version in (1, 2):
        with EmbeddedCluster(wire_version=wire_version) as cluster:
            cluster.create_topic("orders", 1)
            cluster.fill("orders", 10, 1000)
            assert output(*command, cluster.brokers[0]).split() == [str(offset) for offset in range(10)]
            assert cluster.committed("billing", "orders") == {0: 10}


def assert_is_the_command(*command):
    with EmbeddedCluster() as cluster:
        cluster.create_topic("orders", 1)
        cluster.produce("orders", ["apples"])
        assert output(*command, "orders", "--group=billing", "--commit", "--brokers", cluster.brokers[0]) == "apples"
        assert cluster.committed("billing", "orders") == {0: 1}


def check_pip(requirement, python=sys.executable):
    run(python, "-m", "venv", "venv")
    run("venv/bin/pip", "install", "--no-cache-dir", requirement)
    assert_consumes("venv/bin/python", "consume.py")
    assert_is_the_command("venv/bin/cursus-consumer")


def npm_install(*packages):
    Path("package.json").write_text('{"private": true}')
    run("npm", "install", "--no-audit", "--no-fund", *packages)


def check_cmake(*options):
    run("cmake", "-S", ".", "-B", "build", *options)
    run("cmake", "--build", "build")
    assert_consumes("build/shared")
    assert_consumes("build/static")
