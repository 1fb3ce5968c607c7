"""A run whose handler threads pass their calls to worker processes."""

import operator
import sys
import time
from collections.abc import Callable
from contextvars import Context
from multiprocessing import current_process
from multiprocessing.util import Finalize
from signal import Signals
from typing import Any, NamedTuple

from cursus_consumer._handlers.base import RunArguments, call_scopes
from cursus_consumer._handlers.failures import CallErrors, CallNotes, Failure, headline
from cursus_consumer._handlers.processes.messages import UNGUARDED_STATUS
from cursus_consumer._handlers.processes.pool import Pool, logger
from cursus_consumer._handlers.processes.program import Program, pickle_program
from cursus_consumer._handlers.processes.worker import CHECK_INTERVAL, Worker, WorkerDiedError
from cursus_consumer._handlers.threads import ThreadRun
from cursus_consumer._native import Batch, Job
from cursus_consumer.errors import InvalidArgumentError

_ANY_ATTEMPT = 0

_CTRL_C_DELAY = 0.5
"""How long the main thread may need to act on Ctrl-C, in seconds."""


class _Outcome(NamedTuple):
    """How a call has failed. It has no `failure` if the error ends the run."""

    error: BaseException
    failure: Failure | None
    is_death: bool = False


class ProcessRun(ThreadRun):
    """One `run` or `run_batches` call with `processes`."""

    def __init__(self, arguments: RunArguments, *, processes: object, initializer: Callable[[], object] | None) -> None:
        # `multiprocessing` sets this while a new process imports the main module. The parent reports the mistake.
        if getattr(current_process(), "_inheriting", False):
            raise SystemExit(UNGUARDED_STATUS)
        count = _worker_count(processes, arguments.options.get("concurrency"))
        if initializer is not None:
            self.check_function("initializer", initializer)

        options = {**arguments.options, "concurrency": count}
        super().__init__(arguments._replace(options=options))
        try:
            keys, values = self.runner.deserializers
            handler = arguments.handler
            is_batched = arguments.batching is not None
            program = Program(handler, initializer, keys, values, self._classifier, is_batched, self.search_width)
            self._pool = Pool(count, pickle_program(program), self._end_with)
        except BaseException:
            self.runner.abort()
            raise
        self.runner.declare_processes()
        self._scopes = call_scopes.get(self.consumer)
        self._crashed_sizes = CallNotes[int]()
        """The size of each record or batch that has had its first crash."""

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
        if isinstance(self.consumer.stop_signal, Signals):
            return
        # `run` raises it in place of the error of the abort, which would only distract.
        object.__setattr__(error, "__suppress_context__", True)
        if self._interrupt is None:
            self._interrupt = error
        self.runner.abort()

    def make_calls(self, job: Job, new_context: Callable[[], Context]) -> None:
        """Pass each of the job's records or batches to a worker, and report the failures."""
        idle = self._pool.idle
        worker = None
        try:
            for item in job:
                worker = worker or idle.take()
                if worker is None or not worker.can_be_called():
                    # The wait is no part of the call. Asking for the record again also notices a stop or a rebalance.
                    job.postpone()
                    worker = idle.wait(CHECK_INTERVAL)
                    continue

                if self._scopes is None:
                    outcome = _call(worker, job, item)
                else:
                    outcome = new_context().run(self._call_in_span, worker, job, item)
                # The worker must be idle before the engine frees its slot.
                if outcome is None or not outcome.is_death:
                    idle.put(worker)
                worker = None
                if outcome is not None:
                    self._report_outcome(job, item, outcome)
        finally:
            if worker is not None:
                idle.put(worker)

    def _call_in_span(self, worker: Worker, job: Job, item: Any) -> _Outcome | None:
        assert self._scopes is not None
        # With `with`, the error would have to be raised, which adds this process's frames to its traceback.
        scope = self._scopes.handler(item)
        scope.__enter__()
        outcome = _call(worker, job, item)
        if outcome is None:
            scope.__exit__(None, None, None)
        else:
            scope.__exit__(type(outcome.error), outcome.error, outcome.error.__traceback__)
        return outcome

    def _report_outcome(self, job: Job, item: Any, outcome: _Outcome) -> None:
        error, failure, is_death = outcome
        if failure is None or not isinstance(error, Exception):
            raise error
        if is_death and self._pool.is_closed:
            job.postpone()
        elif is_death and not job.cancelled and self._note_crash(item):
            job.postpone()
            logger.warning(
                "%s during the call for %s. That may not be the record's fault, so this first crash spends no attempt",
                error,
                _position(item),
            )
        else:
            self.report_failure(job, failure, CallErrors(error))

    def _note_crash(self, item: Any) -> bool:
        """Return True for the first crash of a record, a batch or a part of a split batch."""
        size = len(item) if isinstance(item, Batch) else 1
        earlier_size = self._crashed_sizes.pop(item, _ANY_ATTEMPT)
        self._crashed_sizes.put(item, _ANY_ATTEMPT, size)
        return earlier_size is None or size < earlier_size


def _call(worker: Worker, job: Job, item: Any) -> _Outcome | None:
    try:
        failed = worker.call(job, item)
    except WorkerDiedError as death:
        failure = Failure(headline(death), "retryable", None, "", "", type(death).__name__, str(death.code or ""))
        return _Outcome(death.with_traceback(None), failure, is_death=True)
    return None if failed is None else _Outcome(failed.error.restore(), failed.failure)


def _position(item: Any) -> str:
    if isinstance(item, Batch):
        return f"the batch from offset {item[0].offset} of {item[0].topic_partition}"
    return f"offset {item.offset} of {item.topic_partition}"


def _worker_count(processes: Any, concurrency: object) -> int:
    if processes is None:
        raise InvalidArgumentError(
            "initializer runs in worker processes, but processes is not set: pass it, or call the function before run"
        )
    if isinstance(processes, bool) or not hasattr(processes, "__index__"):
        raise TypeError(f"processes must be an int, not {type(processes).__name__}")
    count = operator.index(processes)
    if count < 1:
        raise InvalidArgumentError(f"processes={count} is not accepted: it must be 1 or more, or None for threads")
    if concurrency is not None and concurrency != count:
        raise InvalidArgumentError(
            f"concurrency={concurrency!r} differs from processes={count}, but each worker process makes one call at a "
            "time: remove concurrency"
        )
    return count
