"""The checks and failure handling that `ThreadRun` and `TaskRun` share.

A run is one call of `run` or `run_batches`. A job is a sequence of handler calls that one thread or task makes.
"""

import itertools
from collections import deque
from collections.abc import Awaitable, Callable, Generator, Mapping
from concurrent.futures import Future
from contextlib import AbstractContextManager, contextmanager
from functools import partial
from inspect import isasyncgenfunction, isgeneratorfunction
from types import AsyncGeneratorType, CoroutineType, GeneratorType
from typing import Any
from weakref import WeakKeyDictionary

from cursus_consumer._native import BaseConsumer, Batch, Job
from cursus_consumer._typing import Timeout
from cursus_consumer.errors import CursusError, HandlerFailedError

CANCELLATION_TIMEOUT = 1.0
"""How long an interrupted `run` call waits for the handler calls that it cancels, in seconds."""

CallScope = Callable[[Any], AbstractContextManager[None]]
call_scopes: "WeakKeyDictionary[BaseConsumer[Any, Any], CallScope]" = WeakKeyDictionary()
"""For each consumer with tracing, a function that creates the context manager (the span) for one handler call."""

# The iterators that do their work only when consumed, so that a handler must not return one. Other iterators are
# allowed: `lambda record: cursor.execute(…)` returns one after doing its work.
_LAZY_ITERATORS = (map, filter, zip, enumerate, *(it for it in vars(itertools).values() if hasattr(it, "__next__")))
_LAZY: dict[type, str] = {
    GeneratorType: "inside the handler or on_failure, use a for loop instead of yield or a generator expression",
    AsyncGeneratorType: "inside the handler or on_failure, use a loop instead of yield or a generator expression",
    **dict.fromkeys(
        _LAZY_ITERATORS,
        "inside the handler or on_failure, use a for loop instead of map, filter or another lazy iterator",
    ),
}
_DEFERRED: dict[type, str] = {
    **_LAZY,
    Future: "make the handler or on_failure wait for the future: call its result() before returning",
    Awaitable: "await it inside an async def handler or on_failure, and use AsyncConsumer to run that function",
}
_DEFERRED_TYPES = tuple(_DEFERRED)
_DEFERRED_ITEMS = (*_LAZY, CoroutineType)
_COLLECTIONS: tuple[type[Any], ...] = (list, tuple, set, frozenset, deque, dict, type({}.values()), type({}.items()))
_SCALARS = frozenset({type(None), bool, int, float, str, bytes})


class DeferredWork(BaseException):
    """A handler or `on_failure` returned before doing its work, for example by returning an unawaited coroutine.

    This is not an `Exception`, so it ends the run instead of reaching `on_failure`, which could skip the record.
    """


def _find_work(result: Any) -> list[Any]:
    """Return the futures, coroutines and lazy iterators in a result and in the built-in collections within it."""
    found, items, seen = [], [result], set()
    # This loop also visits the items that it appends.
    for item in items:
        if type(item) in _SCALARS or id(item) in seen:
            continue
        seen.add(id(item))
        if isinstance(item, _COLLECTIONS):
            items.extend(item)
            if isinstance(item, dict):
                items.extend(item.values())
        elif isinstance(item, _DEFERRED_ITEMS) or hasattr(type(item), "add_done_callback"):
            found.append(item)
            # Check a future's result too: if an executor ran an `async def` function, the result is a coroutine that
            # was never awaited.
            if isinstance(item, Future) and item.done() and not item.cancelled() and item.exception() is None:
                items.append(item.result())
    return found


def _check_work(work: list[Any]) -> None:
    if unfinished := [item for item in work if isinstance(item, _DEFERRED_ITEMS) or not item.done()]:
        for item in unfinished:
            if isinstance(item, CoroutineType):
                item.close()
        name = type(unfinished[0]).__name__
        raise DeferredWork(
            f"the handler or on_failure returned an unfinished {name}: wait for it, or loop over it, before returning"
        )
    for future in work:
        # `result()` would raise CancelledError, which would look like a cancellation of the handler call itself.
        if future.cancelled():
            raise RuntimeError(
                "the handler or on_failure returned a cancelled future, so its work may not be done: do not cancel it"
            )
        future.result()


def reject_deferred(result: Any) -> None:
    """Raise `DeferredWork` if a handler's result is or contains unfinished work, such as a coroutine or a generator.

    If the result contains a future that has failed, raise that future's error.
    """
    if type(result) in _SCALARS:
        return
    if isinstance(result, _DEFERRED_TYPES):
        remedy = next(remedy for kind, remedy in _DEFERRED.items() if isinstance(result, kind))
        # Close the coroutine, or Python would also warn that it was never awaited.
        if isinstance(result, CoroutineType):
            result.close()
        raise DeferredWork(f"the handler or on_failure returned an unfinished {type(result).__name__}: {remedy}")
    _check_work(_find_work(result))


class BaseRun:
    """One call of `run` or `run_batches`."""

    def __init__(
        self,
        consumer: BaseConsumer[Any, Any],
        handler: Callable[[Any], Any],
        on_failure: Callable[[Any, Exception], Any] | None,
        batching: tuple[int | None, Timeout] | None,
        options: Mapping[str, object],
    ) -> None:
        self.check_function("handler", handler)
        if on_failure is not None:
            self.check_function("on_failure", on_failure)
        if scope := call_scopes.get(consumer):
            handler = partial(self.call_in_scope, scope, handler)
        self.consumer, self.handler, self.on_failure = consumer, handler, on_failure
        self._failure: tuple[Any, int, Exception] | None = None
        self._interrupt: BaseException | None = None
        self.runner = consumer._start_run(dict(options), batching, on_failure is not None)

    def check_function(self, name: str, function: Any) -> None:
        """Raise `TypeError` if calling the function would not run it."""
        if not callable(function):
            raise TypeError(f"{name} must be callable, not {type(function).__name__}")
        if isgeneratorfunction(function) or isasyncgenfunction(function):
            raise TypeError(f"{name} is a generator function, so calling it does not run it: remove the yield")

    @staticmethod
    def call_in_scope(scope: CallScope, handler: Callable[[Any], Any], item: Any) -> Any:
        """Call the handler inside the context manager that `scope` returns, such as a tracing span."""
        with scope(item):
            reject_deferred(handler(item))

    def fail(self, job: Job, cause: Exception) -> None:
        """Fail the run, and store the record or batch, the attempt and the cause for its `HandlerFailedError`."""
        self._failure = job.item, job.attempt, cause
        job.finish(False)

    def report_failed(self, job: Job, error: Exception, cause: Exception) -> None:
        """Handle `error`, which `on_failure` raised when it was called for the handler's error `cause`."""
        if error is not cause and error.__context__ is None:
            error.__context__ = cause
        job.finish(False)
        if job.action == "fail":
            self.fail(job, error)

    def interrupt(self, job: Job, error: BaseException) -> None:
        """Store an error, such as `SystemExit`, for `run` to raise once `job.release()` has ended the run."""
        if self._interrupt is None and not job.cancelled:
            self._interrupt = TypeError(*error.args) if isinstance(error, DeferredWork) else error

    @contextmanager
    def worker_errors(self) -> Generator[None]:
        """Wrap a run's main loop, so that it raises what the handler threads or tasks have stored.

        A `HandlerFailedError` gets the details stored by `fail`. An error stored by `interrupt` is raised instead of
        any `CursusError`.
        """
        try:
            yield
        except CursusError as error:
            if isinstance(error, HandlerFailedError) and self._failure is not None:
                item, error.attempts, error.__cause__ = self._failure
                error.record, error.batch = (None, item) if isinstance(item, Batch) else (item, None)
            if self._interrupt is None:
                raise
        if self._interrupt is not None:
            raise self._interrupt


def cause_of(job: Job, error: Exception | None) -> Exception:
    """Return why the job's current record or batch failed: a timeout, or else `error`, the handler's last exception."""
    cause = job.timeout_error or error
    assert cause is not None, "a failed handler call must have raised an exception or timed out"
    return cause
