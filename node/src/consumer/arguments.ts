/**
 * Converts the arguments of the consumer's methods to the forms that the addon takes.
 *
 * @module
 */

import { warnOfUnknownFields } from '../base/options.js'
import {
  offset as checkedOffset,
  offsets,
  type PartitionArg,
  partitionArg,
  type PartitionStart,
  typeName,
} from '../base/partition.js'
import { native } from '../engine/engine.js'
import { Batch, Record } from '../records/records.js'

/**
 * Converts a batch or another iterable of records. Returns `undefined` for an input that is not iterable. `remedy` ends
 * the error for an item that is not a record.
 */
export function asBatch(input: unknown, remedy: string): Batch<unknown, unknown> | undefined {
  if (input instanceof Batch) return input
  if (typeof input !== 'object' || input === null || !(Symbol.iterator in input)) return undefined
  const items = [...(input as Iterable<unknown>)]
  if (items.every((item) => item instanceof Record)) return Batch.from(items)
  const index = items.findIndex((item) => !(item instanceof Record))
  throw new TypeError(`expected only records, but item ${index} is ${typeName(items[index])}: ${remedy}`)
}

export function spansOf(records: unknown): native.Span[] {
  const batch = asBatch(records, 'pass the records that the consumer returned, in one flat array')
  if (batch === undefined)
    throw new TypeError(`expected a Record, a Batch or an array of records, not ${typeName(records)}`)
  return batch._parts().map(({ chunk, from, to }) => ({ index: chunk.index, from, to }))
}

/** Converts the argument of `assign` (a partition, an iterable of them, or offsets by partition) for the addon. */
export function startPositions(input: unknown): PartitionArg[] {
  const start = (partition: PartitionStart): PartitionArg => {
    warnOfUnknownFields('assign', partition, 'topic', 'partition', 'offset')
    const target = partitionArg(partition)
    const offset = typeof partition === 'object' ? (partition.offset ?? undefined) : undefined
    return offset === undefined ? target : { ...target, offset: checkedOffset(offset) }
  }
  if (typeof input === 'object' && input !== null && !('topic' in input)) {
    const byKey = offsets(input, true)
    if (byKey !== undefined) return byKey
    if (Symbol.iterator in input) return Array.from(input as Iterable<PartitionStart>, start)
  }
  return [start(input as PartitionStart)]
}

const names = native.settingNames()

/** Copies inherited settings, such as class getters, because the addon reads only own properties. */
export function withInherited(settings: object): object {
  const inherited = names.filter((name) => name in settings && !Object.hasOwn(settings, name))
  return { ...Object.fromEntries(inherited.map((name) => [name, settings[name as never]])), ...settings }
}
