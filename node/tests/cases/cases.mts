/** Cases as they are read and checked, and what their numbers and deadlines mean. */

import { readFileSync } from 'node:fs'
import { fileURLToPath } from 'node:url'
import { isDeepStrictEqual } from 'node:util'

import { Ajv2020 } from 'ajv/dist/2020.js'
import type { Record as Read, TopicPartition } from 'cursus-consumer'

export const FOLDER = fileURLToPath(new URL('../../../tests/cases/', import.meta.url))

/** How much longer than its own deadline a step may take before it counts as hanging, in milliseconds. */
export const GRACE = 15_000
/** How long one of several consumers that are read in turn may wait, in milliseconds. */
export const TURN = 50

// What a case is made of, the schema says.
export type Step = any

/** Something isn't as a case expects it. */
export class Mistake extends Error {}

/** A case failed at one of its steps, counted from 1, or behind them. */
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
const ajv = new Ajv2020({ allErrors: true, strict: false, verbose: true })
const validate = ajv.compile(load(`${FOLDER}schema.json`) as object)

/** As messages show a list of numbers, in every language's runner. */
export function shown(value: unknown): string {
  return JSON.stringify(value).replaceAll(',', ', ')
}

/** Refuses whatever the schema doesn't know. */
export function checkShape(testCase: Step): void {
  if (validate(testCase)) return
  const problems = validate.errors!.map(
    ({ instancePath, message, data }) => `${instancePath}: ${message}: ${shown(data)}`,
  )
  throw new Error(problems.join('; '))
}

/** Makes a record's value: its place, so that it can be told whether it is the right one, and dots up to a size. */
export function value(topic: string, partition: number, offset: number, size = 0): string {
  return `${topic}-${partition}@${offset}`.padEnd(size, '.')
}

export function place(record: Read): string {
  return `${record.topic}-${record.partition}@${record.offset}`
}

/** The numbers of partitions, in order. */
export function numbers(partitions: Iterable<TopicPartition>): number[] {
  return Array.from(partitions, (partition) => partition.partition).sort((a, b) => a - b)
}

/** As JavaScript spells settings and statistics. */
export function camel(name: string): string {
  return name.replace(/_([a-z])/g, (_, letter: string) => letter.toUpperCase())
}

export function respelled(given: object): Record<string, Step> {
  return Object.fromEntries(Object.entries(given).map(([name, what]) => [camel(name), what]))
}

/** What is by partition, by its number. Offsets are numbers, since cases have no larger ones. */
export function byNumber(found: ReadonlyMap<TopicPartition, bigint>): Record<number, number> {
  return Object.fromEntries(Array.from(found, ([partition, what]) => [partition.partition, Number(what)]))
}

/** The offsets that are meant, by partition: each pair is the first and the one behind the last. */
export function ranges(records: Record<string, number[]>): Map<number, number[]> {
  const all = Object.entries(records).map(([partition, ends]): [number, number[]] => {
    const offsets: number[] = []
    for (let i = 0; i < ends.length; i += 2) for (let at = ends[i]!; at < ends[i + 1]!; at++) offsets.push(at)
    return [Number(partition), offsets]
  })
  return new Map(all)
}

/** Whether what was found has all that is expected. */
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

/** Looks until nothing is wrong any more. */
export async function becomes(
  look: () => string | undefined | Promise<string | undefined>,
  limit: number,
): Promise<void> {
  const deadline = performance.now() + limit
  for (let problem; (problem = await look()) !== undefined;) {
    if (performance.now() >= deadline) throw new Mistake(problem)
    await new Promise((resolve) => setTimeout(resolve, 5))
  }
}

export function equal(what: string, found: unknown, expected: unknown): string | undefined {
  if (isDeepStrictEqual(found, expected)) return undefined
  return `${what} is ${JSON.stringify(found)}, and should be ${JSON.stringify(expected)}`
}

/** The deadline that a step names, in milliseconds; 0 where it names none. */
export function longest(step: Step): number {
  const given: Step = Object.values(step as object)[0]
  return Math.max((given.within_ms ?? 0) as number, (given.timeout_ms ?? 0) as number)
}
