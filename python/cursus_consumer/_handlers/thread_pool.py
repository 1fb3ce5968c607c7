"""A pool that has as many threads as it has had functions at once."""

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import count
from threading import RLock
from typing import Any


class ThreadPool:
    """Runs each function at once, on the thread that became idle last or else on a new one.

    Each thread has its own executor, because a shared one counts a thread as idle only after its result is visible,
    and so starts more threads than it needs.
    """

    def __init__(self, name: str) -> None:
        self._names = (f"{name}-{number}" for number in count())
        self._idle: list[ThreadPoolExecutor] = []
        self._lock = RLock()
        self.is_closed = False

    def submit(self, function: Callable[[], Any]) -> Future[Any]:
        """Start the function. Raises `RuntimeError` if that needs a thread and none can start."""
        with self._lock:
            executor = self._idle.pop() if self._idle else ThreadPoolExecutor(1, next(self._names))

        def run() -> Any:
            try:
                return function()
            finally:
                # The thread must be idle before the caller can see the result and submit its next function.
                self._release(executor)

        def release_if_skipped(future: Future[Any]) -> None:
            if future.cancelled():
                self._release(executor)

        future = executor.submit(run)
        future.add_done_callback(release_if_skipped)
        return future

    def close(self) -> None:
        """Let each thread end once it is idle."""
        with self._lock:
            self.is_closed = True
            while self._idle:
                self._idle.pop().shutdown(wait=False)

    def _release(self, executor: ThreadPoolExecutor) -> None:
        with self._lock:
            if self.is_closed:
                executor.shutdown(wait=False)
            else:
                self._idle.append(executor)
