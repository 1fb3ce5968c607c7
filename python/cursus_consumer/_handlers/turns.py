"""Shares the event loop among the handler tasks that have used up their time slice."""

import asyncio
from collections import deque

MAX_WAIT = 0.05
"""The seconds after which all tasks resume. A waiting task holds up its key, and any revocation of its partition."""


class Turns:
    """Resumes the tasks that had to yield: one per iteration of the event loop, while each needs its whole turn.

    If all resumed in every iteration, each would make a few calls for the cost of a task switch, and an iteration would
    take longer with every task.
    """

    def __init__(self) -> None:
        self._loop = asyncio.get_running_loop()
        self._waiting: deque[tuple[float, int, asyncio.Future[bool]]] = deque()
        """Since when each job has waited, its id and its turn."""
        self._is_scheduled = False
        self._resumed: int | None = None
        """The job that was resumed alone, until it yields again."""

    def wait(self, job: int) -> asyncio.Future[bool]:
        """Return a future for the next turn of the job with this id. Its result is True if the job resumes alone."""
        if job == self._resumed:
            self._resumed = None
        turn = self._loop.create_future()
        self._waiting.append((self._loop.time(), job, turn))
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self._resume)
        return turn

    def _resume(self) -> None:
        if self._waiting and self._resumed is None and self._loop.time() - self._waiting[0][0] < MAX_WAIT:
            _, self._resumed, turn = self._waiting.popleft()
            if not turn.cancelled():
                turn.set_result(True)
            # This runs after the resumed task's turn.
            self._loop.call_soon(self._resume)
            return
        # If the last turn ended early, in a handler that waits or with its job, the others may be short too.
        for _, _, turn in self._waiting:
            if not turn.cancelled():
                turn.set_result(False)
        self._waiting.clear()
        self._resumed = None
        self._is_scheduled = False
