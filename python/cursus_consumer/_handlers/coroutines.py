"""Runs and inspects the coroutine that makes a job's handler calls."""

import types
from collections.abc import Callable, Generator
from contextvars import Context
from pathlib import Path
from typing import Any

Work = Generator[Any, Any, None]
"""A generator-based coroutine. Unlike `async def`, it can yield directly, which halves the cost of a new context."""

NEW_CONTEXT = object()
"""Yield this under `with_contexts` to continue in a new context. It does not yield to the event loop."""


@types.coroutine
def with_contexts(work: Work, original: Context) -> Work:
    """Await `work`, and give it a new copy of `original` whenever it yields `NEW_CONTEXT`.

    A task cannot change its context, and a task per handler call would cost an iteration of the event loop.
    """
    send, copy = work.send, original.copy
    context = copy()
    resume: Callable[[Any], Any] = send
    value: Any = None
    while True:
        try:
            awaited = context.run(resume, value)
            while awaited is NEW_CONTEXT:
                context = copy()
                awaited = context.run(send, None)
        except StopIteration:
            return
        finally:
            # An exception's traceback refers to this frame, so keeping the exception would make a cycle.
            value = None
        try:
            resume, value = send, (yield awaited)
        except GeneratorExit:
            context.run(work.close)
            raise
        except BaseException as error:
            resume, value = work.throw, error


def waiting_place(work: Work) -> str:
    """Describe the chain of the application's coroutines that `work` awaits, outermost first."""
    places = []
    awaited: Any = work
    while frame := getattr(awaited, "cr_frame", None) or getattr(awaited, "gi_frame", None):
        if frame.f_globals.get("__package__") != __package__:
            places.append(f"{frame.f_code.co_name} ({Path(frame.f_code.co_filename).name}:{frame.f_lineno})")
        awaited = getattr(awaited, "cr_await", None) or getattr(awaited, "gi_yieldfrom", None)
    return " > ".join(places)
