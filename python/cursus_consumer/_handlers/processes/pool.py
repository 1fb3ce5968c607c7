"""Keeps a run's worker processes running. `ProcessPoolExecutor` is unsuitable, because one death fails every call."""

import math
import time
from collections.abc import Callable
from pathlib import Path
from threading import Event, Lock, Thread
from typing import NamedTuple

from cursus_consumer._diagnosis.places import Application, Place
from cursus_consumer._handlers.failures import headline, masked_headline
from cursus_consumer._handlers.processes.idle import IdleQueue
from cursus_consumer._handlers.processes.messages import UNGUARDED_STATUS
from cursus_consumer._handlers.processes.program import PickledProgram
from cursus_consumer._handlers.processes.starts import Starts, logger
from cursus_consumer._handlers.processes.worker import EXIT_TIMEOUT, Worker, WorkerDiedError
from cursus_consumer._native import Job
from cursus_consumer.errors import InvalidStateError

FIRST_START_PATIENCE = 60.0
"""For how many seconds the first workers wait out an outage. A mistake, such as a missing file, can look like one."""

_SUPERVISION_INTERVAL = 0.1
_KILL_TIMEOUT = 1.0
_FIRST_BACKOFF = 0.1
_LONGEST_BACKOFF = 10.0
_GUARD = 'keep everything but imports and definitions under `if __name__ == "__main__":`'


class PoolPlan(NamedTuple):
    """The pool's size and limits, and the pickled program that its workers run."""

    size: int
    max_calls: int | None
    program: PickledProgram
    application: Application
    has_destination: bool


class _StartFailure(NamedTuple):
    error: BaseException
    summary: str = ""
    """For the readiness check, so it has no message of the application."""
    is_outage: bool = False
    """The initializer's error is one for which a record would wait."""
    lacks_resources: bool = False
    """The worker was killed, or the system could not create it."""
    may_need_initializer: bool = False
    """The worker could not import the program, and had yet to run the initializer."""


_OTHER_ORDER = _StartFailure(InvalidStateError("a worker process has imported the program in another order"))
"""The worker has loaded, but not in the order of the run's other workers, so it was dismissed."""


class Pool:
    """A thread for each position in the pool starts a worker, forwards its log records, and replaces it when it ends.

    One more thread enforces deadlines and reports slow starts, because any other may be blocked by a worker.
    """

    def __init__(
        self, plan: PoolPlan, end_run: Callable[[BaseException], None], set_wait_reason: Callable[[str | None], None]
    ) -> None:
        self.idle = IdleQueue()
        self._plan = plan
        self._names = [f"cursus-worker-{number}" for number in range(plan.size)]
        self.starts = Starts(self._names, plan.program.has_initializer, set_wait_reason)
        self._end_run = end_run
        self._threads: list[Thread] = []
        self._lock = Lock()
        self._workers: set[Worker] = set()
        self._first_workers: list[Worker] = []
        self._has_had_bad_exit = False
        self._closed = Event()

    @property
    def is_closed(self) -> bool:
        """True once `close` has begun."""
        return self._closed.is_set()

    def start(self) -> None:
        """Start the workers in the background. None becomes idle before all have loaded the program."""
        self.starts.publish()
        for number, name in enumerate(self._names):
            self._start_thread(name, self._keep_filled, number)
        self._start_thread("cursus-workers", self._supervise)

    def _start_thread(self, name: str, target: Callable[..., None], *arguments: object) -> None:
        thread = Thread(target=target, args=arguments, name=name, daemon=True)
        thread.start()
        self._threads.append(thread)

    def give_back(self, worker: Worker) -> None:
        """Make a worker idle, or replace it if it has made its last call."""
        if worker.is_spent:
            worker.dismiss()
        else:
            self.idle.put(worker)

    def wait_for_unused(self, timeout: float) -> Worker | None:
        """Wait for a worker that has had no call. If none is to be expected, replace an idle one."""
        with self._lock:
            used = [worker for worker in self._workers if not (worker.is_unused or worker.is_ending)]
            if len(used) == self._plan.size and (worker := self.idle.take()):
                worker.dismiss()
        return self.idle.wait_for_unused(timeout)

    def place_of(self, job: Job) -> Place | None:
        """Return where a job's running call is, and let it continue."""
        for worker in self._current_workers():
            if worker.job is job:
                place = worker.recent_place()
                return place if worker.job is job else None
        return None

    def _current_workers(self) -> list[Worker]:
        with self._lock:
            return list(self._workers)

    def _supervise(self) -> None:
        while not self._closed.wait(_SUPERVISION_INTERVAL):
            for worker in self._current_workers():
                worker.kill_if_overdue()
            self.starts.warn_if_slow()
            self.starts.publish()

    def close(self) -> None:
        """End the workers, and wait for them and for their last log records."""
        with self._lock:
            self._closed.set()
            workers = list(self._workers)
        try:
            for worker in workers:
                worker.dismiss()
            self._join(EXIT_TIMEOUT)
        finally:
            for worker in workers:
                worker.kill()
        self._join(_KILL_TIMEOUT)

    def _join(self, timeout: float) -> None:
        deadline = time.monotonic() + timeout
        for thread in self._threads:
            thread.join(deadline - time.monotonic())

    def _keep_filled(self, number: int) -> None:
        try:
            failure = self._run_workers(number)
        except BaseException as error:
            failure = _StartFailure(error)
        if failure is not None and not self.is_closed:
            self._end_run(failure.error)

    def _add_first_worker(self, worker: Worker) -> None:
        with self._lock:
            self._first_workers.append(worker)
            if len(self._first_workers) < self._plan.size:
                return
        for ready in self._first_workers:
            self.idle.put(ready)

    def _run_workers(self, number: int) -> _StartFailure | None:
        """Run one worker after another, until the pool closes or one cannot start for a lasting reason."""
        name = self._names[number]
        is_first = True
        first_deadline = time.monotonic() + FIRST_START_PATIENCE
        backoff = _FIRST_BACKOFF
        has_repeated_import = False
        while not self.is_closed:
            on_ready = self._add_first_worker if is_first else self.idle.put
            max_calls = self._max_calls(number, is_first=is_first)
            failure = self._run_worker(name, max_calls, on_ready, is_second_try=False)
            # A worker imports the handler's module first, because the initializer may rely on it. But the module may
            # need the initializer instead, as Django's models do. A new process tries that order, because this one has
            # half-imported modules.
            if failure is not None and failure.may_need_initializer and not self.is_closed:
                second_failure = self._run_worker(name, max_calls, on_ready, is_second_try=True)
                if second_failure is not _OTHER_ORDER:
                    failure = second_failure
                elif not has_repeated_import:
                    # The initializer has met no outage, but one may have just ended.
                    has_repeated_import = True
                    continue

            if failure is _OTHER_ORDER:
                continue
            has_repeated_import = False
            if failure is None or self.is_closed:
                is_first = False
                backoff = _FIRST_BACKOFF
                continue

            if is_first:
                may_pass = failure.is_outage and time.monotonic() < first_deadline
            else:
                may_pass = failure.is_outage or failure.lacks_resources
            if not may_pass:
                return failure
            self.starts.fail(name, failure.summary)
            reason = masked_headline(failure.error.__cause__ or failure.error)
            logger.warning("a new worker process could not start (%s). The next starts in %g s", reason, backoff)
            self._closed.wait(backoff)
            backoff = min(2 * backoff, _LONGEST_BACKOFF)
        return None

    def _max_calls(self, number: int, *, is_first: bool) -> float:
        """Give the first workers evenly spaced shares of the limit, so that they are replaced at different times."""
        limit = self._plan.max_calls
        if limit is None:
            return math.inf
        return limit - limit * number // self._plan.size if is_first else limit

    def _run_worker(
        self, name: str, max_calls: float, on_ready: Callable[[Worker], None], *, is_second_try: bool
    ) -> _StartFailure | None:
        """Start a worker, and wait until it has ended."""
        self.starts.begin(name)
        try:
            worker = Worker(name, self._plan.application, max_calls)
        except (OSError, AssertionError) as error:
            return _cannot_spawn(error)

        try:
            with self._lock:
                if self.is_closed:
                    return None
                self._workers.add(worker)
            self.starts.attempt(name, worker)
            if failure := self._load(worker, is_second_try=is_second_try):
                return failure
            self.starts.finish(name)
            on_ready(worker)
            worker.watch()
            was_idle = self.idle.remove(worker)
            death = worker.reap()
            if was_idle and not self.is_closed:
                logger.warning("%s while it was idle. A new one takes its place", death)
            elif worker.was_dismissed and death.exit_code and not self.is_closed:
                self._warn_of_bad_exit(death)
            return None
        finally:
            worker.close()
            with self._lock:
                self._workers.discard(worker)

    def _warn_of_bad_exit(self, death: WorkerDiedError) -> None:
        with self._lock:
            is_first = not self._has_had_bad_exit
            self._has_had_bad_exit = True
        if is_first:
            logger.warning(
                "%s while it was being replaced. It has %g s to exit: check its exit handlers, and make its threads "
                "daemons",
                death,
                EXIT_TIMEOUT,
            )

    def _load(self, worker: Worker, *, is_second_try: bool) -> _StartFailure | None:
        pickles = self._plan.program.pickles(is_second_try=is_second_try)
        try:
            failed = worker.load(pickles)
        except WorkerDiedError as death:
            return _died_at_start(death, worker)
        if failed is None:
            if self._plan.program.settle(pickles):
                return None
            worker.dismiss()
            worker.watch()
            return _OTHER_ORDER
        if failed.failure is None:
            has_other_order = self._plan.program.has_initializer and not pickles.initializes_first
            return _StartFailure(failed.error.restore(), may_need_initializer=failed.is_import and has_other_order)
        kind = failed.failure.kind
        is_outage = kind == "unavailable" or (kind == "suspected_outage" and self._plan.has_destination)
        return _StartFailure(failed.error.restore(), failed.failure.error_type, is_outage=is_outage)


def _has_working_directory() -> bool:
    try:
        Path.cwd()
    except FileNotFoundError:
        return False
    return True


def _cannot_spawn(error: OSError | AssertionError) -> _StartFailure:
    if not _has_working_directory():
        message = (
            "cannot start a worker process, because the working directory has been deleted: restart the service in a "
            "directory that exists"
        )
        return _StartFailure(InvalidStateError(message))
    if isinstance(error, OSError):
        remedy = "lower processes, or raise the limits on processes, descriptors and memory"
    else:
        # `multiprocessing` asserts that the parent is no daemon.
        remedy = "start the consumer's own process with daemon=False"
    problem = InvalidStateError(f"cannot start a worker process ({headline(error)}): {remedy}")
    problem.__cause__ = error
    return _StartFailure(problem, type(error).__name__, lacks_resources=isinstance(error, OSError))


def _died_at_start(death: WorkerDiedError, worker: Worker) -> _StartFailure:
    was_killed = death.exit_code is not None and death.exit_code < 0
    if death.exit_code == UNGUARDED_STATUS and not worker.has_booted:
        message = f"each worker process imports the main module, which called run again there: {_GUARD}"
    elif was_killed or worker.has_booted:
        message = f"{death} while it started: check the imports and the initializer, and the memory that they need"
    else:
        message = f"{death} while it imported the main module: see its error output, use a script's file, and {_GUARD}"
    return _StartFailure(InvalidStateError(message), str(death), lacks_resources=was_killed)
