"""The public types of `Consumer.run`. The Rust engine schedules the handler calls, and the submodules make them."""

from contextvars import ContextVar
from datetime import timedelta
from typing import Literal, TypedDict, final

from cursus_consumer._native import Job
from cursus_consumer._typing import Timeout
from cursus_consumer.errors import InvalidStateError

current_job: ContextVar[Job] = ContextVar("cursus_consumer_job")


class RunOptions(TypedDict, total=False):
    """The keyword arguments of `run` and `run_batches`. Times are in seconds."""

    concurrency: int
    """The maximum number of handler calls that run at the same time. Default: 16."""
    ordering: Literal["partition", "key", "none"]
    """Which records are handled one at a time, in order: those of a partition (the default), of a key, or none."""
    max_retries: int
    """How many times a failed handler call is retried. A retry delays only its own key or partition. Default: 0."""
    retry_backoff: float | timedelta
    """The delay before the first retry. It doubles with each retry. Jitter shortens it by up to half. Default: 0.1."""
    max_retry_backoff: float | timedelta
    """The longest delay before a retry. Default: 10, or `retry_backoff` if that is longer."""
    handler_timeout: Timeout
    """The time after which a call is cancelled and fails with `TimedOutError`. Default: no limit."""
    max_pending: int
    """How many records handlers may run ahead in a partition, counted from its first unfinished record.

    Later records that have finished count too. At most 4,000,000. Default: 1,000 with partition ordering and 10,000
    otherwise, or more if the batch size or the concurrency needs it.
    """
    dead_letter_topic: str | None
    """An existing topic that receives a record after its last failed attempt. The record is then committed."""
    max_consecutive_failures: int | None
    """How many records or batches of a partition may go to the dead-letter topic or `on_failure` in a row.

    The next one ends the run with `HandlerFailedError`. 0 means no limit. Default: 10 with a dead-letter topic, else 0.
    """
    split_on_failure: bool
    """For `run_batches`: halve a batch that fails its last attempt, until the bad records are alone. Default: False."""


@final
class HandlerContext:
    """The state of a handler call, from `handler_context()`. It is valid until that call returns."""

    __slots__ = ("_job",)

    def __init__(self, job: Job) -> None:
        self._job = job

    @property
    def attempt(self) -> int:
        """The number of this attempt, starting at 1."""
        return self._job.attempt

    @property
    def cancelled(self) -> bool:
        """True if the call timed out, its partition was lost, the consumer is closing or `run` has ended.

        The call's result is then ignored.
        """
        return self._job.cancelled

    def wait_cancelled(self, timeout: Timeout = None) -> bool:
        """Block until the call is cancelled or the timeout passes, and return `cancelled`.

        Use it instead of `time.sleep` in a handler that runs on a thread. An async handler does not need it, because it
        is cancelled with `asyncio.CancelledError`.
        """
        return self._job.wait_cancelled(timeout)


def handler_context() -> HandlerContext:
    """Return the state of the current handler or `on_failure` call. Raises `InvalidStateError` elsewhere."""
    job = current_job.get(None)
    if job is None:
        raise InvalidStateError("no handler is running here: call handler_context() inside a handler or on_failure")
    return HandlerContext(job)
