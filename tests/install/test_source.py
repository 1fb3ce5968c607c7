"""Installs from source: the checkout's last commit, and the sdist."""

import os
import shutil
from pathlib import Path

import pytest
from application import ROOT, assert_consumes, assert_is_the_command, check_cmake, check_pip, npm_install, output, run

URL = ROOT.as_uri()
COMMIT = output("git", "-C", ROOT, "rev-parse", "HEAD")


@pytest.fixture(autouse=True)
def shared_build(monkeypatch):
    """Compile the third-party crates once for all installs."""
    monkeypatch.setenv("CARGO_TARGET_DIR", str(ROOT / "target/install"))
    monkeypatch.setenv("CARGO_BUILD_TARGET", output("rustc", "--print", "host-tuple"))


def test_pip_from_git():
    check_pip(f"git+{URL}@{COMMIT}")


def test_pip_from_a_clone():
    run("git", "clone", URL, "clone")
    check_pip("./clone")
    shutil.rmtree("venv")
    check_pip("./clone/python")


def test_pip_from_the_sdist():
    [sdist] = ROOT.glob("target/dist/cursus_consumer-*.tar.gz")
    check_pip(sdist)


@pytest.mark.usefixtures("each_npm")
def test_npm_from_git():
    Path(".npmrc").write_text("allow-git=root\n")
    npm_install(f"git+{URL}#{COMMIT}")
    assert_consumes("node", "consume.mjs")
    assert_is_the_command("npx", "--no-install", "cursus-consumer")
    assert output("node", "-p", "require('cursus-consumer/testing').EmbeddedCluster.name") == "EmbeddedCluster"
    run("npm", "ci", "--no-audit", "--cache=empty")
    assert_consumes("node", "consume.mjs")


def test_pnpm_from_git():
    run("npm", "install", "--no-audit", "--prefix=tools", "pnpm@10.34.10")
    Path("package.json").write_text('{"private": true}')
    Path("pnpm-workspace.yaml").write_text(f"onlyBuiltDependencies: ['cursus-consumer@git+{URL}#{COMMIT}']\n")
    run("tools/node_modules/.bin/pnpm", "add", "--store-dir=store", f"git+{URL}#{COMMIT}")
    assert_consumes("node", "consume.mjs")


def test_cmake_fetch_content():
    check_cmake(f"-DURL={URL}", f"-DTAG={COMMIT}", f"-DCURSUS_CARGO_TARGET_DIR={os.environ['CARGO_TARGET_DIR']}")


def test_cargo_from_git():
    run("cargo", "init", "--name", "application", "--vcs", "none")
    shutil.copy("consume.rs", "src/main.rs")
    run("cargo", "add", "--git", URL, "--rev", COMMIT, "cursus-consumer")
    run("cargo", "add", "tokio", "--features", "macros,rt-multi-thread")
    run("cargo", "build")
    assert_consumes("cargo", "run", "--quiet")


def test_cargo_installs_the_command():
    run("cargo", "install", "--locked", "--root=.", "--git", URL, "--rev", COMMIT, "cursus-command")
    assert_is_the_command("bin/cursus-consumer")
