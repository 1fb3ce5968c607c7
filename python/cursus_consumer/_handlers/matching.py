"""Matches errors against `unavailable_on` and `permanent_on`."""

from collections.abc import Callable, Iterable
from inspect import isasyncgenfunction, iscoroutinefunction, isfunction, isgeneratorfunction
from typing import Any

CAUSE_PREDICATE = "_cursus_caused_by"
"""The attribute that marks a result of `caused_by`, and holds its matchers."""


class Matcher:
    """The exception types and predicates of one option."""

    def __init__(self, name: str, given: object) -> None:
        self._name = name
        self.types: tuple[type, ...] = ()
        self._predicates: list[Callable[[Exception], object]] = []
        if given is not None:
            for item in given if isinstance(given, Iterable) else (given,):
                self._add(item)

    def _add(self, item: Any) -> None:
        if isinstance(item, type) and issubclass(item, Exception):
            self.types += (item,)
        elif isinstance(item, type) or not callable(item):
            found = item.__name__ if isinstance(item, type) else f"an instance of {type(item).__name__}"
            raise TypeError(
                f"{self._name} must be a subclass of Exception, a predicate or a tuple of them, not {found}"
            )
        elif iscoroutinefunction(item) or isgeneratorfunction(item) or isasyncgenfunction(item):
            raise TypeError(f"a predicate in {self._name} must return a bool: remove its async or yield")
        else:
            self._predicates.append(item)

    def accepts(self, error: Exception) -> bool:
        """Ask the predicates. If one fails, the `TypeError` ends the run, so that the record is not blamed."""
        try:
            results = (predicate(error) for predicate in self._predicates)
            match = next(filter(None, results), None)
        except Exception as problem:
            raise TypeError(
                f"a predicate in {self._name} raised {type(problem).__name__} when it was given "
                f"{type(error).__name__}: make it return True or False for any exception"
            ) from problem
        if isfunction(match) and hasattr(match, CAUSE_PREDICATE):
            raise TypeError(f"a predicate in {self._name} returned another predicate: write caused_by(...)(error)")
        return match is not None
