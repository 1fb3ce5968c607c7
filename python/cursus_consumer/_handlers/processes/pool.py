"""Keeps a run's worker processes running. `ProcessPoolExecutor` is unsuitable, because one death fails every call."""

import logging
import time
from collections.abc import Callable
from threading import Event, Lock, Thread
from typing import NamedTuple

from cursus_consumer._handlers.failures import headline
from cursus_consumer._handlers.processes.idle import IdleQueue
from cursus_consumer._handlers.processes.messages import UNGUARDED_STATUS
from cursus_consumer._handlers.processes.worker import Worker, WorkerDiedError
from cursus_consumer.errors import InvalidStateError

EXIT_TIMEOUT = 5.0
"""How long the workers' exit handlers and threads may delay the end of a run, in seconds."""

_KILL_TIMEOUT = 1.0
_FIRST_BACKOFF = 0.1
_LONGEST_BACKOFF = 10.0
_GUARD = 'keep everything but imports and definitions under `if __name__ == "__main__":`'

logger = logging.getLogger("cursus_consumer.handlers")


class _StartFailure(NamedTuple):
    error: BaseException
    may_pass: bool
    """The worker was killed, the system lacks resources, or the initializer has met an outage."""


class Pool:
    """A thread for each place in the pool starts a worker, forwards its log records, and replaces it when it ends."""

    def __init__(self, size: int, program: bytes, end_run: Callable[[BaseException], None]) -> None:
        self.idle = IdleQueue()
        self._size = size
        self._program = program
        self._end_run = end_run
        self._threads: list[Thread] = []
        self._lock = Lock()
        self._workers: set[Worker] = set()
        self._first_workers: list[Worker] = []
        self._closed = Event()

    @property
    def is_closed(self) -> bool:
        """True once `close` has begun."""
        return self._closed.is_set()

    def start(self) -> None:
        """Start the workers in the background. None becomes idle before all have loaded the program."""
        for number in range(self._size):
            name = f"cursus-worker-{number}"
            thread = Thread(target=self._keep_place, args=(name,), name=name, daemon=True)
            thread.start()
            self._threads.append(thread)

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

    def _keep_place(self, name: str) -> None:
        try:
            failure = self._run_worker(name, self._add_first_worker)
            if failure is None:
                failure = self._run_replacements(name)
        except BaseException as error:
            failure = _StartFailure(error, may_pass=False)
        if failure is not None and not self.is_closed:
            self._end_run(failure.error)

    def _add_first_worker(self, worker: Worker) -> None:
        with self._lock:
            self._first_workers.append(worker)
            if len(self._first_workers) < self._size:
                return
        for ready in self._first_workers:
            self.idle.put(ready)

    def _run_replacements(self, name: str) -> _StartFailure | None:
        """Run one worker after another, until the pool closes or one cannot start for a lasting reason."""
        backoff = _FIRST_BACKOFF
        while not self.is_closed:
            failure = self._run_worker(name, self.idle.put)
            if failure is None or self.is_closed:
                backoff = _FIRST_BACKOFF
                continue
            if not failure.may_pass:
                return failure
            reason = headline(failure.error.__cause__ or failure.error)
            logger.warning("a new worker process could not start (%s). The next starts in %g s", reason, backoff)
            self._closed.wait(backoff)
            backoff = min(2 * backoff, _LONGEST_BACKOFF)
        return None

    def _run_worker(self, name: str, on_ready: Callable[[Worker], None]) -> _StartFailure | None:
        """Start a worker, and wait until it has ended."""
        try:
            worker = Worker(name)
        except (OSError, AssertionError) as error:
            return _cannot_spawn(error)

        try:
            with self._lock:
                if self.is_closed:
                    return None
                self._workers.add(worker)
            if failure := self._load(worker):
                return failure
            on_ready(worker)
            worker.watch()
            was_idle = self.idle.remove(worker)
            death = worker.reap()
            if was_idle and not self.is_closed:
                logger.warning("%s while it was idle. A new one takes its place", death)
            return None
        finally:
            worker.close()
            with self._lock:
                self._workers.discard(worker)

    def _load(self, worker: Worker) -> _StartFailure | None:
        try:
            failed = worker.load(self._program)
        except WorkerDiedError as death:
            return _died_at_start(death, worker)
        if failed is None:
            return None
        is_outage = failed.failure is not None and failed.failure.kind == "unavailable"
        return _StartFailure(failed.error.restore(), may_pass=is_outage)


def _cannot_spawn(error: OSError | AssertionError) -> _StartFailure:
    if isinstance(error, OSError):
        remedy = "lower processes, or raise the limits on processes, descriptors and memory"
    else:
        # `multiprocessing` asserts that the parent is no daemon.
        remedy = "start the consumer's own process with daemon=False"
    problem = InvalidStateError(f"cannot start a worker process ({headline(error)}): {remedy}")
    problem.__cause__ = error
    return _StartFailure(problem, may_pass=isinstance(error, OSError))


def _died_at_start(death: WorkerDiedError, worker: Worker) -> _StartFailure:
    was_killed = death.exit_code is not None and death.exit_code < 0
    if death.exit_code == UNGUARDED_STATUS and not worker.has_booted:
        message = f"each worker process imports the main module, which called run again there: {_GUARD}"
    elif was_killed or worker.has_booted:
        message = f"{death} while it started: check the imports and the initializer, and the memory that they need"
    else:
        message = f"{death} while it imported the main module: see its error output, use a script's file, and {_GUARD}"
    return _StartFailure(InvalidStateError(message), may_pass=was_killed)
