/**
 * Partitions, and how calls name them.
 *
 * @module
 */

import { types } from 'node:util'

import { InvalidArgumentError } from './errors.js'
import { withJson } from './json.js'

const known = new Map<string, TopicPartition[]>()

/**
 * A partition of a topic: what everything is keyed by.
 *
 * There is one for each partition, wherever it comes from: `new TopicPartition('orders', 3)` is the same object each time, and
 * finds what a `Map` has for it.
 */
export class TopicPartition {
  /** The topic's name. */
  declare readonly topic: string
  /** The partition's number, from 0. */
  declare readonly partition: number

  /** @throws {InvalidArgumentError} for a number that no partition has. */
  constructor(topic: string, partition: number) {
    if (typeof topic !== 'string') throw new TypeError(`a topic is named by a string, not ${typeName(topic)}`)
    checkNumber(partition)
    const ofTopic = known.get(topic) ?? []
    const found = ofTopic[partition]
    if (found !== undefined) return found
    Object.assign(this, { topic, partition })
    Object.freeze(this)
    ofTopic[partition] = this
    known.set(topic, ofTopic)
  }

  /** As in logs: `orders-3`. */
  toString(): string {
    return `${this.topic}-${this.partition}`
  }
}

/** A partition as a call may name it: anything with a topic and a number, a record too; or its number, while there is one topic. */
export type Partition = number | { readonly topic: string; readonly partition: number }

/** A whole number from 0 to 2^64 - 1. A string has decimal digits only, as `JSON.stringify` writes offsets. */
export type Offset = bigint | number | string

/** Offsets by partition. An object's keys are partition numbers or, as in JSON, names such as `orders-3`. */
export type Offsets<T = Offset> =
  ReadonlyMap<Partition, T> | { readonly [partition: number]: T } | { readonly [partition: `${string}-${number}`]: T }

/** A partition to assign, optionally with the offset of the first record to read. */
export type PartitionStart =
  number | { readonly topic: string; readonly partition: number; readonly offset?: Offset | undefined }

/** @internal */
export interface Place {
  topic?: string
  partition: number
  offset?: bigint
}

/** What a value is called where it has the wrong type. @internal */
export function typeName(value: unknown): string {
  if (value === null || value === undefined) return String(value)
  if (typeof value !== 'object') return `a ${typeof value}`
  return `an object of ${(value.constructor as { name?: string } | undefined)?.name ?? 'no class'}`
}

/** @internal */
export function checkNumber(partition: unknown): asserts partition is number {
  if (typeof partition !== 'number') throw new TypeError(`a partition is a number, not ${typeName(partition)}`)
  if (!Number.isInteger(partition) || partition < 0 || partition >= 2 ** 31) {
    throw new InvalidArgumentError(`${partition} is not accepted: a partition is a whole number from 0 to 2**31 - 1`)
  }
}

/** @internal */
export function partitions(of: readonly [string, number][]): TopicPartition[] {
  return of.map(([topic, partition]) => new TopicPartition(topic, partition))
}

/** A `Map` by partition. @internal */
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
export function place(partition: Partition): Place {
  if (typeof partition === 'object' && partition !== null && typeof partition.topic === 'string') {
    checkNumber(partition.partition)
    return { topic: partition.topic, partition: partition.partition }
  }
  if (typeof partition !== 'number') {
    throw new TypeError(`a partition is a TopicPartition or its number, not ${typeName(partition)}`)
  }
  checkNumber(partition)
  return { partition }
}

/** One partition, or several. @internal */
export function places(of: Partition | Iterable<Partition>): Place[] {
  if (typeof of === 'object' && of !== null && Symbol.iterator in of) return Array.from(of, place)
  return [place(of)]
}

/** @internal */
export function offset(given: unknown): bigint {
  if (typeof given === 'string' && /^\d+$/.test(given)) return offset(BigInt(given))
  if (typeof given === 'number') {
    if (!Number.isSafeInteger(given)) {
      throw new InvalidArgumentError(
        `${given} is not accepted: beyond 2**53 an offset is a bigint, and always a whole number`,
      )
    }
  } else if (typeof given !== 'bigint') {
    const shown = typeof given === 'string' ? JSON.stringify(given) : typeName(given)
    throw new TypeError(`an offset is a bigint or a number, or a string of its digits, not ${shown}`)
  }
  if (given < 0 || given >= 2n ** 64n) {
    throw new InvalidArgumentError(`${given} is not accepted: an offset is a whole number from 0 to 2**64 - 1`)
  }
  return BigInt(given)
}

/** Offsets by partition, each of them there unless `optional`; nothing where it is something else. @internal */
export function offsets(given: unknown, optional = false): Place[] | undefined {
  if (typeof given !== 'object' || given === null) return undefined
  const start = (named: Place, at: unknown): Place =>
    optional && (at === undefined || at === null) ? named : { ...named, offset: offset(at) }
  if (types.isMap(given)) return Array.from(given as Map<Partition, unknown>, ([named, at]) => start(place(named), at))
  if (!isPlainObject(given)) return undefined
  return Object.entries(given).map(([named, at]) => {
    const [, topic, number] = /^(?:(.+)-)?(\d+)$/.exec(named) ?? []
    if (number === undefined) {
      throw new TypeError(`offsets are by partition, and ${JSON.stringify(named)} is no partition's number`)
    }
    const partition = Number(number)
    return start(place(topic === undefined ? partition : { topic, partition }), at)
  })
}
