"""A consumer for the Cursus message broker.

    from cursus_consumer import Consumer

    with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="billing") as consumer:
        for record in consumer:
            print(record.partition, record.offset, record.value)

`Consumer` is a member of a group; the members share a topic's partitions. Without a group it reads what it assigns to
itself. `AsyncConsumer` is the same for asyncio. `errors` has the exceptions, `testing` a cluster for tests.
"""

from typing import TYPE_CHECKING, Any

from cursus_consumer import errors
from cursus_consumer._details import RecordDetails
from cursus_consumer._group import GroupDescription, GroupMember, GroupMetadata, PartitionDescription
from cursus_consumer._loading import load_settings
from cursus_consumer._native import BaseConsumer, Batch, Consumer, PendingCommit, Record, TopicPartition, __version__
from cursus_consumer._settings import ConsumerSettings, OptionalSettings
from cursus_consumer._state import State
from cursus_consumer._statistics import PartitionStatistics, Statistics
from cursus_consumer.errors import (
    AuthenticationError,
    AuthorizationError,
    BrokerFailure,
    BrokerResponseError,
    ClosedError,
    CommitOutcomeUnknownError,
    CursusError,
    ForkedError,
    GroupTopicMismatchError,
    InternalError,
    InvalidArgumentError,
    InvalidSettingError,
    InvalidStateError,
    MaxPollIntervalError,
    OffsetGapError,
    OffsetRegressionError,
    ProtocolError,
    RebalancingError,
    RecordTooLargeError,
    TimedOutError,
    TlsError,
    UnknownTopicError,
    UnreachableError,
    UnsupportedError,
)

if TYPE_CHECKING:
    from cursus_consumer._asyncio import AsyncConsumer

__all__ = [
    "AsyncConsumer",
    "AuthenticationError",
    "AuthorizationError",
    "BaseConsumer",
    "Batch",
    "BrokerFailure",
    "BrokerResponseError",
    "ClosedError",
    "CommitOutcomeUnknownError",
    "Consumer",
    "ConsumerSettings",
    "CursusError",
    "ForkedError",
    "GroupDescription",
    "GroupMember",
    "GroupMetadata",
    "GroupTopicMismatchError",
    "InternalError",
    "InvalidArgumentError",
    "InvalidSettingError",
    "InvalidStateError",
    "MaxPollIntervalError",
    "OffsetGapError",
    "OffsetRegressionError",
    "OptionalSettings",
    "PartitionDescription",
    "PartitionStatistics",
    "PendingCommit",
    "ProtocolError",
    "RebalancingError",
    "Record",
    "RecordDetails",
    "RecordTooLargeError",
    "State",
    "Statistics",
    "TimedOutError",
    "TlsError",
    "TopicPartition",
    "UnknownTopicError",
    "UnreachableError",
    "UnsupportedError",
    "__version__",
    "errors",
    "load_settings",
]


def __getattr__(name: str) -> Any:
    # Who doesn't need it doesn't wait for asyncio to be loaded, which takes longer than everything else here.
    if name == "AsyncConsumer":
        from cursus_consumer._asyncio import AsyncConsumer

        globals()[name] = AsyncConsumer
        return AsyncConsumer
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
