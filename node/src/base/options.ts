/**
 * Options that several methods share, and the validation of options objects.
 *
 * @module
 */

import { InvalidArgumentError } from './base-errors.js'
import { isPlainObject, typeName } from './partition.js'

/** An abort signal that ends a loop, stream or handler run and closes the consumer, and the time limit for that. */
export interface StopOptions {
  /** Aborting it calls {@link Consumer.stop}, so the operation ends without an error and the consumer closes. */
  readonly signal?: AbortSignal | undefined
  /** The time limit of the graceful stop that `signal` triggers, in milliseconds. 10,000 by default. */
  readonly stopTimeoutMs?: number | undefined
}

/** The options of {@link Consumer.batches}. */
export interface BatchOptions extends StopOptions {
  /** The maximum number of records in a batch. The setting `maxPollRecords` by default. */
  readonly maxRecords?: number | undefined
  /** How long an incomplete batch waits for more records. 0 by default. A batch is never empty. */
  readonly maxWaitMs?: number | undefined
}

export function checkObject(name: string, input: unknown): void {
  if (typeof input !== 'object' || input === null)
    throw new TypeError(`${name} must be an object, not ${typeName(input)}`)
}

export function checkFunction(name: string, input: unknown): void {
  if (typeof input !== 'function') throw new TypeError(`${name} must be a function, not ${typeName(input)}`)
}

/** Checks an optional count, which may be `Infinity`. */
export function checkCount(name: string, input: unknown, min: number, fallback = 'the default'): void {
  if (input === undefined) return
  if (typeof input !== 'number') throw new TypeError(`${name} must be a number, not ${typeName(input)}`)
  if (input >= min && (Number.isInteger(input) || input === Infinity)) return
  const expected = input >= min ? 'a whole number' : `${min} or more`
  throw new InvalidArgumentError(
    `${name}=${input} is not accepted: it must be ${expected}, or omitted to use ${fallback}`,
  )
}

/** Checks an optional number of milliseconds. */
export function checkDuration(name: string, input: unknown): void {
  if (input === undefined) return
  if (typeof input !== 'number') throw new TypeError(`${name} must be a number of milliseconds, not ${typeName(input)}`)
  if (!(input >= 0)) throw new InvalidArgumentError(`${name}=${input} is not accepted: it must be 0 or more`)
}

export function checkStop({ signal, stopTimeoutMs }: StopOptions): void {
  checkSignal(signal)
  checkDuration('stopTimeoutMs', stopTimeoutMs)
}

export function checkBatching({ maxRecords, maxWaitMs }: BatchOptions): void {
  checkCount('maxRecords', maxRecords, 1, 'maxPollRecords')
  checkDuration('maxWaitMs', maxWaitMs)
}

/** Rejects unknown options, so that a misspelled one is not silently ignored. */
export function checkNames(input: object, ...names: string[]): void {
  checkObject('options', input)
  for (const name in input) {
    if (!names.includes(name)) throw new TypeError(`unknown option ${name}: choose from ${names.join(', ')}`)
  }
}

/** Checks the option names, and the types of `timeoutMs` and `signal`. The addon checks the timeout's range. */
export function checkWait(input: { timeoutMs?: unknown; signal?: unknown }, ...more: string[]): void {
  checkNames(input, 'timeoutMs', ...more)
  const { timeoutMs, signal } = input
  if (timeoutMs !== undefined && typeof timeoutMs !== 'number') {
    throw new TypeError(`timeoutMs must be a number of milliseconds, not ${typeName(timeoutMs)}`)
  }
  checkSignal(signal)
}

function checkSignal(signal: unknown): void {
  // Use duck typing, because `instanceof` fails for a signal from another realm, such as a test runner's sandbox.
  const { aborted, throwIfAborted } = Object(signal) as Partial<AbortSignal>
  if (signal !== undefined && (typeof aborted !== 'boolean' || typeof throwIfAborted !== 'function')) {
    throw new TypeError(`signal must be an AbortSignal, not ${typeName(signal)}`)
  }
}

const warned = new Set<string>()

/** @internal */
export function warnOnce(message: string): void {
  if (warned.has(message)) return
  warned.add(message)
  process.emitWarning(message, { type: 'CursusWarning', code: 'CURSUS_IGNORED_ARGUMENT' })
}

/** Warns about properties of an object literal that a call does not use. */
export function warnOfUnknownFields(call: string, input: unknown, ...names: string[]): void {
  if (!isPlainObject(input)) return
  for (const name in input) {
    if (!names.includes(name)) warnOnce(`${call} ignores the property ${name}; it accepts ${names.join(', ')}`)
  }
}

/**
 * Warns about an argument after the last one that a call takes, such as options in the style of another client library.
 */
export function warnOfExtraArguments(call: string, extra: readonly unknown[], remedy: string): void {
  if (extra[0] !== undefined) warnOnce(`${call} ignores its extra argument, ${typeName(extra[0])}; ${remedy}`)
}
