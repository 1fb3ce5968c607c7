/**
 * What `Consumer.stats` returns. Generated from the core's tables by `make generate`: change those instead.
 *
 * @module
 */

import type { State } from './consumer.js'
import type { TopicPartition } from './partition.js'

/** What a consumer is doing with one partition. */
export interface PartitionStatistics {
  /** The next offset that poll will return. */
  readonly position: bigint
  /** The next offset that is asked of the broker: what lies between the position and this is buffered. */
  readonly fetched: bigint
  /** The committed offset, as far as this consumer knows; absent where nothing is committed. */
  readonly committed: bigint | undefined
  /** Bytes fetched and not yet returned by poll. */
  readonly bufferedBytes: number
  /** The broker it is read from; absent while the leader is unknown. */
  readonly leader: string | undefined
  /**
   * The oldest offset that is delivered but not acknowledged, at which commits stop; absent if there is none or `ack` is not
   * used.
   */
  readonly unacknowledgedOffset: bigint | undefined
}

/** What a consumer is doing, at one moment. */
export interface Statistics {
  /** Where the consumer is in its life. */
  readonly state: State
  /** This member's id, once the group has given one. Absent, as the next two of the group, where there are several groups. */
  readonly member: string | undefined
  /** The group's generation, once joined. */
  readonly generation: number | undefined
  /** The local assignment generation: grows with every assignment that is installed. */
  readonly localGeneration: number
  /** The coordinator's address, once found. */
  readonly coordinator: string | undefined
  /** For how long the coordinator has been out of reach, in seconds; absent while it answers, if only to refuse. */
  readonly coordinatorUnreachableSeconds: number | undefined
  /** Partition by partition, those that are owned. */
  readonly partitions: ReadonlyMap<TopicPartition, PartitionStatistics>
  /** How often the assignment was replaced; the first one doesn't count. */
  readonly rebalances: number
  /** How often a connection was lost or given up. */
  readonly reconnects: number
  /** How many responses had a wrong checksum or length, or could not be decoded. Each closed its connection. */
  readonly corruptFrames: number
  /** How many records poll has returned. */
  readonly records: number
  /** How many records came in again below the position and were dropped. */
  readonly droppedRecords: number
  /** How many offsets were skipped between records: control records, aborted transactions, compaction. */
  readonly skippedOffsets: number
  /** How many commits the broker has taken. */
  readonly commits: number
  /**
   * How many commits counted as carried out because the group was further already: an assignment may begin before the last commit
   * of the member before is seen.
   */
  readonly overtakenCommits: number
  /** Bytes fetched and not yet returned by poll. */
  readonly bufferedBytes: number
  /** Bytes of frames that the application still holds through batches and records. */
  readonly heldBytes: number
  /** What is failing now, or failed last. */
  readonly lastError: string | undefined
  /** For how long it has been failing, in seconds; absent once it works again. */
  readonly failingSeconds: number | undefined
  /** What close gave up, at its deadline or because a rebalance came first. */
  readonly givenUp: readonly string[]
  /** The wire protocol version that the brokers speak, 1 or 2; absent until a handshake has succeeded. */
  readonly wireVersion: number | undefined
  /**
   * The age of the oldest record that is delivered but not acknowledged, in seconds; absent if there is none or `ack` is not
   * used.
   */
  readonly oldestUnacknowledgedSeconds: number | undefined
}
