"""Runs the shared cases in tests/cases against this package."""

import os
from pathlib import Path
from typing import Any

import pytest
from blocking_adapter import BlockingAdapter
from case_runner import FOLDER, Failure, load, run_case, validate_case
from cursus_consumer import Consumer

FILES = sorted((FOLDER / "data").iterdir())
ENGINE_ONLY = set((FOLDER / "engine-only.txt").read_text().split())
SELECTED = [path for path in FILES if os.environ.get("CURSUS_TEST_FULL") or path.stem not in ENGINE_ONLY]
WRONG = sorted((FOLDER / "wrong").iterdir())


# The Rust runner covers every fetch mode of a case. Here, each kind of consumer uses one.
@pytest.mark.second_tier
@pytest.mark.parametrize("path", SELECTED, ids=[path.stem for path in SELECTED])
def test_case(path: Path) -> None:
    case = load(path)
    consumer_class = BlockingAdapter if case.get("needs_background_callbacks") else Consumer
    run_case(case, case.get("modes", ["auto"])[0], consumer_class)


@pytest.mark.second_tier
@pytest.mark.parametrize("path", SELECTED, ids=[path.stem for path in SELECTED])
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
    assert len(SELECTED) >= 25
    assert ENGINE_ONLY.issubset(path.stem for path in FILES)
    assert {path.suffix for path in FILES} == {".json"}
