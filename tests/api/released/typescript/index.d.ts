export { Consumer, type ConsumerEvents, type ConsumerListener, type PendingCommit, type PollOptions, type State, type TimeoutOptions, type WaitOptions, } from './consumer.js';
export { AuthenticationError, AuthorizationError, type BrokerFailure, BrokerResponseError, ClosedError, CommitOutcomeUnknownError, CursusError, type CursusErrorOptions, ForkedError, GroupTopicMismatchError, InternalError, InvalidArgumentError, InvalidSettingError, InvalidStateError, MaxPollIntervalError, OffsetGapError, OffsetRegressionError, ProtocolError, RebalancingError, RecordTooLargeError, type StaleErrorOptions, TimedOutError, TlsError, UnknownTopicError, UnreachableError, UnsupportedError, } from './errors.js';
export type { GroupDescription, GroupMember, GroupMetadata, PartitionDescription } from './group.js';
export { type Logger, type LogLevel, setLogger } from './logs.js';
export { type Offsets, type Partition, TopicPartition } from './partition.js';
export { Batch, Record, type RecordFields } from './records.js';
export type { ConsumerSettings } from './settings.js';
export type { PartitionStatistics, Statistics } from './statistics.js';
