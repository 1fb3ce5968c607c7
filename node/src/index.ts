/**
 * A consumer for the Cursus message broker.
 *
 *     import { Consumer } from 'cursus-consumer'
 *
 *     await using consumer = new Consumer({ brokers: ['127.0.0.1:9000'], topic: 'orders', groupId: 'billing' })
 *     for await (const record of consumer) {
 *       await work(record) // your own code
 *       consumer.ack(record)
 *     }
 *
 * A {@link Consumer} shares a topic's partitions with the other members of its group, or reads manually assigned
 * partitions. `cursus-consumer/testing` has an embedded cluster for tests.
 *
 * The guarantees and corner cases that hold in every language are in the reference of the Rust crate `cursus-consumer`,
 * under the same operation. The manual links to each of them.
 *
 * @module
 */

export {
  Consumer,
  type ConsumerEvents,
  type ConsumerListener,
  type PendingCommit,
  type PollOptions,
  type Records,
  type TimeoutOptions,
  type WaitOptions,
} from './consumer/consumer.js'
export type { Deserializers, OptionalDeserializers } from './records/deserializers.js'
export type { RecordDetails } from './generated/details.js'
export { loadSettings, type LoadSettingsOptions } from './consumer/environment.js'
export {
  AuthenticationError,
  AuthorizationError,
  type BrokerFailure,
  BrokerResponseError,
  ClosedError,
  CommitOutcomeUnknownError,
  CursusError,
  type CursusErrorOptions,
  ForkedError,
  GroupTopicMismatchError,
  InternalError,
  InvalidArgumentError,
  InvalidSettingError,
  InvalidStateError,
  MaxPollIntervalError,
  OffsetGapError,
  OffsetRegressionError,
  RebalancingError,
  RecordTooLargeError,
  RetryableError,
  type StaleErrorOptions,
  TimedOutError,
  TlsError,
  UnknownTopicError,
  UnreachableError,
  UnsupportedError,
} from './base/errors.js'
export {
  type ErrorPredicates,
  HandlerFailedError,
  type HandlerFailedErrorOptions,
  PermanentError,
  RetryAfterError,
  UnavailableError,
} from './handlers/failures.js'
export type { GroupDescription, GroupMember, GroupMetadata, PartitionDescription } from './base/group.js'
export type {
  CheckpointContext,
  CheckpointLoader,
  CheckpointOptions,
  Handler,
  HandlerContext,
  HandlerFor,
  OutputHandler,
  RunBatchesOptions,
  RunOptions,
  WithOutputTopic,
} from './handlers/handlers.js'
export { type OptionalOutput, Output, type OutputOptions, type Outputs } from './handlers/outputs.js'
export { type Logger, type LogLevel, setLogger } from './engine/logs.js'
export type { Health, Histogram, MetricFamily, Sample } from './base/monitoring.js'
export { type MonitoringServer, serveMonitoring } from './exporters/monitoring-server.js'
export { causedBy, type ErrorTest } from './handlers/caused-by.js'
export { isNetworkError } from './handlers/network-errors.js'
export type { BatchOptions, StopOptions } from './base/options.js'
export { type Offset, type Offsets, type Partition, type PartitionStart, TopicPartition } from './base/partition.js'
export { Batch, type DeadLetter, Record, type RecordFields } from './records/records.js'
export type { BatchHandlerOptions, HandlerOptions, Ordering } from './generated/run-options.js'
export type { ConsumerSettings } from './generated/settings.js'
export type { State } from './base/state.js'
export type { PartitionStatistics, Statistics } from './generated/statistics.js'
export type { RecordStream } from './polling/stream.js'
