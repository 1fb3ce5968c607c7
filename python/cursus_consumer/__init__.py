"""A consumer for the Cursus message broker.

    from cursus_consumer import Consumer

    with Consumer(brokers=["127.0.0.1:9000"], topic="orders", group_id="billing") as consumer:
        for record in consumer:
            print(record.partition, record.offset, record.value, flush=True)
            consumer.ack(record)

`Consumer` shares a topic's partitions with the other members of its group, or reads manually assigned partitions.
`AsyncConsumer` is its asyncio form. `errors` has the exceptions, and `testing` an embedded cluster for tests.

The guarantees and corner cases that hold in every language are in the reference of the Rust crate `cursus-consumer`,
under the same operation. The manual links to each of them.
"""

from typing import TYPE_CHECKING

from cursus_consumer import errors
from cursus_consumer._caused_by import caused_by
from cursus_consumer._dead_letter import DeadLetter
from cursus_consumer._details import RecordDetails
from cursus_consumer._group import GroupDescription, GroupMember, GroupMetadata, PartitionDescription
from cursus_consumer._handlers import HandlerContext, handler_context
from cursus_consumer._histogram import Histogram
from cursus_consumer._loading import load_settings
from cursus_consumer._logged_errors import logged_exception
from cursus_consumer._monitoring import Health, MetricFamily, Sample
from cursus_consumer._native import (
    BaseConsumer,
    Batch,
    Consumer,
    MonitoringServer,
    Output,
    PendingCommit,
    Record,
    TopicPartition,
    __version__,
    serve_monitoring,
)
from cursus_consumer._network_errors import is_network_error
from cursus_consumer._run_options import RunOptions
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
    HandlerFailedError,
    InternalError,
    InvalidArgumentError,
    InvalidSettingError,
    InvalidStateError,
    MaxPollIntervalError,
    OffsetGapError,
    OffsetRegressionError,
    PermanentError,
    RebalancingError,
    RecordTooLargeError,
    RetryableError,
    RetryAfterError,
    TimedOutError,
    TlsError,
    UnavailableError,
    UnknownTopicError,
    UnreachableError,
    UnsupportedError,
)

# Importing asyncio takes longer than importing this package.
lazy from cursus_consumer._asyncio import AsyncConsumer
lazy from cursus_consumer._to_thread import to_thread

if TYPE_CHECKING:
    # Only the native module imports `_signals`, `testing`, `watch` and the runs.
    # Bundlers such as PyInstaller find them here.
    from cursus_consumer import _signals  # noqa: F401
    from cursus_consumer import testing as _testing  # noqa: F401
    from cursus_consumer._diagnosis import watch as _watch  # noqa: F401
    from cursus_consumer._handlers import threads as _threads  # noqa: F401
    from cursus_consumer._handlers.processes import run as _process_run  # noqa: F401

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
    "DeadLetter",
    "ForkedError",
    "GroupDescription",
    "GroupMember",
    "GroupMetadata",
    "GroupTopicMismatchError",
    "HandlerContext",
    "HandlerFailedError",
    "Health",
    "Histogram",
    "InternalError",
    "InvalidArgumentError",
    "InvalidSettingError",
    "InvalidStateError",
    "MaxPollIntervalError",
    "MetricFamily",
    "MonitoringServer",
    "OffsetGapError",
    "OffsetRegressionError",
    "OptionalSettings",
    "Output",
    "PartitionDescription",
    "PartitionStatistics",
    "PendingCommit",
    "PermanentError",
    "RebalancingError",
    "Record",
    "RecordDetails",
    "RecordTooLargeError",
    "RetryAfterError",
    "RetryableError",
    "RunOptions",
    "Sample",
    "State",
    "Statistics",
    "TimedOutError",
    "TlsError",
    "TopicPartition",
    "UnavailableError",
    "UnknownTopicError",
    "UnreachableError",
    "UnsupportedError",
    "__version__",
    "caused_by",
    "errors",
    "handler_context",
    "is_network_error",
    "load_settings",
    "logged_exception",
    "serve_monitoring",
    "to_thread",
]
