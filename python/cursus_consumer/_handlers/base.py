"""The checks and failure handling that `ThreadRun` and `TaskRun` share.

A run is one call of `run` or `run_batches`. A job is a sequence of handler calls that one thread or task makes.
"""

from collections.abc import Callable, Mapping
from contextlib import AbstractContextManager
from contextvars import Context, copy_context
from functools import partial
from inspect import isasyncgenfunction, isgeneratorfunction
from typing import Any, NamedTuple, Protocol
from weakref import WeakKeyDictionary, ref

from cursus_consumer._diagnosis.places import Application
from cursus_consumer._handlers import current_job
from cursus_consumer._handlers.checkpoints import load_on_thread, with_checkpoints
from cursus_consumer._handlers.enclosing import enclosing_runs, runs_with
from cursus_consumer._handlers.failures import CallErrors, Classifier, Failure
from cursus_consumer._handlers.results import DeferredWork, ResultCheck, outputs_of, reject_deferred, stray_outputs
from cursus_consumer._handlers.tracebacks import release_locals
from cursus_consumer._native import BaseConsumer, Batch, Job, PlaceRequest, TopicPartition
from cursus_consumer._typing import ErrorTypes, Timeout
from cursus_consumer.errors import CursusError, HandlerFailedError, InvalidStateError

CANCELLATION_TIMEOUT = 1.0
"""How long an interrupted `run` call waits for the handler calls that it cancels, in seconds."""

CallScope = Callable[[Any], AbstractContextManager[None]]


class CallScopes(Protocol):
    """Creates the context manager (the span) for a call with a record or batch."""

    def handler(self, item: Any, /) -> AbstractContextManager[None]: ...
    def on_failure(self, item: Any, /) -> AbstractContextManager[None]: ...


call_scopes: WeakKeyDictionary[BaseConsumer[Any, Any], CallScopes] = WeakKeyDictionary()
"""The consumers with tracing."""


class RunArguments(NamedTuple):
    """The arguments that runs on threads, tasks and worker processes all take.

    `batching` holds the `max_records` and `max_wait` of `run_batches`, and is None for `run`.
    """

    consumer: BaseConsumer[Any, Any]
    handler: Callable[[Any], Any]
    on_failure: Callable[[Any, Exception], Any] | None
    unavailable_on: ErrorTypes | None
    permanent_on: ErrorTypes | None
    batching: tuple[int | None, Timeout] | None
    options: Mapping[str, object]
    load_checkpoint: Callable[[TopicPartition], object] | None = None


def has_code_flags(function: object) -> bool:
    """Return False if `inspect` would misjudge the function's kind, as for a mock whose flags are a mock too."""
    code = getattr(function, "__code__", None)
    return isinstance(getattr(code, "co_flags", 0), int)


class BaseRun:
    """One call of `run` or `run_batches`."""

    load: Callable[..., object] = staticmethod(load_on_thread)

    def __init__(self, arguments: RunArguments) -> None:
        consumer, handler, on_failure, unavailable_on, permanent_on, batching, options, load_checkpoint = arguments
        self.check_host()
        self.check_options(options)
        if "load_checkpoint" in options:
            raise TypeError("load_checkpoint needs a batch handler: use run_batches")
        self.check_function("handler", handler)
        if on_failure is not None:
            self.check_function("on_failure", on_failure)
        if load_checkpoint is not None:
            self.check_function("load_checkpoint", load_checkpoint)
        self.application = Application.of_function(handler)
        self._classifier = Classifier(unavailable_on, permanent_on)
        # A batch handler may return a future for any of its records, so the search must cover an item per record.
        self.search_width = max(batching[0] or 0, 1000) if batching else 32
        scopes = call_scopes.get(consumer)
        self.runner = consumer._start_run(dict(options), batching, on_failure is not None, load_checkpoint is not None)
        self.check_result: ResultCheck = outputs_of if self.runner.has_output_topic else stray_outputs
        if scopes:
            handler = partial(self.call_in_scope, scopes.handler, self.check_result, self.search_width, handler)
            if on_failure is not None:
                on_failure = partial(
                    self.call_in_scope, scopes.on_failure, reject_deferred, self.search_width, on_failure
                )
        if load_checkpoint is not None:
            handler = with_checkpoints(handler, partial(self.load, load_checkpoint))
        self._variables = copy_context()
        self.consumer, self.handler, self.on_failure = consumer, handler, on_failure
        self._failure: tuple[Any, int, Exception, Exception | None] | None = None
        self._interrupt: BaseException | None = None
        self.runs = runs_with(self.runner.consumer_id)
        self._variables.run(enclosing_runs.set, self.runs)

    def check_host(self) -> None:
        """Raise an error if this process cannot run handlers."""

    def check_options(self, options: Mapping[str, object]) -> None:
        """Raise `TypeError` for an argument that only another kind of run takes."""

    def check_function(self, name: str, function: Any) -> None:
        """Raise `TypeError` if calling the function would not run it."""
        if not callable(function):
            raise TypeError(f"{name} must be callable, not {type(function).__name__}")
        if has_code_flags(function) and (isgeneratorfunction(function) or isasyncgenfunction(function)):
            remedy = "remove the yield, and return any outputs in a list" if name == "handler" else "remove the yield"
            raise TypeError(f"{name} is a generator function, so calling it does not run it: {remedy}")

    @staticmethod
    def call_in_scope(
        scope: CallScope, check: ResultCheck, width: int, function: Callable[..., Any], item: Any, *cause: Exception
    ) -> Any:
        """Call the handler or `on_failure` inside the context manager that `scope` returns, such as a tracing span.

        Returns the call's outputs. The check is inside the scope, so that a span shows its failure.
        """
        with scope(item):
            return check(function(item, *cause), width)

    def answer(self, request: PlaceRequest) -> None:
        """Tell the diagnosis where the calls are. This runs on a background thread."""
        raise NotImplementedError

    def context_for(self, job: Job) -> Context:
        """Return the context variables of the caller of `run`, plus the job. Each call must run in a copy."""
        context = self._variables.copy()
        context.run(current_job.set, job)
        return context

    def call_failed(self, job: Job, error: Exception, handler_error: Exception | None = None) -> None:
        """Report the error of the job's handler call, or of its call of `on_failure` with `handler_error`."""
        # Classify first, or a predicate would take the handler's error for a cause of that of `on_failure`.
        failure = self._classifier.failure(error, handler_error)
        if handler_error is not None and error is not handler_error and error.__context__ is None:
            # A frozen dataclass refuses a plain assignment.
            object.__setattr__(error, "__context__", handler_error)
        self.report_failure(job, failure, CallErrors(error, handler_error))

    def waits_out(self, error: BaseException) -> bool:
        """Report the error of `on_assigned`. Returns True for an outage, after which the run repeats the callback."""
        return isinstance(error, Exception) and self.runner.wait_out_callback(self._classifier.failure(error))

    def report_failure(self, job: Job, failure: Failure, errors: CallErrors) -> None:
        """Pass a classified failure to the engine."""
        # A signal for the whole process group also ends a handler's child processes, which is not the record's fault.
        self.consumer._stop_if_signal_arrived()
        if job.fail(failure, errors):
            release_locals(errors.cause)

    def take_errors(self, job: Job) -> CallErrors:
        """Return why the job's record or batch failed. Another job may have made that call."""
        if (timeout := self.timeout_error(job)) is not None:
            return CallErrors(timeout)
        if (errors := job.take_errors()) is None:
            raise InvalidStateError("the run ended before a failure was reported")
        return errors

    def timeout_error(self, job: Job) -> Exception | None:
        """Return the error to report if the handler's last attempt timed out, or the engine refused its output."""
        return job.timeout_error

    def fail(self, job: Job) -> None:
        """Fail the run, and store the record or batch, the attempt and the errors for its `HandlerFailedError`."""
        cause, handler_error = self.take_errors(job)
        self._failure = job.item, job.attempt, cause, handler_error
        job.finish()

    def interrupt(self, job: Job, error: BaseException) -> None:
        """Store an error, such as `SystemExit`, for `run` to raise once `job.release()` has ended the run."""
        if self._interrupt is None and not job.cancelled:
            self._interrupt = TypeError(*error.args) if isinstance(error, DeferredWork) else error

    def __enter__(self) -> None:
        """Wrap the run's main loop. With `contextmanager`, a callback's frozen exception could not pass through."""
        self.consumer._place_watch.run = ref(self)

    def __exit__(self, kind: object, error: BaseException | None, traceback: object) -> None:
        """Raise what the handler threads or tasks have stored.

        A `HandlerFailedError` gets the details stored by `fail`. An error stored by `interrupt` is raised instead of
        any `CursusError`.
        """
        self.consumer._place_watch.run = None
        self.consumer._restore_signals()
        if isinstance(error, HandlerFailedError) and self._failure is not None:
            item, error.attempts, error.__cause__, error.handler_error = self._failure
            if isinstance(item, Batch):
                error.batch = item
            elif not isinstance(item, TopicPartition):
                error.record = item
        if self._interrupt is not None and (error is None or isinstance(error, CursusError)):
            raise self._interrupt
