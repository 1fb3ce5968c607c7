"""Runs the coroutine that makes a job's handler calls."""

from collections.abc import Generator
from contextvars import Context
from types import FrameType
from typing import Any

Work = Generator[Any, Any]
"""A generator-based coroutine. Unlike `async def`, it can yield directly, which halves the cost of a new context."""

NEW_CONTEXT = object()
"""Yield this under `WithContexts` to continue in a new context. It does not yield to the event loop."""


class WithContexts(Generator[Any, Any]):
    """Awaits `work`, and gives it a new copy of `original` whenever it yields `NEW_CONTEXT`.

    A task cannot change its context, and a task per handler call would cost an iteration of the event loop.
    This is not a generator function, because a dump of the tasks follows `cr_await` and would stop at one.
    """

    __slots__ = ("_context", "_original", "_send", "_work")

    def __init__(self, work: Work, original: Context) -> None:
        self._work, self._send = work, work.send
        self._original, self._context = original, original.copy()

    def __await__(self) -> Work:
        return self

    @property
    def cr_frame(self) -> FrameType | None:
        return getattr(self._work, "gi_frame", None)

    @property
    def cr_await(self) -> object:
        return getattr(self._work, "gi_yieldfrom", None)

    def send(self, value: Any = None, /) -> Any:
        awaited = self._context.run(self._send, value)
        while awaited is NEW_CONTEXT:
            self._context = self._original.copy()
            awaited = self._context.run(self._send, None)
        return awaited

    __next__ = send  # pyright: ignore[reportAssignmentType]

    def throw(self, *error: Any) -> Any:
        try:
            awaited = self._context.run(self._work.throw, *error)
        finally:
            # The exception's traceback may refer to this frame, so keeping the exception would make a cycle.
            del error
        if awaited is not NEW_CONTEXT:
            return awaited
        self._context = self._original.copy()
        return self.send()

    def close(self) -> None:
        self._context.run(self._work.close)
