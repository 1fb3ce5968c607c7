#!/usr/bin/env python3
"""Run the previous release's manual and examples against the development build.

Each part checks out that release in `target/upgrade`, and runs the tests that it had for its manual. The failures must
be exactly those that `tests/upgrade/failures.txt` lists under the changelog's upgrade steps. See tests/README.md.
"""

import re
import runpy
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
FAILURES = ROOT / "tests/upgrade/failures.txt"
PATCH = ROOT / "tests/upgrade/tests.patch"

PYTHON_TESTS = "documentation readme_programs tutorial *example* *sinks *recipes bad_records exactly_once group_moves"
NODE_TESTS = "documentation examples piscina"
# These test the ways to install and link, with programs that the other tests run too.
C_PACKAGING_TESTS = "macos|fetch_content|static|shared|valgrind"
# The workspace's dependencies that the Rust examples use, beyond those of the crate with the recipes.
RUST_LIBRARIES = "futures-util|opentelemetry|prometheus"

# Finds the name of the test in a runner's line about a failure.
TEST_NAME = {
    "Python": r"(?:FAILED|ERROR) \S*?(test_\w+\.py.*)",
    "Node": r"✖ (.*) \([\d.]+ms\)",
    "C": r"#\d+: (\S+)",
    "Rust": r"test (?:src/lib\.rs - )?(\S+).* FAILED",
}


def run_suite(tree: Path, name: str, language: str, command: str) -> Iterator[str]:
    """Run a shell command in the old tree, and yield its failed tests, or the suite's name if it fails otherwise."""
    runner = [sys.executable, str(ROOT / "scripts/run_suite.py"), name, language, "sh", "-ec", command]
    done = subprocess.run(runner, cwd=tree, stdout=subprocess.PIPE, text=True, check=False)
    failures = re.findall(rf"^{language} failure: (.*)", done.stdout, re.MULTILINE)
    log = tree.relative_to(ROOT) / f"target/test-logs/{name}.log"
    print(f"{'failed' if done.returncode else 'passed'}: {name}, with its output in {log}", flush=True)
    if done.returncode and not failures:
        sys.exit(f"run_suite.py ended with status {done.returncode}, and reported no result")
    for failure in failures:
        test = re.search(TEST_NAME[language], failure)
        yield test[1] if test else f"{name}: {failure}"


def check_names(tree: Path) -> Iterator[str]:
    """Look for the names of the old API overview in the current source."""
    problems = runpy.run_path(str(ROOT / "docs/site/api_names.py"))["problems"]
    yield from problems((tree / "docs/api-overview.md").read_text("utf-8"))


def check_python(tree: Path) -> Iterator[str]:
    """Run the old pytest modules, which also run the whole programs in Node, C and C++."""
    files = " ".join(f"python/tests/test_{name}.py" for name in PYTHON_TESTS.split())
    pytest = f"'{sys.executable}' -m pytest -c python/pyproject.toml --verbose --numprocesses 6"
    yield from run_suite(tree, "python", "Python", f"{pytest} {files}")


def check_node(tree: Path) -> Iterator[str]:
    """Type-check and run the old Node examples."""
    files = " ".join(f"build/second-tier/{name}.test.mjs" for name in NODE_TESTS.split())
    yield from run_suite(tree, "node", "Node", f"cd node; CURSUS_TEST_FILES='{files}' npm test")


def check_c(tree: Path) -> Iterator[str]:
    """Build and run the old C and C++ examples. No test runs unless all of them compile."""
    [json] = Path(sys.prefix).glob("lib/python3*/site-packages/nlohmann_json/include")
    command = f"""
        cmake -S c/tests -B build -DCMAKE_PREFIX_PATH='{ROOT}/target/c' -DNLOHMANN_JSON='{json}' \
            -DPKG_CONFIG='{sys.prefix}/bin/pkgconf'
        cmake --build build --parallel 2 --target second_tier
        ctest --test-dir build --output-on-failure --no-tests=error --parallel 6 -L second_tier -E '{C_PACKAGING_TESTS}'
    """
    yield from run_suite(tree, "c", "C", command)


def doc_comments(source: Path) -> str:
    """Return the documentation of a Rust file, with the code that it includes."""
    text = ""
    for line in source.read_text("utf-8").splitlines():
        if comment := re.match(r" *//[/!] ?(.*)", line):
            text += comment[1] + "\n"
        elif included := re.match(r' *#\[doc = include_str!\("(.*\.rs)"\)\]', line):
            text += (source.parent / included[1]).read_text("utf-8")
    return text


def write_rust_application(tree: Path) -> Path:
    """Copy the old crate with the recipes, point it at the current source, and add the tests and the doctests."""
    crate = tree / "application"
    shutil.copytree(tree / "tests/install/rust", crate)
    shutil.copytree(tree / "examples/tests", crate / "tests", dirs_exist_ok=True)
    (crate / "src/bin").mkdir()

    libraries = re.findall(rf"^(?:{RUST_LIBRARIES}) = .*\n", (tree / "Cargo.toml").read_text(), re.MULTILINE)
    manifest = (crate / "Cargo.toml").read_text().replace("../../..", ROOT.as_posix())
    # The exactly-once example uses the embedded cluster's writer.
    [embedded] = re.findall(r"^cursus-embedded = .*\n", manifest, re.MULTILINE)
    manifest = manifest.replace("[dependencies]\n", "".join(["[dependencies]\n", embedded, *libraries]))
    (crate / "Cargo.toml").write_text(manifest)

    # Each block gets a module, whose name is that of its doctest. Rustdoc skips the blocks in other languages.
    pages = [*tree.glob("docs/*.md"), *tree.glob("core/consumer/src/**/*.rs"), *tree.glob("core/embedded/src/**/*.rs")]
    with (crate / "src/lib.rs").open("a", encoding="utf-8") as library:
        for page in sorted(pages):
            text = doc_comments(page) if page.suffix == ".rs" else page.read_text("utf-8")
            blocks = [block[0] for block in re.finditer(r"^```.*?^```\n", text, re.MULTILINE | re.DOTALL)]
            module = re.sub(r"\W", "_", page.relative_to(tree).as_posix())
            for number, block in enumerate(blocks):
                library.write(f'#[doc = r####"{block}"####]\nmod {module}_{number} {{}}\n')
    return crate


def check_rust(tree: Path) -> Iterator[str]:
    """Build and test each target alone, so that one that does not compile hides no other."""
    crate = write_rust_application(tree)
    # `make check-install` builds the current crate there, with the same dependencies.
    cargo = f"cargo test --manifest-path '{crate}/Cargo.toml' --target-dir '{ROOT}/target/install'"
    cargo += " --features cursus-consumer/opentelemetry,cursus-consumer/prometheus"
    yield from run_suite(tree, "rust-doc", "Rust", f"{cargo} --doc")
    for test in sorted((crate / "tests").iterdir()):
        # Cargo builds every program for each test, so the crate has only the example that this test is named after.
        example = crate / "src/bin" / test.name
        if test.is_file():
            shutil.copy(tree / "examples" / test.name, example)
        yield from run_suite(tree, f"rust-{test.stem}", "Rust", f"{cargo} --test {test.stem}")
        example.unlink(missing_ok=True)


PARTS = {"names": check_names, "python": check_python, "node": check_node, "c": check_c, "rust": check_rust}


def check_out(commit: str, part: str) -> Path:
    """Check out a release, with the current Node package and C libraries where its tests expect its own."""
    tree = ROOT / "target/upgrade" / part
    shutil.rmtree(tree, ignore_errors=True)
    subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, tree], check=True)
    subprocess.run(["git", "-C", tree, "checkout", "--quiet", "--detach", commit], check=True)
    if PATCH.exists():
        subprocess.run(["git", "-C", tree, "apply", "--include=*/tests/*", PATCH], check=True)
    not_the_package = shutil.ignore_patterns("README.md", "examples", "tests", "build", "node_modules")
    shutil.copytree(ROOT / "node", tree / "node", ignore=not_the_package, dirs_exist_ok=True)
    (tree / "target").mkdir()
    for shared in ("node/node_modules", "target/c"):
        (tree / shared).symlink_to(ROOT / shared)
    return tree


def previous_release(changelog: str) -> tuple[str, str]:
    """Return the commit of the newest heading that has one, and the upgrade steps above that heading."""
    heading = re.search(r"^## .* \(commit (\w+)\)$", changelog, re.MULTILINE)
    if heading is None:
        sys.exit("CHANGELOG.md names no release: give the last one a heading such as `## 1.2.3 (commit 0123abcd)`")
    upgrading = changelog[: heading.start()].partition("### Upgrading\n")[2]
    return heading[1], upgrading.partition("\n### ")[0]


def expected_failures(listing: str, steps: str) -> set[str]:
    """Return the listed failures. Exit if one is not below a quotation of an upgrade step."""
    step = ""
    failures: set[str] = set()
    for line in listing.splitlines():
        if line.startswith("Step: "):
            step = line.removeprefix("Step: ")
        elif line and not line.startswith("#"):
            if not step or step not in steps:
                sys.exit(f'"{line}" is listed under "{step}", which no new upgrade step says: correct {FAILURES}')
            failures.add(line)
    return failures


def differences(part: str, failed: set[str], expected: set[str]) -> list[str]:
    """Describe each failure of a part that is not listed, and each listed one that did not occur."""
    actual = {f"{part}: {test}" for test in failed}
    listed = {line for line in expected if line.startswith(f"{part}: ")}
    return [f"Failed without an upgrade step: {line}" for line in sorted(actual - listed)] + [
        f"Listed, but did not fail: {line}" for line in sorted(listed - actual)
    ]


def main(parts: list[str]) -> int:
    """Check the named parts, or all. Return 1 unless their failures are exactly the listed ones."""
    if unknown := set(parts) - set(PARTS):
        sys.exit(f"no such part: {', '.join(sorted(unknown))}. There are {', '.join(PARTS)}")
    commit, steps = previous_release((ROOT / "CHANGELOG.md").read_text("utf-8"))
    expected = expected_failures(FAILURES.read_text("utf-8"), steps)

    problems: list[str] = []
    for part in parts or PARTS:
        print(f"Checking the manual of {commit}: {part}", flush=True)
        failed = set(PARTS[part](check_out(commit, part)))
        print(f"{part}: {len(failed)} failures", flush=True)
        problems += differences(part, failed, expected)
    if problems:
        print(*problems, f"Restore the behaviour, or write an upgrade step and correct {FAILURES}.", sep="\n")
        return 1
    print("Every failure has an upgrade step.")
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
