"""Matches the causes of an error against exception types and predicates."""

from collections.abc import Callable
from functools import partial
from inspect import Signature, signature
from types import MethodType

from cursus_consumer._handlers.matching import CAUSE_PREDICATE, Matcher
from cursus_consumer._network_errors import with_causes
from cursus_consumer._typing import ErrorTypes


class _Predicate(partial[bool]):
    """Acts as a function, but unlike a closure it can be pickled for a worker process."""

    def __get__(self, instance: object, owner: type | None = None) -> Callable[..., bool]:
        return self if instance is None else MethodType(self, instance)

    @property
    def __signature__(self) -> Signature:
        # Because of `__get__`, `inspect` would take the predicate for a built-in method.
        return signature(partial(self.func, *self.args))

    def __deepcopy__(self, memo: object) -> "_Predicate":
        return self


def caused_by(*tests: ErrorTypes) -> Callable[[BaseException], bool]:
    """Return a predicate that is True if an error or one of its causes matches one of these types or predicates.

    Use it if your code wraps a library's errors, as in `unavailable_on=caused_by(OperationalError)`. It follows the
    same causes as `is_network_error`. A predicate that raises on a cause counts as no match.
    """
    if not tests:
        raise TypeError("caused_by was given nothing to match: pass an exception type or a predicate")
    matchers = [Matcher("an argument of caused_by", test) for test in tests]
    predicate = _Predicate(_is_caused_by, matchers)
    setattr(predicate, CAUSE_PREDICATE, True)
    # Decorators and loggers expect a function's names and annotations.
    vars(predicate).update(__name__="is_caused_by", __qualname__="caused_by.<locals>.is_caused_by", __module__=__name__)
    predicate.__annotations__ = {"error": BaseException, "return": bool}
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
