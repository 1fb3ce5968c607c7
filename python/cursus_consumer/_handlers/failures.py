"""Describes a failed call to the engine, and keeps details of it for the job that reports the failure."""

import builtins
from collections import OrderedDict
from threading import Lock
from typing import Any, Generic, TypeVar

from cursus_consumer._native import Batch, Job
from cursus_consumer.errors import PermanentError, RetryAfterError

_T = TypeVar("_T")
# Python 3.10 has no exception groups.
_GROUP: Any = getattr(builtins, "ExceptionGroup", ())
_MIN_HIDDEN = 4
_MAX_NOTES = 10_000


def report_failure(job: Job, error: Exception) -> None:
    """Tell the engine why the job's current call failed, and whether to retry it."""
    cause: Any = error
    # An `asyncio.TaskGroup` wraps even a single error.
    while isinstance(cause, _GROUP) and len(cause.exceptions) == 1:
        cause = cause.exceptions[0]
    text = _describe(cause)
    if cause.__cause__ is not None:
        text += ("; caused by " if cause.args else ": ") + _describe(cause.__cause__)
    # The engine removes a record's value from the text, but would not recognise it with escapes.
    if "\\" in text and (item := job.item) is not None:
        text = _hide_escaped_values(text, item)
    delay = getattr(cause, "delay", None) if isinstance(cause, RetryAfterError) else None
    job.fail(text, isinstance(cause, PermanentError), delay)


def _describe(error: BaseException) -> str:
    try:
        message = str(error)
    except Exception:
        message = ""
    return f"{type(error).__name__}: {message}" if message else type(error).__name__


def _hide_escaped_values(text: str, item: Any) -> str:
    for record in item if isinstance(item, Batch) else [item]:
        value = record.value_bytes
        if _MIN_HIDDEN <= len(value) <= len(text):
            text = text.replace(repr(value)[2:-1], "<value>")
            text = text.replace(repr(value.decode(errors="replace"))[1:-1], "<value>")
    return text


class CallNotes(Generic[_T]):
    """A value per handler call, by its record or batch and its attempt. Most are never taken, so the oldest expire."""

    def __init__(self) -> None:
        self._notes: OrderedDict[tuple[object, ...], _T] = OrderedDict()
        self._lock = Lock()

    def put(self, item: Any, attempt: int, note: _T) -> None:
        """Store a call's note."""
        key = _key(item, attempt)
        with self._lock:
            self._notes[key] = note
            if len(self._notes) > _MAX_NOTES:
                self._notes.popitem(last=False)

    def pop(self, item: Any, attempt: int) -> _T | None:
        """Remove and return a call's note, if it has one."""
        key = _key(item, attempt)
        with self._lock:
            return self._notes.pop(key, None)


def _key(item: Any, attempt: int) -> tuple[object, ...]:
    first = item[0] if isinstance(item, Batch) else item
    return first.topic, first.partition, first.offset, attempt
