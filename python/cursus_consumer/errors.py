"""The exceptions of cursus_consumer: one subclass of `CursusError` per error code.

Each class has a stable `code` and `number`, and flags for whether a retry may succeed (`retryable`) and whether the
error closes the consumer (`fatal`). `PermanentError` and `RetryAfterError` are for handlers to raise.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from datetime import timedelta
from typing import Any, ClassVar

from cursus_consumer._delays import delay_seconds
lazy from cursus_consumer._native import Batch, Record, TopicPartition

__all__ = [
    "AuthenticationError",
    "AuthorizationError",
    "BrokerFailure",
    "BrokerResponseError",
    "ClosedError",
    "CommitOutcomeUnknownError",
    "CursusError",
    "ForkedError",
    "GroupTopicMismatchError",
    "HandlerFailedError",
    "InternalError",
    "InvalidArgumentError",
    "InvalidSettingError",
    "InvalidStateError",
    "MaxPollIntervalError",
    "OffsetGapError",
    "OffsetRegressionError",
    "PermanentError",
    "RebalancingError",
    "RecordTooLargeError",
    "RetryAfterError",
    "RetryableError",
    "TimedOutError",
    "TlsError",
    "UnavailableError",
    "UnknownTopicError",
    "UnreachableError",
    "UnsupportedError",
]


@dataclass(frozen=True)
class BrokerFailure:
    """A broker's error response."""

    code: str
    """The broker's error code, such as `GEN_MISMATCH` or `topic_not_found`."""
    class_: str | None
    """The error's category, if the broker sent one, such as `authorization`, `fencing` or `not_found`."""
    retryable: bool | None
    """The broker's retry hint, if it sent one. Prefer `CursusError.retryable`."""
    fields: dict[str, str] | None
    """The other fields of the response, by name."""


class CursusError(Exception):
    """The base class of this package's errors. An argument of the wrong type causes a `TypeError` instead."""

    code: ClassVar[str] = "ERR_CURSUS"
    """The error's stable name, the same in every language."""
    number: ClassVar[int] = 0
    """The error's stable number, the same in every language."""
    retryable: ClassVar[bool] = False
    """True if retrying the call may succeed."""
    fatal: ClassVar[bool] = False
    """True if the error closes the consumer. Read it from the error, which may be fatal although its class is not."""

    broker: BrokerFailure | None
    """The broker's error response, if one caused this error."""

    def __init__(self, message: str = "", *, broker: BrokerFailure | None = None) -> None:
        super().__init__(message)
        self.broker = broker


class RetryableError(CursusError):
    """The base class of the errors after which the consumer is still usable, and a retry may succeed.

    A loop that polls again after these errors survives rebalances and broker outages.
    """

    retryable = True


class InvalidSettingError(CursusError, ValueError):
    """A setting is unknown or has an invalid value. The message gives the remedy."""

    code = "ERR_INVALID_SETTING"
    number = 1


class InvalidArgumentError(CursusError, ValueError):
    """An argument is invalid, such as a negative timeout, another consumer's batch, or a commit of unread offsets."""

    code = "ERR_INVALID_ARGUMENT"
    number = 2


class InvalidStateError(CursusError):
    """The call is not allowed in the consumer's current state.

    If the application asked for more records while one was unfinished, this error has also closed the consumer.
    """

    code = "ERR_INVALID_STATE"
    number = 3


class ClosedError(CursusError):
    """The consumer is closed, or was closed while the call waited."""

    code = "ERR_CLOSED"
    number = 4


class RebalancingError(RetryableError):
    """The partitions were revoked, or a rebalance is in progress. Poll again to continue.

    `poll` raises this error once after each rebalance. `commit` raises it for records or offsets that were read before
    their partition was revoked, and then commits nothing. Calls such as `seek` and `pause` raise it for a partition
    that was just revoked. `ack` never raises it.
    """

    code = "ERR_REBALANCING"
    number = 5

    stale: list[TopicPartition]
    """The revoked partitions, including any that were assigned to this consumer again.

    Records that were read from them before the rebalance cannot be committed. In the commit modes `ack` and `manual`,
    only these partitions are delivered again, so keep any unprocessed records of the others.
    """
    owned: list[TopicPartition]
    """Partitions that were not revoked: for `poll`, all of them, and for a call such as `commit`, those that it named.

    It may be empty even if some remain. To select the records that can still be committed, use `Consumer.owned`.
    """

    def __init__(
        self,
        message: str = "",
        *,
        broker: BrokerFailure | None = None,
        stale: Iterable[TopicPartition] = (),
        owned: Iterable[TopicPartition] = (),
    ) -> None:
        super().__init__(message, broker=broker)
        self.stale = list(stale)
        self.owned = list(owned)


class TimedOutError(RetryableError, TimeoutError):
    """The call timed out.

    After `commit`, this means that the commit was not sent. After `start`, the consumer keeps trying in the background.
    """

    code = "ERR_TIMED_OUT"
    number = 6


class CommitOutcomeUnknownError(RetryableError):
    """A commit, or an earlier one of the same offsets, got no response.

    The broker may have stored all, some or none of the offsets.
    """

    code = "ERR_COMMIT_OUTCOME_UNKNOWN"
    number = 7


class OffsetRegressionError(CursusError):
    """A commit's offset is below the committed offset. Nothing was changed."""

    code = "ERR_OFFSET_REGRESSION"
    number = 8


class UnreachableError(RetryableError, ConnectionError):
    """No broker could be reached."""

    code = "ERR_UNREACHABLE"
    number = 9


class UnknownTopicError(CursusError):
    """The topic does not exist on any reachable broker."""

    code = "ERR_UNKNOWN_TOPIC"
    number = 10
    fatal = True


class GroupTopicMismatchError(CursusError):
    """The group's topics or protocol differ from this consumer's, or `require_existing_group` found no such group."""

    code = "ERR_GROUP_TOPIC_MISMATCH"
    number = 11
    fatal = True


class AuthenticationError(CursusError):
    """The broker requires credentials, or rejected those given."""

    code = "ERR_AUTHENTICATION"
    number = 12
    fatal = True


class AuthorizationError(CursusError):
    """The principal is not authorized for this operation."""

    code = "ERR_AUTHORIZATION"
    number = 13
    fatal = True


class RecordTooLargeError(CursusError):
    """A record exceeds the protocol's maximum frame size and cannot be fetched."""

    code = "ERR_RECORD_TOO_LARGE"
    number = 14
    fatal = True


class BrokerResponseError(CursusError):
    """The broker returned an error that no other exception class covers, or rejected a lookup such as `committed`."""

    code = "ERR_BROKER"
    number = 15


class ForkedError(CursusError):
    """An object created before a fork was used in the child. Create a new one there."""

    code = "ERR_FORKED"
    number = 17


class InternalError(CursusError):
    """A bug in this library. Please report it."""

    code = "ERR_INTERNAL"
    number = 18


class MaxPollIntervalError(RetryableError):
    """The application did not poll within `max_poll_interval_ms`, so the consumer left its group.

    This error is raised once, by `poll` or an iteration. Poll again to rejoin.
    """

    code = "ERR_MAX_POLL_INTERVAL"
    number = 19

    stale: list[TopicPartition]
    """The partitions that the consumer lost. Their uncommitted records are redelivered."""

    def __init__(
        self,
        message: str = "",
        *,
        broker: BrokerFailure | None = None,
        stale: Iterable[TopicPartition] = (),
    ) -> None:
        super().__init__(message, broker=broker)
        self.stale = list(stale)


class OffsetGapError(CursusError):
    """With `auto_offset_reset=error`: a partition has no committed offset, or its position is not in the log.

    In the latter case, its next record was deleted, the position is past the log end, or the topic was recreated.
    With any setting, a run with checkpoints raises it if the log does not match a stored checkpoint.
    """

    code = "ERR_OFFSET_GAP"
    number = 20
    fatal = True


class TlsError(CursusError):
    """The TLS handshake failed in a way that a retry cannot fix. The message states the problem.

    For example, the broker's or the client's certificate is expired, untrusted or issued for another name, or the two
    sides have no TLS version in common.
    """

    code = "ERR_TLS"
    number = 21
    fatal = True


class UnsupportedError(CursusError):
    """The brokers and this consumer are incompatible.

    The brokers lack a feature that the settings require, or use a record version, group protocol or limit that this
    client does not support.
    """

    code = "ERR_UNSUPPORTED"
    number = 22
    fatal = True


class HandlerFailedError(CursusError):
    """A handler's last attempt failed, and the run has ended. `__cause__` is the last error.

    Neither `dead_letter_topic` nor `on_failure` is set, `on_failure` failed, or `max_consecutive_failures` is reached.
    The record or batch is not committed. The consumer stays open and delivers it again, unless you pass it to `ack`.
    """

    code = "ERR_HANDLER_FAILED"
    number = 23

    record: Record[Any, Any] | None = None
    """The record that failed in `run`."""
    batch: Batch[Any, Any] | None = None
    """The batch that failed in `run_batches`, or None if `load_checkpoint` failed."""
    attempts: int = 0
    """The number of times that the handler was called with the failed record or batch."""
    handler_error: Exception | None = None
    """The handler's error, if `__cause__` is that of `on_failure`. Like `__cause__`, it is not pickled."""

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), self.args, {**vars(self), "handler_error": None}


class PermanentError(Exception):
    """Raise this in a handler if no retry can succeed. The remaining retries are skipped."""


class RetryAfterError(Exception):
    """Raise this in a handler to retry after `delay` instead of the backoff. The retry counts towards `max_retries`.

    `delay` is as for `UnavailableError`.
    """

    delay: float | None
    """The delay in seconds. None selects the backoff."""

    def __init__(self, delay: float | timedelta | str | None, message: str = "") -> None:
        seconds = delay_seconds(delay)
        super().__init__(message or ("retry after the backoff" if seconds is None else f"retry after {seconds:g} s"))
        self.delay = seconds

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.delay, *self.args), vars(self)


class UnavailableError(Exception):
    """Raise this in a handler or `on_failure` if a dependency is down and the record is fine.

    The record waits, and is retried with backoff. It spends no attempt and is not given up, however long that takes.
    Records that need not follow it continue, unless so many wait that their partitions back off.

    A `delay` holds every call of its topic. It is seconds, a `timedelta` or the text of a `Retry-After` header. Any
    unusable value, such as a negative one, selects the backoff.

    It also counts as the cause of an otherwise unclassified error, at any depth, if each was raised with `from`.
    """

    delay: float | None = None
    """The seconds until the next call. None selects the backoff."""

    def __init__(self, message: str = "", delay: float | timedelta | str | None = None) -> None:
        super().__init__(message)
        self.delay = delay_seconds(delay)
