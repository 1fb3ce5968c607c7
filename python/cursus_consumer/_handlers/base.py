"""The checks and failure handling that runs on threads and on asyncio tasks share."""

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
"""How long an interrupted run waits for the calls that it cancels, in seconds."""

CallScope = Callable[[Any], AbstractContextManager[None]]
call_scopes: "WeakKeyDictionary[BaseConsumer[Any, Any], CallScope]" = WeakKeyDictionary()
"""For each instrumented consumer, a function of a record or batch whose result encloses the handler call."""

_DEFERRED: dict[type, str] = {
    GeneratorType: "remove the yield",
    AsyncGeneratorType: "remove the yield",
    map: "use a for loop",
    Future: "wait for the future's result in the function",
    Awaitable: "use AsyncConsumer",
}
_DEFERRED_TYPES = tuple(_DEFERRED)


class DeferredWork(BaseException):
    """A function returned before doing its work. Not an `Exception`, so that `on_failure` cannot skip the record."""


def _is_unfinished(item: Any) -> bool:
    return not item.done() if hasattr(item, "add_done_callback") else isinstance(item, CoroutineType)


def reject_deferred(result: Any) -> None:
    """Raise `DeferredWork` if a function's result stands for work that may not have run."""
    if result.__class__ is list and any(map(_is_unfinished, result)):
        raise DeferredWork("the handler or on_failure returned a list of unfinished work: wait for it in the function")
    if isinstance(result, _DEFERRED_TYPES):
        remedy = next(remedy for kind, remedy in _DEFERRED.items() if isinstance(result, kind))
        # This avoids a second report, that the coroutine was never awaited.
        if isinstance(result, CoroutineType):
            result.close()
        raise DeferredWork(f"the handler or on_failure returned an unfinished {type(result).__name__}: {remedy}")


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
        """Call the handler inside a scope, such as a span."""
        with scope(item):
            reject_deferred(handler(item))

    def fail(self, job: Job, cause: Exception) -> None:
        """Keep the details for the run's `HandlerFailedError`."""
        self._failure = job.item, job.attempt, cause
        job.finish(False)

    def report_failed(self, job: Job, error: Exception, cause: Exception) -> None:
        """Handle an error from `on_failure`, which was called for `cause`."""
        if error is not cause and error.__context__ is None:
            error.__context__ = cause
        job.finish(False)
        if job.action == "fail":
            self.fail(job, error)

    def interrupt(self, job: Job, error: BaseException) -> None:
        """Make the run raise an error, without retries, once the job is released."""
        if self._interrupt is None and not job.cancelled:
            self._interrupt = TypeError(*error.args) if isinstance(error, DeferredWork) else error

    @contextmanager
    def worker_errors(self) -> Generator[None]:
        """Complete or replace the engine's error with the one that a thread or task has kept."""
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
    """Return why the job's item failed, given the last error that its handler raised."""
    cause = job.timeout_error or error
    assert cause is not None, "an attempt fails by raising or by timing out"
    return cause
