/** Loading of cases, and helpers for their offsets, deadlines and assertions. */

import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'

import type { Record as Read, TopicPartition } from 'cursus-consumer'

export const FOLDER = fileURLToPath(new URL('../../../tests/cases/', import.meta.url))

/** The milliseconds past its deadline after which a step counts as hung. */
export const GRACE = 15_000
/** The poll timeout, in milliseconds, when several consumers are polled round-robin. */
export const POLL_TIMEOUT = 50

// tests/cases/schema.json describes the structure.
export type Step = any

/** A step's expectation was not met. */
export class Mismatch extends Error {}

/** A failed case, with the 1-based number of the failed step if there is one. */
export class Failure extends Error {
  constructor(
    message: string,
    readonly step: number | undefined,
    cause?: unknown,
  ) {
    super(message, { cause })
  }
}

export function load(path: string): Step {
  return JSON.parse(readFileSync(path, 'utf8'))
}

export const defaults = load(`${FOLDER}defaults.json`)

/** Formats a value as the other languages' runners do in their messages. */
export function shown(value: unknown): string {
  return JSON.stringify(value).replaceAll(',', ', ')
}

/** Builds a record's expected value: its topic, partition and offset, padded with dots to `size`. */
export function value(topic: string, partition: number, offset: number, size = 0): string {
  return `${topic}-${partition}@${offset}`.padEnd(size, '.')
}

export function place(record: Read): string {
  return `${record.topic}-${record.partition}@${record.offset}`
}

/** Returns the sorted partition numbers. */
export function numbers(partitions: Iterable<TopicPartition>): number[] {
  return Array.from(partitions, (partition) => partition.partition).sort((a, b) => a - b)
}

/** Converts a setting or statistic name to camelCase. */
export function camel(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
}

export function camelKeys(given: object): Record<string, Step> {
  return Object.fromEntries(Object.entries(given).map(([name, what]) => [camel(name), what]))
}

/** Converts offsets to an object keyed by partition number. The cases' offsets fit in a `number`. */
export function byNumber(found: ReadonlyMap<TopicPartition, bigint>): Record<number, number> {
  return Object.fromEntries(Array.from(found, ([partition, what]) => [partition.partition, Number(what)]))
}

/** Expands each partition's [start, end) pairs to a list of offsets. */
export function ranges(records: Record<string, number[]>): Map<number, number[]> {
  const all = Object.entries(records).map(([partition, ends]): [number, number[]] => {
    const offsets: number[] = []
    for (let i = 0; i < ends.length; i += 2) for (let at = ends[i]!; at < ends[i + 1]!; at++) offsets.push(at)
    return [Number(partition), offsets]
  })
  return new Map(all)
}

/** Returns true if `found` has every expected property. */
export function fits(expected: Record<string, unknown>, found: Record<string, unknown>): boolean {
  return Object.entries(expected).every(([name, what]) => isDeepStrictEqual(found[name], what))
}

/** The version to run a case on: 2, or CURSUS_TEST_WIRE_VERSION, unless the case excludes it. */
export function wireVersion(testCase: Step): 1 | 2 {
  const preferred = Number(process.env.CURSUS_TEST_WIRE_VERSION ?? 2)
  const allowed = testCase.wire_versions ?? [preferred]
  return allowed.includes(preferred) ? (preferred as 1 | 2) : allowed[0]
}

/** A step's deadline in milliseconds. */
export function within(step: Step, key = 'within_ms'): number {
  return (step[key] ?? defaults.within_ms) as number
}

/** Retries a check until it reports no problem. */
export async function eventually(
  probe: () => string | undefined | Promise<string | undefined>,
  limit: number,
): Promise<void> {
  const deadline = performance.now() + limit
  for (let problem; (problem = await probe()) !== undefined;) {
    if (performance.now() >= deadline) throw new Mismatch(problem)
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
}

export function equal(what: string, found: unknown, expected: unknown): string | undefined {
  if (isDeepStrictEqual(found, expected)) return undefined
  return `${what} is ${JSON.stringify(found)}, expected ${JSON.stringify(expected)}`
}

/** Returns a step's explicit time limit in milliseconds, or 0 if it has none. */
export function longest(step: Step): number {
  const given: Step = Object.values(step as object)[0]
  return Math.max((given.within_ms ?? 0) as number, (given.timeout_ms ?? 0) as number)
}
