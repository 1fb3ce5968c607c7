"""A run whose handler threads pass their calls to worker processes."""

import operator
import sys
import time
from collections.abc import Callable, Mapping
from contextvars import Context
from multiprocessing import current_process
from multiprocessing.util import Finalize
from typing import Any, NamedTuple

from cursus_consumer._diagnosis.places import Place
from cursus_consumer._handlers.base import RunArguments, call_scopes
from cursus_consumer._handlers.failures import CallErrors, Failure, headline
from cursus_consumer._handlers.processes.crashes import Crash, Crashes
from cursus_consumer._handlers.processes.messages import UNGUARDED_STATUS, Failed
from cursus_consumer._handlers.processes.pool import Pool, PoolPlan
from cursus_consumer._handlers.processes.program import PickledProgram, Program
from cursus_consumer._handlers.processes.starts import logger
from cursus_consumer._handlers.processes.worker import CHECK_INTERVAL, Worker, WorkerDiedError
from cursus_consumer._handlers.results import WrongResult
from cursus_consumer._handlers.threads import ThreadRun
from cursus_consumer._native import Batch, Job
from cursus_consumer.errors import InvalidArgumentError

# This module needs an optional package.
lazy from cursus_consumer.opentelemetry import _continue_trace, _current_trace

_CTRL_C_DELAY = 0.5
"""How long the main thread may need to act on Ctrl-C, in seconds."""


class _Outcome(NamedTuple):
    """How a call has failed. It has no `failure` if the error ends the run."""

    error: BaseException
    failure: Failure | None
    is_death: bool = False


class ProcessRun(ThreadRun):
    """One `run` or `run_batches` call with `processes`."""

    def __init__(
        self,
        arguments: RunArguments,
        *,
        processes: object,
        initializer: Callable[[], object] | None,
        max_calls_per_process: object,
    ) -> None:
        # `multiprocessing` sets this while a new process imports the main module. The parent reports the mistake.
        if getattr(current_process(), "_inheriting", False):
            raise SystemExit(UNGUARDED_STATUS)
        if processes is None:
            raise _missing_processes(has_initializer=initializer is not None)
        if arguments.load_checkpoint is not None:
            raise InvalidArgumentError(
                "load_checkpoint cannot be combined with processes: remove processes, and run several members of the "
                "group instead"
            )
        count = _worker_count(processes, arguments.options.get("concurrency"))
        max_calls = None
        if max_calls_per_process is not None:
            max_calls = _positive_int("max_calls_per_process", max_calls_per_process, none_means="no limit")
        if initializer is not None:
            self.check_function("initializer", initializer)

        options = {**arguments.options, "concurrency": count}
        super().__init__(arguments._replace(options=options))
        self._scopes = call_scopes.get(self.consumer)
        try:
            program = PickledProgram(self._program(arguments, initializer))
            plan = PoolPlan(count, max_calls, program, self.application, self.runner.has_destination)
            self._pool = Pool(plan, self._end_with, self.runner.set_worker_wait)
        except BaseException:
            self.runner.abort()
            raise
        self.runner.declare_processes()
        self._crashes = Crashes()
        self._logged_locations: set[str] = set()
        self._has_suggested_initializer = False

    def _program(self, arguments: RunArguments, initializer: Callable[[], object] | None) -> Program:
        keys, values = self.runner.deserializers
        return Program(
            handler=arguments.handler,
            initializer=initializer,
            key_deserializer=keys,
            value_deserializer=values,
            classifier=self._classifier,
            is_batched=arguments.batching is not None,
            check_result=self.check_result,
            search_width=self.search_width,
            continue_trace=None if self._scopes is None else _continue_trace,
        )

    def run(self) -> None:
        """Start the workers beside the run, so that rebalances and stops need not wait for them."""
        # At exit, `multiprocessing` waits for its processes, and a run on a daemon thread may still have some.
        # A finalizer runs before that wait, and does nothing in a forked child.
        close_pool = Finalize(None, self._pool.close, exitpriority=0)
        try:
            self._pool.start()
            super().run()
        finally:
            self.runner.abort()
            close_pool()

    def _end_with(self, error: BaseException) -> None:
        """End the run because a worker cannot start, unless the signal of a stop may be the reason."""
        if sys.platform == "win32":
            # Ctrl-C ends a worker that has yet to install its handlers, and may reach this process only later.
            time.sleep(_CTRL_C_DELAY)
        self.consumer._stop_if_signal_arrived()
        if self.consumer.stop_signal is not None:
            return
        # `run` raises it in place of the error of the abort, which would only distract.
        object.__setattr__(error, "__suppress_context__", True)
        if self._interrupt is None:
            self._interrupt = error
        self.runner.abort()

    def places_of(self, jobs: list[Job]) -> list[Place | None]:
        """Return where the jobs' calls are in their workers."""
        return [self._pool.place_of(job) for job in jobs]

    def on_cancelled(self, job: Job) -> None:
        """Do nothing. The job's own thread reads the place of a timeout, because that must precede the kill."""

    def make_calls(self, job: Job, new_context: Callable[[], Context]) -> None:
        """Pass each of the job's records or batches to a worker, and report the failures."""
        pool = self._pool
        worker = None
        try:
            for item in job:
                crash = self._crashes.get(item)
                needs_unused = crash is not None and self._needs_unused_worker(crash)
                worker = worker or pool.idle.take()
                if needs_unused and worker is not None and not worker.is_unused:
                    pool.idle.put(worker)
                    worker = None
                if worker is None or not worker.can_be_called():
                    # The wait is no part of the call. Asking for the record again also notices a stop or a rebalance.
                    job.postpone()
                    worker = pool.wait_for_unused(CHECK_INTERVAL) if needs_unused else pool.idle.wait(CHECK_INTERVAL)
                    continue

                is_first_call = worker.is_unused
                if self._scopes is None:
                    outcome = _call(worker, job, item, None)
                else:
                    outcome = new_context().run(self._call_in_span, worker, job, item)
                # The worker must be idle before the engine frees its slot.
                if outcome is None or not outcome.is_death:
                    pool.give_back(worker)
                    if crash is not None:
                        self._crashes.forget(item)
                worker = None
                # A record that has timed out before explains this timeout too.
                if is_first_call and job.has_timed_out and job.attempt == 1:
                    self._suggest_initializer()
                if outcome is not None:
                    self._report_outcome(job, item, outcome, is_first_call=is_first_call)
        finally:
            if worker is not None:
                pool.idle.put(worker)

    def _needs_unused_worker(self, crash: Crash) -> bool:
        """While new workers cannot start, a record may try one used worker. More could leave the pool with none."""
        return crash.was_repeated_on_used_worker or not self._pool.starts.is_any_delayed()

    def _suggest_initializer(self) -> None:
        if not self._has_suggested_initializer:
            self._has_suggested_initializer = True
            logger.warning(
                "the first call of a worker process has timed out. If the handler loads something in its first call, "
                "such as a model, each new worker will time out too: load it in the run's initializer, whose time does "
                "not count towards handler_timeout"
            )

    def _call_in_span(self, worker: Worker, job: Job, item: Any) -> _Outcome | None:
        assert self._scopes is not None
        # With `with`, the error would have to be raised, which adds this process's frames to its traceback.
        scope = self._scopes.handler(item)
        scope.__enter__()
        outcome = _call(worker, job, item, _current_trace())
        if outcome is None:
            scope.__exit__(None, None, None)
        else:
            scope.__exit__(type(outcome.error), outcome.error, outcome.error.__traceback__)
        return outcome

    def _report_outcome(self, job: Job, item: Any, outcome: _Outcome, *, is_first_call: bool) -> None:
        error, failure, is_death = outcome
        if isinstance(error, WrongResult):
            job.reject_result(*error.args)
            return
        if failure is None or not isinstance(error, Exception):
            raise error
        if is_death and self._pool.is_closed:
            job.postpone()
            return
        if is_death and not job.cancelled:
            if not self._crashes.add(item, was_worker_unused=is_first_call):
                job.postpone()
                self._log_free_crash(item, error, failure)
                return
            if failure.location in self._logged_locations:
                failure = failure._replace(traceback="")
        self.report_failure(job, failure, CallErrors(error))

    def _log_free_crash(self, item: Any, error: Exception, failure: Failure) -> None:
        """Log a crash that the engine never hears of. Like the engine, add the stack once for each place."""
        where = f", at {failure.location}" if failure.location else ""
        is_new_place = bool(failure.location) and failure.location not in self._logged_locations
        self._logged_locations.add(failure.location)
        logger.warning(
            "%s during the call for %s%s. That may not be the record's fault, so this crash spends no attempt%s",
            error,
            _position(item),
            where,
            f"\n{failure.traceback.rstrip()}" if is_new_place else "",
        )


def _call(worker: Worker, job: Job, item: Any, trace: Mapping[str, str] | None) -> _Outcome | None:
    """Make a call in a worker. If it succeeds, give the job its outputs and return None."""
    try:
        answer = worker.call(job, item, trace)
    except WorkerDiedError as death:
        place = worker.crash_place
        location, stack = ("", "") if place is None else (place.location, place.stack)
        code = str(death.code or "")
        failure = Failure(headline(death), "retryable", None, location, stack, type(death).__name__, code)
        return _Outcome(death.with_traceback(None), failure, is_death=True)
    if isinstance(answer, Failed):
        return _Outcome(answer.error.restore(), answer.failure)
    if answer is not None:
        job.add_outputs(answer)
    return None


def _position(item: Any) -> str:
    if isinstance(item, Batch):
        return f"the batch from offset {item[0].offset} of {item[0].topic_partition}"
    return f"offset {item.offset} of {item.topic_partition}"


def _missing_processes(*, has_initializer: bool) -> InvalidArgumentError:
    if has_initializer:
        return InvalidArgumentError(
            "initializer runs in worker processes, but processes is not set: pass it, or call the function before run"
        )
    return InvalidArgumentError(
        "max_calls_per_process replaces worker processes, but processes is not set: pass it, or remove the limit"
    )


def _positive_int(name: str, value: Any, *, none_means: str) -> int:
    if isinstance(value, bool) or not hasattr(value, "__index__"):
        raise TypeError(f"{name} must be an int, not {type(value).__name__}")
    number = operator.index(value)
    if number < 1:
        raise InvalidArgumentError(f"{name}={number} is not accepted: it must be 1 or more, or None for {none_means}")
    return number


def _worker_count(processes: object, concurrency: object) -> int:
    count = _positive_int("processes", processes, none_means="threads")
    if concurrency is not None and concurrency != count:
        raise InvalidArgumentError(
            f"concurrency={concurrency!r} differs from processes={count}, but each worker process makes one call at a "
            "time: remove concurrency"
        )
    return count
