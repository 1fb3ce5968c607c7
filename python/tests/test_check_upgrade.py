"""How `make check-upgrade` finds the previous release, and ties each failure to an upgrade step."""

import runpy
from pathlib import Path
from types import SimpleNamespace

import pytest

pytestmark = pytest.mark.second_tier

script = SimpleNamespace(**runpy.run_path(str(Path(__file__).parents[2] / "scripts/check_upgrade.py")))

CHANGELOG = """\
## 1.3.0

### Upgrading

| It calls `begin` | It does not compile | Call `start` |

### Added

- A faster `poll`.

## 1.2.0 (commit 0123abcd)

### Upgrading

- Replace `leave`.

## 1.1.0 (commit 4567abcd)
"""


def test_the_newest_heading_with_a_commit_is_the_previous_release():
    commit, steps = script.previous_release(CHANGELOG)
    assert (commit, steps.strip()) == ("0123abcd", "| It calls `begin` | It does not compile | Call `start` |")


def test_a_failure_below_its_step_is_expected():
    _, steps = script.previous_release(CHANGELOG)
    listing = "# A comment\n\nStep: It calls `begin`\nrust: first\nc: second\n"
    assert script.expected_failures(listing, steps) == {"rust: first", "c: second"}


@pytest.mark.parametrize("heading", ["Step: Replace `leave`", "Step: A faster `poll`", "Step: ", ""])
def test_a_listed_failure_needs_an_upgrade_step_of_the_new_release(heading):
    _, steps = script.previous_release(CHANGELOG)
    with pytest.raises(SystemExit, match=r'"rust: first" is listed under .* which no new upgrade step says'):
        script.expected_failures(f"{heading}\nrust: first\n", steps)


def test_the_failures_of_a_part_must_be_exactly_the_listed_ones():
    assert script.differences("c", {"known", "new"}, {"c: known", "c: repaired", "rust: other"}) == [
        "Failed without an upgrade step: c: new",
        "Listed, but did not fail: c: repaired",
    ]
