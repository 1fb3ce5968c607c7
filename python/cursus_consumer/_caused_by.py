"""Matches the causes of an error against exception types and predicates."""

from collections.abc import Callable
from functools import partial

from cursus_consumer._handlers.matching import CAUSE_PREDICATE, Matcher
from cursus_consumer._network_errors import with_causes
from cursus_consumer._typing import ErrorTypes


def caused_by(*tests: ErrorTypes) -> Callable[[BaseException], bool]:
    """Return a predicate that is True if an error or one of its causes matches one of these types or predicates.

    Use it if your code wraps a library's errors, as in `unavailable_on=caused_by(OperationalError)`. It follows the
    same causes as `is_network_error`. A predicate that raises on a cause counts as no match.
    """
    if not tests:
        raise TypeError("caused_by was given nothing to match: pass an exception type or a predicate")
    matchers = [Matcher("an argument of caused_by", test) for test in tests]
    # Unlike a closure, this can be pickled for a worker process.
    predicate = partial(_is_caused_by, matchers)
    setattr(predicate, CAUSE_PREDICATE, True)
    # Decorators and loggers expect a function's names.
    vars(predicate).update(__name__="is_caused_by", __qualname__="caused_by.<locals>.is_caused_by", __module__=__name__)
    return predicate


def _is_caused_by(matchers: list[Matcher], error: BaseException) -> bool:
    return any(_matches(matcher, link, error) for link in with_causes(error) for matcher in matchers)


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
