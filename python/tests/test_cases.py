"""Runs the shared cases in tests/cases against this package."""

from pathlib import Path
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from case_runner import FOLDER, Failure, load, run_case, validate_case

FILES = sorted((FOLDER / "data").iterdir())
WRONG = sorted((FOLDER / "wrong").iterdir())


def modes(path: Path) -> list[str]:
    """Return the fetch modes of a case. An invalid file is reported when the case runs."""
    try:
        return list(load(path).get("modes", ["auto"]))
    except (ValueError, AttributeError):
        return ["auto"]


CASES = [(path, mode) for path in FILES for mode in modes(path)]
passed: set[tuple[Path, str]] = set()
# Each pytest-xdist worker has its own `passed`, so one worker runs all the tests that use it.
uses_passed = pytest.mark.xdist_group("cases")


@uses_passed
@pytest.mark.parametrize(("path", "mode"), CASES, ids=[f"{path.stem}-{mode}" for path, mode in CASES])
def test_case(path: Path, mode: str) -> None:
    case = load(path)
    validate_case(case)
    run_case(case, mode)
    passed.add((path, mode))


@pytest.mark.parametrize(("path", "mode"), CASES, ids=[f"{path.stem}-{mode}" for path, mode in CASES])
def test_case_on_an_event_loop(path: Path, mode: str) -> None:
    run_case(load(path), mode, BlockingAdapter)


@pytest.mark.parametrize("path", WRONG, ids=[path.stem for path in WRONG])
def test_runner_detects_a_wrong_case(path: Path) -> None:
    wrong: dict[str, Any] = load(path)
    assert wrong.keys() <= {"why", "fails_at", "says", "case"}
    if "fails_at" in wrong:
        validate_case(wrong["case"])
        with pytest.raises(Failure) as failure:
            run_case(wrong["case"], "auto")
        message = str(failure.value)
        assert failure.value.step == wrong["fails_at"], message
        assert wrong["case"]["name"] in message
    else:
        with pytest.raises(ValueError) as refusal:
            validate_case(wrong["case"])
        message = str(refusal.value)
    for word in wrong["says"]:
        assert word in message


@uses_passed
def test_every_file_is_a_case_that_ran(request: pytest.FixtureRequest) -> None:
    assert len(FILES) >= 25
    for path in FILES:
        assert path.suffix == ".json", f"{path} is not a JSON file"
    assert {path for path, _ in CASES} == set(FILES), "each file has a mode to run in"
    chosen = [item for item in request.session.items if item.name.startswith("test_case[")]
    if len(chosen) == len(CASES):
        assert passed == set(CASES)
