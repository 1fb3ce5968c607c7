"""Describes a failed call to the engine, and keeps details of it for the job that reports the failure."""

from collections import OrderedDict
from collections.abc import Callable, Iterator
from contextlib import suppress
from enum import IntEnum
from itertools import pairwise
from threading import Lock
from typing import Any, NamedTuple

from cursus_consumer._delays import delay_seconds
from cursus_consumer._handlers.error_codes import error_code
from cursus_consumer._handlers.matching import Matcher
from cursus_consumer._handlers.outages import likely_outages, retry_after
from cursus_consumer._handlers.tracebacks import format_location, format_traceback, frames_of
from cursus_consumer._native import Batch, _redact_for_span
from cursus_consumer._typing import ErrorTypes
from cursus_consumer.errors import PermanentError, RetryAfterError, UnavailableError

_MAX_DESCRIBED = 5
_MAX_DESCRIBED_DEPTH = 10
_MAX_NOTES = 10_000
_MAX_PREDICATE_DEPTH = 16
"""Deeper causes are classified only by their types. A predicate such as `is_network_error` searches the causes itself,
so asking it about each one takes quadratic time."""


class _Kind(IntEnum):
    """Among the errors of a group the highest kind wins, because it is least likely to give up on a good record."""

    PERMANENT = 0
    RETRYABLE = 1
    RETRY_AFTER = 2
    SUSPECTED_OUTAGE = 3
    """The engine treats it as unavailable if the run has a destination for failed records, and else as retryable."""
    UNAVAILABLE = 4


class Failure(NamedTuple):
    """The description of a failed call, for the engine."""

    cause: str
    kind: str
    delay: float | None
    location: str
    traceback: str
    error_type: str
    code: str


class CallErrors(NamedTuple):
    """The error of a failed call and, if that was a call of `on_failure`, the error that it was given."""

    cause: Exception
    handler_error: Exception | None = None


class Classifier:
    """Decides what the exceptions of one run mean."""

    def __init__(self, unavailable_on: ErrorTypes | None, permanent_on: ErrorTypes | None) -> None:
        self._unavailable = Matcher("unavailable_on", unavailable_on)
        self._permanent = Matcher("permanent_on", permanent_on)

    def failure(self, error: Exception, handler_error: Exception | None = None) -> Failure:
        """Classify and describe the error of a handler, or that of `on_failure` when it was given `handler_error`."""
        classified = ((*self._classify(path, handler_error), path) for path in _paths(error))
        kind, delay, path = max(classified, key=lambda found: (found[0], found[1] or 0))
        frames = [frame for part in path for frame in frames_of(part)]
        location, traceback = format_location(frames), format_traceback(frames, path[-1])
        error_type, code = type(path[-1]).__name__, error_code(path[-1])
        return Failure(_describe(error), kind.name.lower(), delay, location, traceback, error_type, code)

    def _classify(self, path: tuple[Exception, ...], handler_error: Exception | None) -> tuple[_Kind, float | None]:
        """Return an error's kind and delay. Its causes count only if the error itself is unclassified."""
        kind = self._kind(path)
        if kind == _Kind.RETRYABLE and (outages := self._outages_behind(path)):
            return _Kind.UNAVAILABLE, max(map(_delay, outages), key=lambda delay: delay or 0)
        if kind == _Kind.RETRYABLE and (suspects := self._suspected_outages(path[-1], handler_error)):
            return _Kind.SUSPECTED_OUTAGE, max(map(retry_after, suspects), key=lambda delay: delay or 0)
        return kind, _delay(path[-1])

    def _suspected_outages(self, error: Exception, handler_error: Exception | None) -> list[BaseException]:
        def is_ruled_out(link: BaseException, depth: int) -> bool:
            # The run has already given up on the handler's error. If that is a timeout and `on_failure` raises it
            # again, the record would wait for ever.
            if link is handler_error:
                return True
            return link is not error and isinstance(link, Exception) and self._blames_record((link,), depth)

        return likely_outages(error, is_ruled_out)

    def _outages_behind(self, path: tuple[Exception, ...]) -> list[UnavailableError]:
        """Return the outages that were reported among an error's explicit causes."""
        outages: list[UnavailableError] = []
        wrappers = [(error, 1) for error in path]
        seen: set[int] = set()
        while wrappers:
            wrapper, depth = wrappers.pop()
            cause = wrapper.__cause__
            if not isinstance(cause, Exception) or id(cause) in seen:
                continue
            seen.add(id(cause))
            for inner in _paths(cause):
                if isinstance(inner[-1], UnavailableError):
                    outages.append(inner[-1])
                elif any(error.__cause__ is not None for error in inner) and not self._blames_record(inner, depth):
                    wrappers += [(error, depth + 1) for error in inner]
        return outages

    def _blames_record(self, cause: tuple[Exception, ...], depth: int) -> bool:
        # A predicate need not expect the errors that the handler wraps, so its failure must not end the run.
        with suppress(TypeError):
            kind = self._kind(cause, asks_predicates=depth <= _MAX_PREDICATE_DEPTH)
            return kind in (_Kind.PERMANENT, _Kind.RETRY_AFTER)
        return False

    def _kind(self, path: tuple[Exception, ...], *, asks_predicates: bool = True) -> _Kind:
        def matches(types: type | tuple[type, ...]) -> bool:
            return any(isinstance(error, types) for error in path)

        def is_accepted(matcher: Matcher) -> bool:
            return asks_predicates and matcher.accepts(path[-1])

        if matches(UnavailableError):
            return _Kind.UNAVAILABLE
        if matches(PermanentError):
            return _Kind.PERMANENT
        if matches(RetryAfterError):
            return _Kind.RETRY_AFTER
        if (matches(self._unavailable.types) and not self._is_excepted(path[-1])) or is_accepted(self._unavailable):
            return _Kind.UNAVAILABLE
        return _Kind.PERMANENT if matches(self._permanent.types) or is_accepted(self._permanent) else _Kind.RETRYABLE

    def _is_excepted(self, error: Exception) -> bool:
        """Return True if `permanent_on` names a more specific type of the error than `unavailable_on` does."""
        named = (kind for kind in type(error).__mro__ if kind in self._unavailable.types + self._permanent.types)
        return next((kind not in self._unavailable.types for kind in named), False)


def _paths(error: Exception) -> Iterator[tuple[Exception, ...]]:
    """Yield each error that is not a group, preceded by the groups that contain it."""
    pending: list[tuple[Any, ...]] = [(error,)]
    while pending:
        path = pending.pop()
        if isinstance(path[-1], ExceptionGroup):
            pending += [(*path, member) for member in reversed(path[-1].exceptions)]
        else:
            yield path


def _delay(error: Exception) -> float | None:
    has_delay = isinstance(error, RetryAfterError | UnavailableError)
    return delay_seconds(getattr(error, "delay", None)) if has_delay else None


def _describe(error: Exception) -> str:
    """Describe an error, its explicit cause and the last of that one's causes."""
    if isinstance(error, ExceptionGroup):
        return _describe_members(error, _describe)
    chain = _explicit_chain(error)
    del chain[2:-1]
    links = [_summarize(link) for link in chain]
    text = links[0]
    for wrapper, cause in pairwise(links):
        has_message = not wrapper.isidentifier()
        text += f"; caused by {cause}" if has_message else f": {cause}"
    return text


def _explicit_chain(error: BaseException) -> list[BaseException]:
    chain = {id(error): error}
    while error.__cause__ is not None and id(error.__cause__) not in chain:
        error = error.__cause__
        chain[id(error)] = error
    return list(chain.values())


def _summarize(error: BaseException) -> str:
    return _describe_members(error, _summarize) if isinstance(error, ExceptionGroup) else headline(error)


def _describe_members(error: Any, describe: Callable[[Exception], str], depth: int = 0) -> str:
    """Describe a group, and pass each error in it that is no group to `describe`."""
    # An `asyncio.TaskGroup` wraps even a single error.
    while isinstance(error, ExceptionGroup) and len(error.exceptions) == 1:
        error = error.exceptions[0]
    if not isinstance(error, ExceptionGroup):
        return describe(error)
    if depth == _MAX_DESCRIBED_DEPTH:
        return headline(error)
    members = [_describe_members(member, describe, depth + 1) for member in error.exceptions[:_MAX_DESCRIBED]]
    # The engine joins the lines, after it has masked the rest of each one that names a credential.
    return f"{headline(error)}\n[{';\n'.join(members)}]"


def headline(error: BaseException) -> str:
    """Return an error's type and message."""
    try:
        message = str(error)
    except Exception:
        message = ""
    return f"{type(error).__name__}: {message}" if message else type(error).__name__


def masked_headline(error: BaseException) -> str:
    """Return an error's headline without any credentials, for a message that does not pass the engine."""
    return _redact_for_span(headline(error), [])


class CallNotes[T]:
    """A value per handler call, by its record or batch and its attempt. Most are never taken, so the oldest expire."""

    def __init__(self) -> None:
        self._notes: OrderedDict[tuple[object, ...], T] = OrderedDict()
        self._lock = Lock()

    def put(self, item: Any, attempt: int, note: T) -> None:
        """Store a call's note."""
        key = _key(item, attempt)
        with self._lock:
            self._notes[key] = note
            if len(self._notes) > _MAX_NOTES:
                self._notes.popitem(last=False)

    def pop(self, item: Any, attempt: int) -> T | None:
        """Remove and return a call's note, if it has one."""
        key = _key(item, attempt)
        with self._lock:
            return self._notes.pop(key, None)


def _key(item: Any, attempt: int) -> tuple[object, ...]:
    first = item[0] if isinstance(item, Batch) else item
    return first.topic, first.partition, first.offset, attempt
