"""Runs the shared cases in tests/cases against this package."""

from pathlib import Path
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from case_runner import FOLDER, Failure, load, run_case, validate_case
from case_runner.coverage import consumer_calls, features
from cursus_consumer import Consumer
from support import IS_FULL

FILES = sorted((FOLDER / "data").iterdir())
SAMPLE = [FOLDER / "data" / f"{name}.json" for name in (FOLDER / "sample.txt").read_text().split()]
WRONG = sorted((FOLDER / "wrong").iterdir())


def covering_each_call(paths: list[Path]) -> list[Path]:
    """Choose a few cases that together make every call on a consumer that `paths` do."""
    calls = {path: consumer_calls(load(path)) for path in paths}
    missing, chosen = set().union(*calls.values()), []
    while missing:
        chosen.append(max(paths, key=lambda path: len(calls[path] & missing)))
        missing -= calls[chosen[-1]]
    return chosen


SELECTED = FILES if IS_FULL else SAMPLE
# The two classes share their arguments and errors, and differ in how each call waits.
ON_AN_EVENT_LOOP = FILES if IS_FULL else covering_each_call(SAMPLE)


# The Rust runner covers every fetch mode of a case. Here, each kind of consumer uses one.
@pytest.mark.second_tier
@pytest.mark.parametrize("path", SELECTED, ids=[path.stem for path in SELECTED])
def test_case(path: Path) -> None:
    case = load(path)
    consumer_class = BlockingAdapter if case.get("needs_background_callbacks") else Consumer
    run_case(case, case.get("modes", ["auto"])[0], consumer_class)


@pytest.mark.second_tier
@pytest.mark.parametrize("path", ON_AN_EVENT_LOOP, ids=[path.stem for path in ON_AN_EVENT_LOOP])
def test_case_on_an_event_loop(path: Path) -> None:
    case = load(path)
    run_case(case, case.get("modes", ["auto"])[-1], BlockingAdapter)


@pytest.mark.second_tier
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


def test_every_case_matches_the_schema() -> None:
    for path in FILES:
        validate_case(load(path))


def test_the_cases_are_found() -> None:
    assert set(SAMPLE) <= set(FILES)
    assert {path.suffix for path in FILES} == {".json"}


@pytest.mark.parametrize("has_background_callbacks", [True, False], ids=["Python and Node", "C"])
def test_the_sample_has_every_step_argument_and_error(has_background_callbacks: bool) -> None:
    def covered_by(paths: list[Path]) -> dict[str, str]:
        cases = {path.stem: load(path) for path in paths}
        return {
            feature: name
            for name, case in cases.items()
            if has_background_callbacks or not case.get("needs_background_callbacks")
            for feature in features(case)
        }

    covered = covered_by(SAMPLE)
    missing = {feature: name for feature, name in covered_by(FILES).items() if feature not in covered}
    assert not missing, f"add these cases to tests/cases/sample.txt: {missing}"
