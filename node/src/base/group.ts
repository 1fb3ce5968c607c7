/**
 * Group membership metadata and group descriptions.
 *
 * @module
 */

import { inspect } from 'node:util'

import type { TopicPartition } from './partition.js'

/** A consumer's group membership in one generation, which a transactional offset commit needs. */
export interface GroupMetadata {
  /** The group id. */
  readonly group: string
  /** The group's topic. Empty for a batch of several topics. */
  readonly topic: string
  /** The broker-assigned member id. */
  readonly member: string
  /** The group's generation. */
  readonly generation: number
  /**
   * The tokens that prove that this member of a cooperative group owns its partitions. A transactional offset commit
   * must include them. Absent in other kinds of group. `util.inspect` redacts them; `JSON.stringify` and
   * `structuredClone` keep them.
   */
  readonly ownership?: string
}

/** A member of a group. */
export interface GroupMember {
  /** The broker-assigned member id. */
  readonly member: string
  /** The member's partitions. It may have none if the group has more members than partitions. */
  readonly partitions: readonly TopicPartition[]
}

/** A group's progress in one partition. */
export interface PartitionDescription {
  /** The member that owns the partition, if any. */
  readonly member: string | undefined
  /** The committed offset, if any. The broker does not distinguish a committed offset of 0 from none. */
  readonly committed: bigint | undefined
  /**
   * The log end minus the committed offset. Absent if the leader does not know the partition.
   *
   * If the committed offset is past the log end, for example after a topic was recreated, this is the number of offsets
   * by which the log must grow to reach the committed offset.
   */
  readonly lag: bigint | undefined
}

/** A group's members and its progress in each partition. */
export interface GroupDescription {
  /** The group id. */
  readonly group: string
  /** The group's topic. In a multi-topic group, all its topics, separated by commas. */
  readonly topic: string
  /** `Stable` if the group has members, otherwise `Dead`. */
  readonly state: string
  /** The group's generation. */
  readonly generation: number
  /** The group's members. */
  readonly members: readonly GroupMember[]
  /** Every partition of the topics, including unassigned ones. */
  readonly partitions: ReadonlyMap<TopicPartition, PartitionDescription>
}

/** An `inspect` method that hides the ownership tokens. It is enumerable, so that a spread copy is redacted too. */
const REDACTION = {
  [inspect.custom](this: GroupMetadata): GroupMetadata {
    const { group, topic, member, generation } = this
    return { group, topic, member, generation, ownership: '<redacted>' }
  },
}

/** Keeps the ownership tokens out of `console.log` and `util.inspect`. @internal */
export function withRedaction(metadata: GroupMetadata): GroupMetadata {
  return metadata.ownership === undefined ? metadata : { ...metadata, ...REDACTION }
}
