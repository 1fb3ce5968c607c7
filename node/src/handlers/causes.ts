/**
 * Puts whatever a handler threw into words, for the log and for dead letters.
 *
 * @module
 */

import { typeName } from '../base/partition.js'
import { framesOf, locationOf } from './frames.js'

const MAX_DEPTH = 3
const MAX_INNER_ERRORS = 5
const MAX_TRACEBACK_BYTES = 4_000
/** The properties that say what went wrong. Others are left out, because they may hold secrets. */
const DETAILS = ['status', 'statusCode', 'code']

export function describeError(error: unknown): { cause: string; location: string; traceback: string } {
  const lines = tracebackOf(error, MAX_DEPTH, new Set())
  const cause = orElse(() => describe(error, MAX_DEPTH), 'a value that cannot be described')
  return { cause, location: locationOf(lines), traceback: truncate(lines).join('\n') }
}

/** Any property of a thrown value may be a getter that throws. */
export function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read()
  } catch {
    return fallback
  }
}

/** Uses duck typing, because `instanceof` fails for an error from another realm, such as a test runner's sandbox. */
function describe(error: unknown, depth: number): string {
  if (Object(error) !== error) return String(error)
  const { cause, errors, message } = error as Partial<AggregateError>
  let text = headline(error as NodeJS.ErrnoException)
  text += detailsOf(error as Record<string, unknown>, text)
  if (depth === 0 || typeof message !== 'string') return text
  if (Array.isArray(errors) && errors.length > 0) {
    const inner = errors.slice(0, MAX_INNER_ERRORS).map((item) => describe(item, depth - 1))
    if (errors.length > inner.length) inner.push(`and ${errors.length - inner.length} more`)
    text += ` [${inner.join('; ')}]`
  }
  return cause === undefined ? text : `${text}; caused by ${describe(cause, depth - 1)}`
}

function headline(error: NodeJS.ErrnoException): string {
  const { name, message, code, constructor } = error
  if (typeof message !== 'string') return typeName(error)
  return [name === 'Error' ? constructor.name : name, message || code].filter(Boolean).join(': ')
}

function detailsOf(error: Record<string, unknown>, known: string): string {
  const details = DETAILS.flatMap((name) => {
    const value = error[name]
    const isNew = typeof value === 'number' || (typeof value === 'string' && !known.includes(value))
    return isNew ? [`${name}: ${value}`] : []
  })
  return details.length === 0 ? '' : ` (${details.join(', ')})`
}

/** Returns the frames of an error, and then those of its causes. */
function tracebackOf(error: unknown, depth: number, seen: Set<unknown>): string[] {
  if (seen.has(error)) return []
  seen.add(error)
  const lines = orElse(() => framesOf(error), [])
  for (const cause of depth === 0 ? [] : orElse(() => causesOf(error, MAX_INNER_ERRORS), [])) {
    const inner = tracebackOf(cause, depth - 1, seen)
    if (inner.length > 0) lines.push('caused by:', ...inner)
  }
  return lines
}

/** Returns the members of an `AggregateError`, and an error's `cause`. */
export function causesOf(error: unknown, maxMembers = Infinity): unknown[] {
  const { cause, errors } = Object(error) as { cause?: unknown; errors?: unknown[] }
  return [...(Array.isArray(errors) ? errors.slice(0, maxMembers) : []), cause]
}

/** Keeps as many lines as the engine logs. */
function truncate(lines: string[]): string[] {
  let size = 0
  return lines.filter((line) => (size += Buffer.byteLength(line) + 1) <= MAX_TRACEBACK_BYTES)
}
