"""Matches the causes of an error against exception types and predicates."""

from collections.abc import Callable

from cursus_consumer._handlers.matching import CausePredicate, Matcher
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
    return _CausedBy([Matcher("an argument of caused_by", test) for test in tests])


class _CausedBy(CausePredicate):
    """A result of `caused_by`. Unlike a closure, it can be pickled for a worker process."""

    def __init__(self, matchers: list[Matcher]) -> None:
        self._matchers = matchers

    def __call__(self, error: BaseException) -> bool:
        return any(_matches(matcher, link, error) for link in with_causes(error) for matcher in self._matchers)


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
