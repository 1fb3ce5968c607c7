"""The public types of `Consumer.run`. The Rust engine schedules the handler calls, and the submodules make them."""

from contextvars import ContextVar
from typing import NoReturn, Protocol, final

from cursus_consumer._typing import Timeout
from cursus_consumer.errors import InvalidStateError


class CallState(Protocol):
    """What a `HandlerContext` reads: the engine's `Job`, or a test's `HandlerCall`."""

    @property
    def attempt(self) -> int: ...
    @property
    def waited(self) -> float: ...
    @property
    def cancelled(self) -> bool: ...
    def wait_cancelled(self, timeout: Timeout, /) -> bool: ...


current_job: ContextVar[CallState] = ContextVar("cursus_consumer_job")

Checkpoints = tuple[str | None, str]
"""A call's previous checkpoint, and its new one."""

current_checkpoints: ContextVar[tuple[CallState, Checkpoints | None]] = ContextVar("cursus_consumer_checkpoints")
"""The checkpoints come with their job, because a run that a handler starts inherits the variable."""


@final
class HandlerContext:
    """The state of a handler call, from `handler_context()`. It is valid until that call returns."""

    __slots__ = ("_checkpoints", "_job")

    def __init__(self, job: CallState) -> None:
        self._job = job
        owner, checkpoints = current_checkpoints.get((None, None))
        self._checkpoints = checkpoints if owner is job else None

    @property
    def attempt(self) -> int:
        """The number of this attempt, starting at 1."""
        return self._job.attempt

    @property
    def waited(self) -> float:
        """The seconds since the record first had to wait for an unavailable dependency or the failure budget, or 0.

        Waiting spends no attempt. To give up on a record that has waited too long, raise `PermanentError`.
        """
        return self._job.waited

    @property
    def cancelled(self) -> bool:
        """True if the call timed out, its partition was lost, the consumer is closing or `run` has ended.

        The call's result is then ignored.
        """
        return self._job.cancelled

    @property
    def checkpoint(self) -> str:
        """The text to store together with the batch, in a run with `load_checkpoint`.

        It is safe in a file name, and a partition's checkpoints sort by their offsets. Raises `InvalidStateError` in
        any other run.
        """
        return (self._checkpoints or _no_checkpoints())[1]

    @property
    def previous_checkpoint(self) -> str | None:
        """The text that `checkpoint` replaces, or None for the partition's first.

        If the destination has another, the handler must store nothing, and raise.
        """
        return (self._checkpoints or _no_checkpoints())[0]

    def wait_cancelled(self, timeout: Timeout = None) -> bool:
        """Block until the call is cancelled or the timeout passes, and return `cancelled`.

        Use it instead of `time.sleep` in a handler that runs on a thread. An async handler does not need it, because it
        is cancelled with `asyncio.CancelledError`.
        """
        return self._job.wait_cancelled(timeout)


def _no_checkpoints() -> NoReturn:
    raise InvalidStateError(
        "this call has no checkpoint: pass load_checkpoint to run_batches, and read the checkpoint in the handler. "
        "In a unit test, pass checkpoint to HandlerCall"
    )


def handler_context() -> HandlerContext:
    """Return the state of the current handler or `on_failure` call. Raises `InvalidStateError` elsewhere."""
    job = current_job.get(None)
    if job is None:
        raise InvalidStateError(
            "no handler is running here: call handler_context() inside a handler or on_failure. "
            "In a unit test, call the handler inside `with cursus_consumer.testing.HandlerCall():`"
        )
    return HandlerContext(job)
