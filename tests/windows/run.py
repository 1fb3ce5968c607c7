"""Tests the Windows packages: on Linux those in target/dist, under Wine; on Windows those built from this checkout."""

import argparse
import os
import shutil
import subprocess
import sys

from machines import JOBS, ROOT, WORK, Native, Wine, pip_install, run

PYTHON_TESTS = ["test_cases.py", "test_asyncio.py", "test_command_line.py"]


def pytest(machine, *arguments):
    options = ["-c", ROOT / "python/pyproject.toml", "-p", "no:cacheprovider", "-q", "-rsfE", "--numprocesses", JOBS]
    machine.run(machine.python, "-m", "pytest", *options, *arguments)


def check_python(machine):
    machine.install_python()
    pytest(machine, *(ROOT / "python/tests" / name for name in PYTHON_TESTS))


def check_node(machine):
    """Run the shared cases in a folder that has only the installed package."""
    machine.install_node()
    shutil.copytree(ROOT / "tests/cases", WORK / "tests/cases", dirs_exist_ok=True)
    shutil.copy(ROOT / "node/examples/worker.mjs", WORK / "node")
    compiler = ROOT / "node/node_modules/@typescript/native/bin/tsc"
    run("node", compiler, "--project", ROOT / "node/tests", "--noCheck", "--outDir", WORK / "node/build")
    machine.run(machine.node, "--no-warnings", "--test-reporter=spec", WORK / "node/build/second-tier/cases.test.mjs")


def check_c(machine):
    machine.install_c()
    pip_install(WORK / "headers", "--no-deps", "nlohmann_json")
    options = [f"-DCMAKE_PREFIX_PATH={WORK / 'c'}", f"-DNLOHMANN_JSON={WORK / 'headers/nlohmann_json/include'}"]
    # Windows looks for DLLs beside the program.
    options.append(f"-DCMAKE_RUNTIME_OUTPUT_DIRECTORY=$<1:{(WORK / 'c/bin').as_posix()}>")
    for name in ("examples", "tests"):
        run("cmake", "-S", ROOT / "c" / name, "-B", WORK / f"c-{name}", *options, *machine.cmake_options)
        run("cmake", "--build", WORK / f"c-{name}", "--parallel", "2")
    run("ctest", "--test-dir", WORK / "c-tests", "-C", "Debug", "--output-on-failure", "--parallel", JOBS)


def check_console(machine):
    """Press Ctrl-C in the programs that the other suites have installed."""
    os.environ["CURSUS_NODE"] = machine.path(machine.node)
    pytest(machine, ROOT / "tests/windows/test_console.py")


SUITES = {"python": check_python, "node": check_node, "c": check_c, "console": check_console}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suites", nargs="*", default=list(SUITES), help=f"some of {', '.join(SUITES)}")
    suites = parser.parse_args().suites
    if unknown := set(suites) - set(SUITES):
        parser.error(f"unknown suite {', '.join(unknown)}: choose from {', '.join(SUITES)}")

    WORK.mkdir(parents=True, exist_ok=True)
    failed = []
    with Native() if sys.platform == "win32" else Wine() as machine:
        for name in suites:
            print(f"==== {name} ====", flush=True)
            try:
                SUITES[name](machine)
            except subprocess.CalledProcessError as error:
                print(error, flush=True)
                failed.append(name)
    if failed:
        raise SystemExit(f"failed on Windows: {', '.join(failed)}")


if __name__ == "__main__":
    main()
