/**
 * The run options. Generated from the core's tables by `make generate`. Do not edit.
 *
 * @module
 */

/**
 * Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the records of a
 * partition that have the same key, where records without a key count as one key. `none`: any records may be handled
 * concurrently. The order holds within an assignment.
 */
export type Ordering = 'partition' | 'key' | 'none'

/** The options of `run` and `runBatches` that the consumer's settings can also supply. */
export interface HandlerOptions {
  /**
   * The maximum number of handler calls that run at the same time. Each running call occupies one slot. Default: 1, or 16 if
   * `ordering` is given.
   */
  readonly concurrency?: number | undefined
  /**
   * Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the records of a
   * partition that have the same key, where records without a key count as one key. `none`: any records may be handled
   * concurrently. The order holds within an assignment. Default: `partition`.
   */
  readonly ordering?: Ordering | undefined
  /**
   * How many times a failed handler call is retried. A retry delays only its own key or partition. May be `Infinity`. Default: 0,
   * or 3 with a dead-letter topic or a failure callback.
   */
  readonly maxRetries?: number | undefined
  /**
   * The delay before the first retry of a handler call. It doubles with each retry, and jitter shortens it by up to half.
   * Default: 100 ms.
   */
  readonly retryBackoffMs?: number | undefined
  /** The longest delay before the retry of a handler call. Default: 10 s, or the first delay if that is longer. */
  readonly maxRetryBackoffMs?: number | undefined
  /**
   * The time after which a handler call is cancelled and counts as failed. It must be shorter than `maxPollIntervalMs`. A thread
   * or a promise is not interrupted, so the handler must check for cancellation. In asyncio and Node, the timer pauses while the
   * event loop is blocked. If other calls keep finishing, a call is still cancelled within twice this time. Default: no timeout.
   */
  readonly handlerTimeoutMs?: number | undefined
  /**
   * How many records handlers may run ahead in a partition, counted from its first unfinished record. Later records that have
   * finished count too. If that record is stuck, the partition's delivery stops at this limit. At most 4,000,000. Default: 1,000
   * with partition ordering and no output topic, and 10,000 otherwise, or more if the batch size or the concurrency needs it.
   */
  readonly maxPending?: number | undefined
  /**
   * The topic that receives a record after its last failed attempt, so that the run continues. The record is committed once the
   * brokers have stored that copy. A failure callback is called before the write. The topic must exist, and the consumer must be
   * allowed to read and write it, but must not subscribe to it. Default: none.
   */
  readonly deadLetterTopic?: string | undefined
  /**
   * How many adjacent records or batches of a partition may go to the dead-letter topic or the failure callback. The next one
   * ends the run. 0 means no limit. It replaces the default of `max_failure_ratio`. May be `Infinity`. Default: none.
   */
  readonly maxConsecutiveFailures?: number | undefined
  /**
   * How many records the run may give up within any minute, besides those that `max_failure_ratio` allows. Beyond this limit, a
   * failed record waits and is retried. Without a dead-letter topic and a failure callback, the limit is 0. It replaces the
   * default of `max_failure_ratio`. Without a ratio, it does not count permanent failures. May be `Infinity`. Default: 10 with a
   * failure ratio, and otherwise no limit.
   */
  readonly maxFailuresPerMinute?: number | undefined
  /**
   * How many handler calls the whole run may start per second, retries included. The calls are evenly spaced. A batch counts as
   * one call. Default: no limit.
   */
  readonly maxCallsPerSecond?: number | undefined
  /**
   * How many records the run may give up for each one that it handles. The run saves unused allowance for up to 20 records, and
   * starts with that much. A topic cannot use what another has earned. Beyond it, `max_failures_per_minute` applies. At most 1.
   * Default: 0.25 with a dead-letter topic or a failure callback, unless `max_failures_per_minute` or `max_consecutive_failures`
   * is given.
   */
  readonly maxFailureRatio?: number | undefined
  /**
   * How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this off. It assumes one once
   * six of a topic's records have had an unclassified error or a timeout with few successes between them, until the topic handles
   * ten records in a row. Meanwhile a record that has failed its last attempt waits and is retried, unless its failure is
   * permanent. If both the argument and the setting are given, the shorter applies. Default: no outage is assumed.
   */
  readonly assumeOutageForMs?: number | undefined
  /**
   * The topic that receives the handler's results. A record is committed once the brokers have stored its outputs. Several topics
   * are separated by commas, and the first is the default. Each must exist, and the consumer must be allowed to read and write
   * it, but must not subscribe to it. Default: none.
   */
  readonly outputTopic?: string | readonly string[] | undefined
  /**
   * Whether an output that a cluster's replication would damage fails its record, such as one that is not UTF-8. Turn it off only
   * for brokers whose replication has been repaired. It has no effect on a standalone broker. Default: true.
   */
  readonly outputReplicationCheck?: boolean | undefined
  /**
   * Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The same input must give the
   * same topics and keys. It needs `output_topic`, a group, Wire v2 and a handler for single records, and refuses seeks. Default:
   * false.
   */
  readonly exactlyOnce?: boolean | undefined
}

/** The further options of `runBatches` that the settings can also supply. */
export interface BatchHandlerOptions {
  /**
   * Whether to halve a batch after its last failed attempt, and each half that fails, until the bad records are alone. The
   * handler then receives good records more than once. A batch with more records than `max_failures_per_minute` allows is split
   * anyway. This also halves a batch that has waited for `maxPollIntervalMs` after a default outage. It has no effect on a
   * handler for single records. Default: false, or true with a dead-letter topic or a failure callback.
   */
  readonly splitOnFailure?: boolean | undefined
}

/** How to check the type of an option. @internal */
export interface OptionRule {
  readonly name: keyof HandlerOptions | keyof BatchHandlerOptions
  readonly kind: 'count' | 'duration' | 'number' | 'boolean' | 'string' | 'topics'
  readonly min: number
  readonly choices?: readonly string[]
  readonly isForBatches: boolean
}

/** @internal */
export const RUN_OPTIONS: readonly OptionRule[] = [
  { name: 'concurrency', kind: 'count', min: 1, isForBatches: false },
  { name: 'ordering', kind: 'string', min: 0, choices: ['partition', 'key', 'none'], isForBatches: false },
  { name: 'maxRetries', kind: 'count', min: 0, isForBatches: false },
  { name: 'retryBackoffMs', kind: 'duration', min: 0, isForBatches: false },
  { name: 'maxRetryBackoffMs', kind: 'duration', min: 0, isForBatches: false },
  { name: 'handlerTimeoutMs', kind: 'duration', min: 1, isForBatches: false },
  { name: 'maxPending', kind: 'count', min: 1, isForBatches: false },
  { name: 'deadLetterTopic', kind: 'string', min: 0, isForBatches: false },
  { name: 'maxConsecutiveFailures', kind: 'count', min: 0, isForBatches: false },
  { name: 'splitOnFailure', kind: 'boolean', min: 0, isForBatches: true },
  { name: 'maxFailuresPerMinute', kind: 'count', min: 0, isForBatches: false },
  { name: 'maxCallsPerSecond', kind: 'number', min: 1, isForBatches: false },
  { name: 'maxFailureRatio', kind: 'number', min: 0, isForBatches: false },
  { name: 'assumeOutageForMs', kind: 'duration', min: 0, isForBatches: false },
  { name: 'outputTopic', kind: 'topics', min: 0, isForBatches: false },
  { name: 'outputReplicationCheck', kind: 'boolean', min: 0, isForBatches: false },
  { name: 'exactlyOnce', kind: 'boolean', min: 0, isForBatches: false },
]
