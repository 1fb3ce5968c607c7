"""Tracks the runs that may be waiting for the current code, whose `close` must then not wait for their stop.

A context variable carries them into a handler's tasks and `to_thread` functions. A thread that the handler starts is
independent of it, but free-threaded Python gives such a thread a copy of the variable too.
"""

import inspect
import sys
from collections.abc import Callable
from contextvars import ContextVar
from functools import wraps
from threading import current_thread, get_ident
from typing import Any, NamedTuple, cast

_THREADS_INHERIT = bool(sys.flags.thread_inherit_context)


class Runs(NamedTuple):
    """The ids of the consumers with nested runs, and the thread that started the innermost run."""

    consumers: tuple[int, ...]
    thread: int


enclosing_runs: ContextVar[Runs] = ContextVar("cursus_consumer_runs")
"""The runs whose handler call or `Consumer.run` this is. A signal handler can block the latter."""


def runs_with(consumer_id: int) -> Runs:
    """Return the value of `enclosing_runs` for a run that the caller starts."""
    return Runs((*_enclosing_consumers(), consumer_id), get_ident())


def is_inside_run(consumer_id: int) -> bool:
    """Return whether the consumer's run may be waiting for the caller."""
    return consumer_id in _enclosing_consumers()


def without_inherited_runs[F: Callable[..., Any]](coroutine_function: F) -> F:
    """Make a call drop its thread's inherited runs, before `run_coroutine_threadsafe` can copy them to a task."""

    @wraps(coroutine_function)
    def call(*args: Any, **kwargs: Any) -> Any:
        _drop_inherited_runs()
        return coroutine_function(*args, **kwargs)

    if _THREADS_INHERIT:
        return cast("F", inspect.markcoroutinefunction(call))
    return coroutine_function


def _enclosing_consumers() -> tuple[int, ...]:
    _drop_inherited_runs()
    runs = enclosing_runs.get(None)
    return runs.consumers if runs else ()


def _drop_inherited_runs() -> None:
    """Clear the variable if this is the context that the thread started with, and not one that was passed to it."""
    runs = enclosing_runs.get(None)
    if not _THREADS_INHERIT or runs is None or runs.thread == get_ident():
        return
    initial_context = getattr(current_thread(), "_context", None) or {}
    # Python does not expose the current context, so change it and see whether the initial one has changed.
    cleared = Runs((), get_ident())
    token = enclosing_runs.set(cleared)
    if initial_context.get(enclosing_runs) is not cleared:
        enclosing_runs.reset(token)
