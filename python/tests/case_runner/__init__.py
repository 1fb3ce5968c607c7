"""The Python runner of the shared cases in tests/cases, whose README describes the format."""

from case_runner.cases import FOLDER, Failure, load, validate_case
from case_runner.runner import run_case

__all__ = ["FOLDER", "Failure", "load", "run_case", "validate_case"]
