"""Lends idle workers to the handler threads."""

from collections import deque
from contextlib import suppress
from queue import Empty, SimpleQueue
from threading import Lock

from cursus_consumer._handlers.processes.worker import Worker


class IdleQueue:
    """The idle workers, and the threads that wait for one.

    A waiting thread gets the next free worker. Otherwise the other threads would keep theirs, and its record would wait
    for as long as a new worker needs to start.
    """

    def __init__(self) -> None:
        self._lock = Lock()
        self._workers: list[Worker] = []
        self._waiters: deque[SimpleQueue[Worker]] = deque()

    def put(self, worker: Worker) -> None:
        """Add a worker that is new or has finished a call."""
        with self._lock:
            if self._waiters:
                self._waiters.popleft().put(worker)
            else:
                self._workers.append(worker)

    def take(self) -> Worker | None:
        """Return the worker that became idle last, if any."""
        with self._lock:
            return self._workers.pop() if self._workers else None

    def wait(self, timeout: float) -> Worker | None:
        """Like `take`, but wait for up to `timeout` seconds."""
        inbox: SimpleQueue[Worker] = SimpleQueue()
        with self._lock:
            if self._workers:
                return self._workers.pop()
            self._waiters.append(inbox)
        with suppress(Empty):
            return inbox.get(timeout=timeout)
        with self._lock:
            if inbox.empty():
                self._waiters.remove(inbox)
                return None
        return inbox.get()

    def remove(self, worker: Worker) -> bool:
        """Forget a worker that has ended. Return whether it was idle."""
        with self._lock, suppress(ValueError):
            self._workers.remove(worker)
            return True
        return False
