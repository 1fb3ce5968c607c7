/**
 * `TopicPartition`, and the conversion of partition and offset arguments.
 *
 * @module
 */

import { types } from 'node:util'

import { InvalidArgumentError } from './base-errors.js'
import { withJson } from './json.js'

const known = new Map<string, TopicPartition[]>()

/**
 * A topic name and a partition number.
 *
 * Instances are interned: `new TopicPartition('orders', 3)` always returns the same object, so it works as a `Map` key.
 */
export class TopicPartition {
  /** The topic's name. */
  declare readonly topic: string
  /** The partition's number, from 0. */
  declare readonly partition: number

  /** @throws {InvalidArgumentError} if the partition number is out of range. */
  constructor(topic: string, partition: number) {
    if (typeof topic !== 'string') throw new TypeError(`a topic must be a string, not ${typeName(topic)}`)
    checkNumber(partition)
    const ofTopic = known.get(topic) ?? []
    const found = ofTopic[partition]
    if (found !== undefined) return found
    Object.assign(this, { topic, partition })
    Object.freeze(this)
    ofTopic[partition] = this
    known.set(topic, ofTopic)
  }

  /** Formats the partition as `orders-3`. */
  toString(): string {
    return `${this.topic}-${this.partition}`
  }
}

/**
 * A partition argument: an object with a topic and a partition, such as a record. With one topic, a number suffices.
 */
export type Partition = number | { readonly topic: string; readonly partition: number }

/** A whole number from 0 to 2^64 - 1. A string must have only decimal digits, like this package's offsets in JSON. */
export type Offset = bigint | number | string

/** Offsets by partition. An object's keys are partition numbers or, as in JSON, names such as `orders-3`. */
export type Offsets<T = Offset> =
  ReadonlyMap<Partition, T> | { readonly [partition: number]: T } | { readonly [partition: `${string}-${number}`]: T }

/** A partition to assign, optionally with the offset of the first record to read. */
export type PartitionStart =
  number | { readonly topic: string; readonly partition: number; readonly offset?: Offset | undefined }

/** @internal */
export interface PartitionArg {
  topic?: string
  partition: number
  offset?: bigint
}

/** Describes a value's type for an error message. @internal */
export function typeName(value: unknown): string {
  if (value === null || value === undefined) return String(value)
  if (typeof value !== 'object') return `a ${typeof value}`
  return `an instance of ${(value.constructor as { name?: string } | undefined)?.name ?? 'no class'}`
}

/** @internal */
export function checkNumber(partition: unknown): asserts partition is number {
  if (typeof partition !== 'number') throw new TypeError(`a partition must be a number, not ${typeName(partition)}`)
  if (!Number.isInteger(partition) || partition < 0 || partition >= 2 ** 31) {
    throw new InvalidArgumentError(
      `${partition} is not accepted: a partition must be a whole number from 0 to 2**31 - 1`,
    )
  }
}

/** @internal */
export function partitions(of: readonly [string, number][]): TopicPartition[] {
  return of.map(([topic, partition]) => new TopicPartition(topic, partition))
}

/** Converts the addon's entries to a `Map` by partition. @internal */
export function byPartition<T>(of: unknown): Map<TopicPartition, T> {
  const entries = of as [[string, number], T][]
  return withJson(
    new Map(entries.map(([[topic, partition], value]) => [new TopicPartition(topic, partition), withJson(value)])),
  )
}

/** Whether a value is an object literal, of any realm: Jest runs tests in a realm of their own. @internal */
export function isPlainObject(value: unknown): value is object {
  if (typeof value !== 'object' || value === null) return false
  const prototype: unknown = Object.getPrototypeOf(value)
  return prototype === null || Object.getPrototypeOf(prototype) === null
}

/** @internal */
export function partitionArg(partition: Partition): PartitionArg {
  if (typeof partition === 'object' && partition !== null && typeof partition.topic === 'string') {
    checkNumber(partition.partition)
    return { topic: partition.topic, partition: partition.partition }
  }
  if (typeof partition !== 'number') {
    throw new TypeError(`a partition must be a TopicPartition or its number, not ${typeName(partition)}`)
  }
  checkNumber(partition)
  return { partition }
}

/** Converts one partition or an iterable of partitions. @internal */
export function partitionArgs(of: Partition | Iterable<Partition>): PartitionArg[] {
  if (typeof of === 'object' && of !== null && Symbol.iterator in of) return Array.from(of, partitionArg)
  return [partitionArg(of)]
}

/** @internal */
export function offset(input: unknown): bigint {
  if (typeof input === 'string' && /^\d+$/.test(input)) return offset(BigInt(input))
  if (typeof input === 'number') {
    if (!Number.isSafeInteger(input)) {
      throw new InvalidArgumentError(
        `${input} is not accepted: an offset must be a whole number; pass a bigint for 2**53 or more`,
      )
    }
  } else if (typeof input !== 'bigint') {
    const shown = typeof input === 'string' ? JSON.stringify(input) : typeName(input)
    throw new TypeError(`an offset must be a bigint, a number or a string of digits, not ${shown}`)
  }
  if (input < 0 || input >= 2n ** 64n) {
    throw new InvalidArgumentError(`${input} is not accepted: an offset must be a whole number from 0 to 2**64 - 1`)
  }
  return BigInt(input)
}

/**
 * Converts a `Map` or an object literal of offsets by partition. Returns `undefined` for any other input. With
 * `optional`, an offset may be `undefined` or `null`.
 *
 * @internal
 */
export function offsets(input: unknown, optional = false): PartitionArg[] | undefined {
  if (typeof input !== 'object' || input === null) return undefined
  const start = (target: PartitionArg, at: unknown): PartitionArg =>
    optional && (at === undefined || at === null) ? target : { ...target, offset: offset(at) }
  if (types.isMap(input))
    return Array.from(input as Map<Partition, unknown>, ([target, at]) => start(partitionArg(target), at))
  if (!isPlainObject(input)) return undefined
  return Object.entries(input).map(([target, at]) => {
    const [, topic, number] = /^(?:(.+)-)?(\d+)$/.exec(target) ?? []
    if (number === undefined) {
      throw new TypeError(
        `invalid offsets key ${JSON.stringify(target)}: use a partition number or a name like orders-3`,
      )
    }
    const partition = Number(number)
    return start(partitionArg(topic === undefined ? partition : { topic, partition }), at)
  })
}

/** An error from another realm is no instance of `Error`, and a `DOMException` may not be a native error. @internal */
export function isError(value: unknown): value is Error {
  return Error.isError(value) || (!types.isProxy(value) && value instanceof Error)
}
