"""Interprets the output of pytest, Node's test runner, CTest and cargo."""

import re
from collections import Counter
from dataclasses import dataclass

COLOUR = re.compile(r"\x1b\[[0-9;]*m|\x1b\(B")


@dataclass(frozen=True)
class Format:
    """Regular expressions for the lines that report one test each, and for other lines that explain no failure."""

    passed: str
    failed: str
    skipped: str
    routine: str

    def outcome(self, line: str) -> str | None:
        """Return the outcome that a line reports, if any."""
        patterns = {"skipped": self.skipped, "passed": self.passed, "failed": self.failed}
        return next((outcome for outcome, pattern in patterns.items() if re.match(pattern, line)), None)

    def is_routine(self, line: str) -> bool:
        """Return whether the report of a failed suite can omit this line."""
        return self.outcome(line) in ("passed", "skipped") or bool(re.match(self.routine, line))


PYTEST_RESULT = r"(\[gw\d+\] \[ *\d+%\]|\S+::.*) "
CTEST_RESULT = r" *\d+/\d+ +Test +#\d+: .*"
FORMATS = {
    "Python": Format(
        passed=PYTEST_RESULT + "PASSED",
        failed=PYTEST_RESULT + "(FAILED|ERROR)",
        skipped=PYTEST_RESULT + "(SKIPPED|XFAIL)",
        routine=r"\S+\.py::|$",
    ),
    "Node": Format(passed=" *✔ ", failed=" *✖ (?!failing tests:)", skipped=r".*ms\) # ", routine=" *▶ |$"),
    "C": Format(
        passed=CTEST_RESULT + " Passed ",
        failed=CTEST_RESULT,
        skipped=CTEST_RESULT + r"\*\*\*Skipped",
        routine=r" +Start +\d+: |$",
    ),
    "Rust": Format(
        passed=r"test .* \.\.\. ok",
        failed=r"test .* \.\.\. FAILED",
        skipped=r"test .* \.\.\. ignored",
        routine=r"running \d+ test|test result: ok|$",
    ),
}

NODE_TOTAL = re.compile(r"\N{INFORMATION SOURCE} (pass|fail|cancelled|skipped) (\d+)$")
NODE_OUTCOMES = {"pass": "passed", "fail": "failed", "cancelled": "failed", "skipped": "skipped"}
RUST_TOTAL = re.compile(r"test result: \w+\. (?P<passed>\d+) passed; (?P<failed>\d+) failed; (?P<skipped>\d+) ignored")


def count(language: str, lines: list[str]) -> Counter[str]:
    """Count the tests by outcome.

    Node's lines include groups of tests, and a Rust test's output can split a line, so use those runners' own totals.
    """
    totals: Counter[str] = Counter()
    for line in lines:
        if language == "Node" and (found := NODE_TOTAL.match(line)):
            totals[NODE_OUTCOMES[found[1]]] += int(found[2])
        elif language == "Rust" and (found := RUST_TOTAL.match(line)):
            totals.update({outcome: int(number) for outcome, number in found.groupdict().items()})
    return totals or Counter(filter(None, map(FORMATS[language].outcome, lines)))


def last_rust_program(lines: list[str]) -> tuple[str | None, set[str]]:
    """Return the test program that cargo started last, and the tests that it has finished."""
    finished: set[str] = set()
    for line in reversed(lines):
        if found := re.match(r" +(?:Running .*? \((.*)\)$|Doc-tests )", line):
            return found[1], finished
        if found := re.match(r"test (.*?)(?: - should panic)? +\.\.\. \w", line):
            finished.add(found[1])
    return None, finished
