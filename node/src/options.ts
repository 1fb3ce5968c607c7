/**
 * Validation of options objects.
 *
 * @module
 */

import { isPlainObject, typeName } from './partition.js'

/** Rejects unknown options, so that a misspelled one is not silently ignored. */
export function checkNames(input: object, ...names: string[]): void {
  if (typeof input !== 'object' || input === null)
    throw new TypeError(`options must be an object, not ${typeName(input)}`)
  for (const name in input) {
    if (!names.includes(name)) throw new TypeError(`unknown option ${name}: choose from ${names.join(', ')}`)
  }
}

/** Checks the names and types of wait options. The addon checks the timeout's range. */
export function checkWait(input: { timeoutMs?: unknown; signal?: unknown }, ...more: string[]): void {
  checkNames(input, 'timeoutMs', ...more)
  const { timeoutMs, signal } = input
  if (timeoutMs !== undefined && typeof timeoutMs !== 'number') {
    throw new TypeError(`timeoutMs must be a number of milliseconds, not ${typeName(timeoutMs)}`)
  }
  // Use duck typing, because `instanceof` fails for a signal from another realm, such as a test runner's sandbox.
  const { aborted, throwIfAborted } = Object(signal) as Partial<AbortSignal>
  if (signal !== undefined && (typeof aborted !== 'boolean' || typeof throwIfAborted !== 'function')) {
    throw new TypeError(`signal must be an AbortSignal, not ${typeName(signal)}`)
  }
}

const warned = new Set<string>()

function warnOnce(message: string): void {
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

/** Warns about an argument after the last one that a call takes, such as another client's options. */
export function warnOfExtraArguments(call: string, extra: readonly unknown[], remedy: string): void {
  if (extra[0] !== undefined) warnOnce(`${call} ignores its extra argument, ${typeName(extra[0])}; ${remedy}`)
}
