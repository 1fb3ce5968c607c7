/**
 * Puts whatever a handler threw into words, for the log and for dead letters.
 *
 * @module
 */

import { typeName } from '../base/partition.js'
import { framesOf, locationOf } from './frames.js'
import { describeIssues, issuesOf } from './issues.js'

const MAX_DEPTH = 3
const MAX_INNER_ERRORS = 5
const MAX_TRACEBACK_BYTES = 4_000
/** The properties that say what went wrong. Others are left out, because they may hold secrets. */
const DETAILS = ['status', 'statusCode', 'code']

export function describeError(error: unknown, code = ''): { cause: string; location: string; traceback: string } {
  const lines = tracebackOf(error, MAX_DEPTH, new Set())
  const cause = orElse(() => describe(error, MAX_DEPTH), 'a value that cannot be described')
  return { cause, location: locationOf(lines, code), traceback: truncate(lines).join('\n') }
}

/** Any property of a thrown value may be a getter that throws. */
export function orElse<T>(read: () => T, fallback: T): T {
  try {
    return read()
  } catch {
    return fallback
  }
}

/**
 * Uses duck typing, because `instanceof` fails for an error from another realm, such as a test runner's sandbox.
 *
 * The details and the members of a group start new lines, because the engine masks the rest of a line after a
 * credential. It then joins the lines with spaces.
 */
function describe(error: unknown, depth: number): string {
  if (Object(error) !== error) return String(error)
  const { cause, message } = error as Partial<Error>
  let text = headline(error as NodeJS.ErrnoException)
  text += detailsOf(error as Record<string, unknown>, text)
  if (depth === 0 || typeof message !== 'string') return text
  const errors = groupedErrors(error)
  // In zod 3, `errors` is another name for the issues, which the headline has listed.
  if (errors.length > 0 && errors !== issuesOf(error as object)) {
    const inner = errors.slice(0, MAX_INNER_ERRORS).map((item) => describe(item, depth - 1))
    if (errors.length > inner.length) inner.push(`and ${errors.length - inner.length} more`)
    text += ` [${inner.join(';\n')}]`
  }
  return cause === undefined ? text : `${text}; caused by ${describe(cause, depth - 1)}`
}

function headline(error: NodeJS.ErrnoException): string {
  const { name, message, code, constructor } = error
  if (typeof message !== 'string') return typeName(error)
  return [name === 'Error' ? constructor.name : name, describeIssues(error) ?? (message || code)]
    .filter(Boolean)
    .join(': ')
}

function detailsOf(error: Record<string, unknown>, known: string): string {
  const details = DETAILS.flatMap((name) => {
    const value = error[name]
    const isNew = typeof value === 'number' || (typeof value === 'string' && !known.includes(value))
    return isNew ? [`${name}: ${value}`] : []
  })
  return details.length === 0 ? '' : `\n(${details.join(', ')})`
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

/** Returns the errors that this one groups, and its `cause`. */
export function causesOf(error: unknown, maxMembers = Infinity): unknown[] {
  const { cause } = Object(error) as Partial<Error>
  return [...groupedErrors(error).slice(0, maxMembers), cause]
}

/** Returns the members of an `AggregateError`, or both errors of a `SuppressedError`, the earlier one first. */
export function groupedErrors(error: unknown): unknown[] {
  const fields = Object(error) as Partial<SuppressedError> & { errors?: unknown }
  if (Array.isArray(fields.errors)) return fields.errors
  // Code that is compiled for an earlier target may throw a plain `Error` of this name.
  return fields.name === 'SuppressedError' ? [fields.suppressed, fields.error] : []
}

/** Keeps as many lines as the engine logs. */
function truncate(lines: string[]): string[] {
  let size = 0
  return lines.filter((line) => (size += Buffer.byteLength(line) + 1) <= MAX_TRACEBACK_BYTES)
}
