"""Stands in for the engine when a test calls a handler directly."""

import threading
from contextvars import Token
from datetime import timedelta
from typing import final

from cursus_consumer._handlers import CallState, Checkpoints, current_checkpoints, current_job
from cursus_consumer._typing import Timeout
from cursus_consumer.errors import InvalidArgumentError


@final
class HandlerCall:
    """Makes `handler_context()` work in a unit test: `with HandlerCall(attempt=3): process(record)`.

    It also applies to the asyncio tasks that are started inside the `with` block.

    For a cancelled call, pass `cancelled=True` or call `cancel`. To cancel an async handler, cancel its task.
    For a record that has waited, pass the seconds, as in `waited=601`.
    """

    def __init__(
        self,
        *,
        attempt: int = 1,
        cancelled: bool = False,
        waited: float | timedelta = 0.0,
        checkpoint: str | None = None,
        previous_checkpoint: str | None = None,
    ) -> None:
        if type(attempt) is not int:
            raise TypeError(f"attempt must be an int, not {type(attempt).__name__}")
        if attempt < 1:
            raise InvalidArgumentError(f"attempt={attempt} is not accepted: it must be 1 or more")
        seconds = waited.total_seconds() if isinstance(waited, timedelta) else waited
        if isinstance(seconds, bool) or not isinstance(seconds, int | float):
            raise TypeError(f"waited must be a number of seconds or a timedelta, not {type(waited).__name__}")
        if not seconds >= 0:
            raise InvalidArgumentError(f"waited={seconds} is not accepted: it must be 0 seconds or more")
        self._attempt, self._waited = attempt, float(seconds)
        self._cancellation = threading.Event()
        self._checkpoints = None if checkpoint is None else (previous_checkpoint, checkpoint)
        self._tokens: list[tuple[Token[CallState], Token[tuple[CallState, Checkpoints | None]]]] = []
        if cancelled:
            self.cancel()

    @property
    def attempt(self) -> int:
        """The number of the attempt."""
        return self._attempt

    @property
    def waited(self) -> float:
        """How long the record has waited, in seconds."""
        return self._waited

    @property
    def cancelled(self) -> bool:
        """True once the call is cancelled."""
        return self._cancellation.is_set()

    def cancel(self) -> None:
        """Mark the call as cancelled, from any thread. This does not cancel an async handler's task."""
        self._cancellation.set()

    def wait_cancelled(self, timeout: Timeout = None) -> bool:
        """Block until the call is cancelled or the timeout passes, and return `cancelled`."""
        seconds = timeout.total_seconds() if isinstance(timeout, timedelta) else timeout
        if seconds is not None and not seconds >= 0:
            raise InvalidArgumentError(f"timeout={timeout} is not accepted: it must be 0 or more, or None")
        return self._cancellation.wait(None if seconds is None or seconds > threading.TIMEOUT_MAX else seconds)

    def __enter__(self) -> HandlerCall:
        self._tokens.append((current_job.set(self), current_checkpoints.set((self, self._checkpoints))))
        return self

    def __exit__(self, *exception: object) -> None:
        job, checkpoints = self._tokens.pop()
        current_job.reset(job)
        current_checkpoints.reset(checkpoints)
