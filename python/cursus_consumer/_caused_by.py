"""Matches the causes of an error against exception types and predicates."""

from collections.abc import Callable
from types import FunctionType

from cursus_consumer._handlers.matching import CAUSE_PREDICATE, Matcher
from cursus_consumer._network_errors import with_causes
from cursus_consumer._typing import ErrorTypes


def caused_by(*tests: ErrorTypes) -> Callable[[BaseException], bool]:
    """Return a predicate that is True if an error or one of its causes matches one of these types or predicates.

    Use it if your code wraps a library's errors, as in `unavailable_on=caused_by(OperationalError)`. It follows the
    same causes as `is_network_error`. A predicate that raises on a cause counts as no match. An exception group
    matches if any member does, so `split` then returns the whole group.
    """
    if not tests:
        raise TypeError("caused_by was given nothing to match: pass an exception type or a predicate")
    return _create([Matcher("an argument of caused_by", test) for test in tests])


def _create(matchers: list[Matcher]) -> Callable[[BaseException], bool]:
    # A function, unlike a callable object, has a name and can serve as a method.
    def is_caused_by(error: BaseException) -> bool:
        return any(_matches(matcher, link, error) for link in with_causes(error) for matcher in matchers)

    setattr(is_caused_by, CAUSE_PREDICATE, matchers)
    return is_caused_by


def reduce_predicate(value: object) -> tuple[object, ...] | None:
    """Return what a pickler must save for a result of `caused_by`, which is a closure. Return None for other values."""
    # `functools.wraps` copies the attribute to a function that may do something else.
    if type(value) is not FunctionType or not hasattr(value, CAUSE_PREDICATE) or hasattr(value, "__wrapped__"):
        return None
    return _create, (getattr(value, CAUSE_PREDICATE),)


def _matches(matcher: Matcher, link: BaseException, outermost: BaseException) -> bool:
    if not isinstance(link, Exception):
        return False
    try:
        return isinstance(link, matcher.types) or matcher.accepts(link)
    except TypeError:
        # A predicate need not expect the errors that the handler wraps.
        if link is outermost:
            raise
        return False
