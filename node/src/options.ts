/**
 * What calls are given beside their arguments.
 *
 * @module
 */

import { isPlainObject, typeName } from './partition.js'

/** Refuses options that there aren't: one that is misspelt would change what the call does, and nobody would know. */
export function checkNames(given: object, ...names: string[]): void {
  if (typeof given !== 'object' || given === null) throw new TypeError(`options are an object, not ${typeName(given)}`)
  for (const name in given) {
    if (!names.includes(name)) throw new TypeError(`there is no option ${name} here: there is ${names.join(', ')}`)
  }
}

/** Refuses what no call can wait for, as far as names and types go; the engine refuses wrong numbers. */
export function checkWait(given: { timeoutMs?: unknown; signal?: unknown }, ...more: string[]): void {
  checkNames(given, 'timeoutMs', ...more)
  const { timeoutMs, signal } = given
  if (timeoutMs !== undefined && typeof timeoutMs !== 'number') {
    throw new TypeError(`timeoutMs is a number of milliseconds, not ${typeName(timeoutMs)}`)
  }
  // By what it can do: one that was made elsewhere, as in a test runner's own world, is of another class.
  const { aborted, throwIfAborted } = Object(signal) as Partial<AbortSignal>
  if (signal !== undefined && (typeof aborted !== 'boolean' || typeof throwIfAborted !== 'function')) {
    throw new TypeError(`signal is an AbortSignal, not ${typeName(signal)}`)
  }
}

const warned = new Set<string>()

function warnOnce(message: string): void {
  if (warned.has(message)) return
  warned.add(message)
  process.emitWarning(message, { type: 'CursusWarning', code: 'CURSUS_IGNORED_ARGUMENT' })
}

/** Warns about properties of an object literal that a call does not use. */
export function warnOfUnknownFields(call: string, given: unknown, ...names: string[]): void {
  if (!isPlainObject(given)) return
  for (const name in given) {
    if (!names.includes(name)) warnOnce(`${call} ignores the property ${name}; it accepts ${names.join(', ')}`)
  }
}

/** Warns about an argument after the last one that a call takes, such as another client's options. */
export function warnOfExtraArguments(call: string, extra: readonly unknown[], remedy: string): void {
  if (extra[0] !== undefined) warnOnce(`${call} ignores its extra argument, ${typeName(extra[0])}; ${remedy}`)
}
