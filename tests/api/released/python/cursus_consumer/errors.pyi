...
from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, ClassVar
from cursus_consumer._native import Batch, Record, TopicPartition
__all__ = ['AuthenticationError', 'AuthorizationError', 'BrokerFailure', 'BrokerResponseError', 'ClosedError', 'CommitOutcomeUnknownError', 'CursusError', 'ForkedError', 'GroupTopicMismatchError', 'HandlerFailedError', 'InternalError', 'InvalidArgumentError', 'InvalidSettingError', 'InvalidStateError', 'MaxPollIntervalError', 'OffsetGapError', 'OffsetRegressionError', 'ProtocolError', 'RebalancingError', 'RecordTooLargeError', 'TimedOutError', 'TlsError', 'UnknownTopicError', 'UnreachableError', 'UnsupportedError']
@dataclass(frozen=True)
class BrokerFailure:
    ...
    code: str
    ...
    class_: str | None
    ...
    retryable: bool | None
    ...
    fields: dict[str, str] | None
    ...
class CursusError(Exception):
    ...
    code: ClassVar[str] = 'ERR_CURSUS'
    ...
    number: ClassVar[int] = 0
    ...
    retryable: ClassVar[bool] = False
    ...
    fatal: ClassVar[bool] = False
    ...
    broker: BrokerFailure | None
    ...
    def __init__(self, message: str='', *, broker: BrokerFailure | None=None) -> None:
        self.broker = ...
class InvalidSettingError(CursusError, ValueError):
    ...
    code = 'ERR_INVALID_SETTING'
    number = 1
class InvalidArgumentError(CursusError, ValueError):
    ...
    code = 'ERR_INVALID_ARGUMENT'
    number = 2
class InvalidStateError(CursusError):
    ...
    code = 'ERR_INVALID_STATE'
    number = 3
class ClosedError(CursusError):
    ...
    code = 'ERR_CLOSED'
    number = 4
class RebalancingError(CursusError):
    ...
    code = 'ERR_REBALANCING'
    number = 5
    retryable = True
    stale: list['TopicPartition']
    ...
    owned: list['TopicPartition']
    ...
    def __init__(self, message: str='', *, broker: BrokerFailure | None=None, stale: Iterable['TopicPartition']=(), owned: Iterable['TopicPartition']=()) -> None:
        self.stale = ...
        self.owned = ...
class TimedOutError(CursusError, TimeoutError):
    ...
    code = 'ERR_TIMED_OUT'
    number = 6
    retryable = True
class CommitOutcomeUnknownError(CursusError):
    ...
    code = 'ERR_COMMIT_OUTCOME_UNKNOWN'
    number = 7
    retryable = True
class OffsetRegressionError(CursusError):
    ...
    code = 'ERR_OFFSET_REGRESSION'
    number = 8
class UnreachableError(CursusError, ConnectionError):
    ...
    code = 'ERR_UNREACHABLE'
    number = 9
    retryable = True
class UnknownTopicError(CursusError):
    ...
    code = 'ERR_UNKNOWN_TOPIC'
    number = 10
    fatal = True
class GroupTopicMismatchError(CursusError):
    ...
    code = 'ERR_GROUP_TOPIC_MISMATCH'
    number = 11
    fatal = True
class AuthenticationError(CursusError):
    ...
    code = 'ERR_AUTHENTICATION'
    number = 12
    fatal = True
class AuthorizationError(CursusError):
    ...
    code = 'ERR_AUTHORIZATION'
    number = 13
    fatal = True
class RecordTooLargeError(CursusError):
    ...
    code = 'ERR_RECORD_TOO_LARGE'
    number = 14
    fatal = True
class BrokerResponseError(CursusError):
    ...
    code = 'ERR_BROKER'
    number = 15
class ProtocolError(CursusError):
    ...
    code = 'ERR_PROTOCOL'
    number = 16
    retryable = True
class ForkedError(CursusError):
    ...
    code = 'ERR_FORKED'
    number = 17
class InternalError(CursusError):
    ...
    code = 'ERR_INTERNAL'
    number = 18
class MaxPollIntervalError(CursusError):
    ...
    code = 'ERR_MAX_POLL_INTERVAL'
    number = 19
    retryable = True
    stale: list['TopicPartition']
    ...
    def __init__(self, message: str='', *, broker: BrokerFailure | None=None, stale: Iterable['TopicPartition']=()) -> None:
        self.stale = ...
class OffsetGapError(CursusError):
    ...
    code = 'ERR_OFFSET_GAP'
    number = 20
    fatal = True
class TlsError(CursusError):
    ...
    code = 'ERR_TLS'
    number = 21
    fatal = True
class UnsupportedError(CursusError):
    ...
    code = 'ERR_UNSUPPORTED'
    number = 22
    fatal = True
class HandlerFailedError(CursusError):
    ...
    code = 'ERR_HANDLER_FAILED'
    number = 23
    record: 'Record[Any, Any] | None' = None
    ...
    batch: 'Batch[Any, Any] | None' = None
    ...
    attempts: int = 0
    ...
