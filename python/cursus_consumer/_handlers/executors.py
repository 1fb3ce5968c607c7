"""Gives threads to the functions that a run's handlers pass to `to_thread`, so that no call times out in a queue."""

import asyncio
import logging
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextvars import ContextVar
from threading import RLock
from typing import Any

from cursus_consumer._handlers.thread_pool import ThreadPool
from cursus_consumer._native import Job
from cursus_consumer.errors import UnavailableError

LONG_WAIT = 1.0
"""After how many seconds in the default executor's queue a function deserves a warning."""

THREADS_PER_CALL = 4
"""How many concurrent functions of one handler call get a thread of the run."""

Start = Future[None]
"""Either a function's thread starts this future or its task cancels it, whichever is first."""


class RunThreads:
    """The threads of one run.

    Each handler call gets threads, unless the program may have chosen a default executor. If a call has many
    functions at once, the rest use the default executor, which keeps the number of threads bounded.

    A queued function stays queued, because a busy executor cannot be told from a hung one. Its call's timeout is
    paused, and the engine makes the run not ready if that lasts.
    """

    def __init__(self) -> None:
        self._pool = ThreadPool("cursus-to-thread")
        self._lock = RLock()
        self._functions: dict[Job, tuple[int, int]] = {}
        """How many functions of each job are queued, and how many are running."""
        self._has_warned = False
        self.refusals: dict[Job, UnavailableError] = {}
        """The outcomes of the running calls that got no thread for a function, whatever they do with that error."""

    def submit(self, job: Job, start: Start, call: Callable[[], Any]) -> asyncio.Future[Any]:
        """Run `call` on a thread, unless the caller cancels `start` first. The result is cancelled if it gets none."""
        loop = asyncio.get_running_loop()
        is_at_limit = sum(self._functions.get(job, ())) >= THREADS_PER_CALL
        may_queue = is_at_limit or self._pool.is_closed or _may_have_chosen_executor(loop)

        def run() -> Any:
            if not start.set_running_or_notify_cancel():
                return None
            try:
                self._count(job, queued=-1, running=1)
                return call()
            finally:
                self._count(job, running=-1)

        self._count(job, queued=1)
        # Only a cancellation completes `start`.
        start.add_done_callback(lambda _: self._count(job, queued=-1))
        try:
            running = loop.run_in_executor(None, run) if may_queue else asyncio.wrap_future(self._pool.submit(run))
        except RuntimeError as error:
            raise self.refuse(job, "none can start. Lower concurrency, and keep the executor open") from error
        if may_queue and not self._has_warned:
            timer = loop.call_later(LONG_WAIT, self._warn_if_queued, start)
            running.add_done_callback(lambda _: timer.cancel())
        return running

    def refuse(self, job: Job, reason: str) -> UnavailableError:
        """Return the error for a function that got no thread, and make it the outcome of the job's call."""
        error = UnavailableError(f"to_thread got no thread: {reason}")
        if job.action != "exit":
            self.refusals[job] = error
        return error

    def close(self) -> None:
        """Let the threads end. Tasks that outlive the run use the default executor."""
        self._pool.close()

    def _count(self, job: Job, queued: int = 0, running: int = 0) -> None:
        with self._lock:
            before = self._functions.get(job, (0, 0))
            queued, running = self._functions[job] = before[0] + queued, before[1] + running
            if queued == running == 0:
                del self._functions[job]
            # A running function must be able to time out, because it may hold the thread that the others wait for.
            job.set_timeout_paused(queued > 0 and running == 0)

    def _warn_if_queued(self, start: Start) -> None:
        if not (self._has_warned or start.running() or start.done()):
            self._has_warned = True
            logging.getLogger("cursus_consumer.handlers").warning(
                "a to_thread function has waited %g s for a thread of the event loop's default executor. The wait does "
                "not count towards handler_timeout, but it slows the run: pass a ThreadPoolExecutor with at least "
                "`concurrency` threads to loop.set_default_executor",
                LONG_WAIT,
            )


run_threads: ContextVar[RunThreads] = ContextVar("cursus_consumer_threads")


def _may_have_chosen_executor(loop: asyncio.AbstractEventLoop) -> bool:
    """Return False only if the default executor is certain to be asyncio's. Other loops, such as uvloop, hide it."""
    executor: object = getattr(loop, "_default_executor", "hidden")
    return executor is not None and _traits(executor) != _ASYNCIO_TRAITS


def _traits(executor: object) -> tuple[object, ...]:
    return type(executor), getattr(executor, "_thread_name_prefix", None), getattr(executor, "_max_workers", None)


_ASYNCIO_TRAITS = _traits(ThreadPoolExecutor(thread_name_prefix="asyncio"))
"""Those of the executor that asyncio creates on first use, as for a name lookup."""
