/**
 * The result of `Consumer.stats`. Generated from the core's tables by `make generate`. Do not edit.
 *
 * @module
 */

import type { Histogram } from '../base/monitoring.js'
import type { State } from '../base/state.js'
import type { TopicPartition } from '../base/partition.js'

/** The statistics of one partition. */
export interface PartitionStatistics {
  /** The first offset that the application has not received from a poll or loop, or in a handler. */
  readonly position: bigint
  /** The next offset to fetch. Records between the position and this offset are buffered or queued for handlers. */
  readonly fetched: bigint
  /** The last known committed offset; absent if there is none. */
  readonly committed: bigint | undefined
  /** Bytes fetched and not yet returned by poll. */
  readonly bufferedBytes: number
  /** The address of the partition's leader; absent while it is unknown. */
  readonly leader: string | undefined
  /**
   * The offset of the oldest delivered record that waits for its acknowledgement or handler, which commits cannot pass; absent if
   * there is none, or neither `ack` nor handlers are used.
   */
  readonly unacknowledgedOffset: bigint | undefined
  /**
   * The last known end of the log. It is requested every `metadataRefreshMs`, and fetched records raise it. This offset and the
   * lag are absent until the first response, and while the position is past the end.
   */
  readonly endOffset: bigint | undefined
  /**
   * The number of retained offsets between the position and `endOffset`. Control records and aborted records at the end of the
   * log stop counting once a fetch has found no record there.
   */
  readonly lag: bigint | undefined
  /**
   * Like `lag`, but counted from the committed offset, or from the start offset or the last seek if nothing is committed. Offsets
   * committed by a producer's transaction are reflected only if commits are manual and the application reads or exports
   * `metrics`.
   */
  readonly committedLag: bigint | undefined
  /** The time since the last successful request for `endOffset`, in seconds. */
  readonly lagAgeSeconds: number | undefined
}

/** A snapshot of a consumer's statistics. */
export interface Statistics {
  /** The lifecycle state. */
  readonly state: State
  /** The member id, once joined; absent if the consumer is in several groups. */
  readonly member: string | undefined
  /** The group's generation, once joined; absent if the consumer is in several groups. */
  readonly generation: number | undefined
  /** A counter that increases whenever this consumer receives an assignment. Unlike `generation`, it is kept by the client. */
  readonly localGeneration: number
  /** The coordinator's address, once discovered; absent if the consumer is in several groups. */
  readonly coordinator: string | undefined
  /** How long the coordinator has been unreachable, in seconds; absent while it responds, even with errors. */
  readonly coordinatorUnreachableSeconds: number | undefined
  /** The statistics of each assigned partition. */
  readonly partitions: ReadonlyMap<TopicPartition, PartitionStatistics>
  /** The number of rebalances, excluding the first assignment. */
  readonly rebalances: number
  /** The number of connections that could not be opened, failed while in use or returned a malformed response. */
  readonly reconnects: number
  /** The number of responses with a wrong checksum, length or encoding. Each closed its connection. */
  readonly corruptFrames: number
  /** The number of records delivered to polls, loops and handlers. */
  readonly records: number
  /** The number of fetched records that were discarded because they were below the position. */
  readonly droppedRecords: number
  /** The number of offsets skipped because of control records, aborted transactions or compaction. */
  readonly skippedOffsets: number
  /** The number of commits that the broker accepted. */
  readonly commits: number
  /**
   * The number of commits treated as successful because the group's offset was already higher. This happens if the previous
   * owner's last commit becomes visible after the assignment starts.
   */
  readonly overtakenCommits: number
  /** Bytes fetched and not yet returned by poll. */
  readonly bufferedBytes: number
  /** Bytes of fetch responses that stay in memory because the application still holds batches or records from them. */
  readonly heldBytes: number
  /** The current or most recent error. */
  readonly lastError: string | undefined
  /**
   * How long the oldest ongoing failure has lasted, in seconds; absent while nothing is failing. Failures of handlers do not
   * count.
   */
  readonly failingSeconds: number | undefined
  /**
   * The commits and group leave requests that close could not complete, for example because of its timeout or a rebalance, and
   * the last 1,000 partitions in which a stop or graceful revocation left work to be repeated.
   */
  readonly givenUp: readonly string[]
  /** The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded. */
  readonly wireVersion: number | undefined
  /**
   * The age of the oldest delivered record that waits for its acknowledgement or handler, in seconds; absent if there is none, or
   * neither `ack` nor handlers are used.
   */
  readonly oldestUnacknowledgedSeconds: number | undefined
  /** Bytes of fetched record batches, after decompression, including those that were discarded. */
  readonly bytes: number
  /** The number of commit requests that failed, including those that were retried. */
  readonly commitFailures: number
  /**
   * The number of offset resets that skipped unread records: after retention, or with `latest` in a topic that a pattern has
   * found.
   */
  readonly offsetGaps: number
  /** The number of offsets skipped by the resets in `offsetGaps`. */
  readonly lostRecords: number
  /** The number of handler calls that repeated a failed call. */
  readonly handlerRetries: number
  /** The duration of successful fetch requests, including the broker's wait for records. Streams are not timed. */
  readonly fetchSeconds: Histogram
  /** The duration of commit requests, including failed ones. */
  readonly commitSeconds: Histogram
  /**
   * The duration of handler calls. While calls take less than a millisecond, up to 257 are timed together, and each is recorded
   * as their mean duration.
   */
  readonly handlerSeconds: Histogram
  /** The duration of each period in the state `rebalancing`, excluding the first assignment. */
  readonly rebalanceSeconds: Histogram
  /** The number of handler calls that failed or timed out, including those that were retried. */
  readonly handlerFailures: number
  /** The number of handler calls that exceeded the handler timeout. */
  readonly handlerTimeouts: number
  /** The number of failed records that were finished by the dead-letter topic or the failure callback. */
  readonly deadLetters: number
  /** The number of calls of the handler or the failure callback that are running. */
  readonly handlersInFlight: number
  /** How often a position was moved back because the broker had lost the end of a partition's log. */
  readonly logTruncations: number
  /**
   * How long the oldest waiting record has waited for an unavailable dependency or the failure budget, in seconds; absent if none
   * has waited for 3 s.
   */
  readonly handlerBackoffSeconds: number | undefined
  /**
   * How long the oldest record that the application has not received has been known to exist, in seconds; absent if there is
   * none. Brokers send no timestamps, so the record may be older. It is updated once a second.
   */
  readonly backlogSeconds: number | undefined
  /**
   * Why the consumer is behind: `waiting`, `stuck`, `paused`, `fetching`, `cpu`, `event_loop`, `rate_limit`, `concurrency`,
   * `retries`, `ordering`, `outputs`, `application` or `unknown`; absent while it keeps up.
   */
  readonly bottleneck: string | undefined
  /** The evidence for `bottleneck`, and the remedy. It never has a key, a value or an error's message. */
  readonly bottleneckDetail: string | undefined
  /** The number of outputs that the brokers have acknowledged. */
  readonly outputs: number
  /**
   * The memory of the outputs that the brokers have not acknowledged. No call starts while it is half of `maxBufferedBytes` or
   * more.
   */
  readonly pendingOutputBytes: number
  /**
   * For how long a partition of an output topic has acknowledged none of the outputs that wait for it, in seconds; absent below 3
   * s.
   */
  readonly outputWaitSeconds: number | undefined
  /** With `exactly_once`, the number of outputs that were not written, because the log already had them. */
  readonly skippedOutputs: number
  /** With `exactly_once`, the number of `outputs` that were written without deduplication, and so may be duplicates. */
  readonly repeatedOutputs: number
}
