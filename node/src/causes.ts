/**
 * Puts whatever a handler threw into words, for the log and for dead letters.
 *
 * @module
 */

import { basename, sep } from 'node:path'

import { typeName } from './partition.js'

const MAX_DEPTH = 3
const MAX_INNER_ERRORS = 5
const MAX_TRACEBACK_BYTES = 4_000
/** The properties that say what went wrong. Others are left out, because they may hold secrets. */
const DETAILS = ['status', 'statusCode', 'code']
/** The frames that call a handler. */
const CALLERS = [__dirname + sep, 'node:async_hooks', 'node:internal/process/task_queues']
/** The frames beyond this file only started the run. */
const RUNNER = `${__dirname}${sep}runner.js`

export function describeError(error: unknown): { cause: string; location: string; traceback: string } {
  const frames = orElse(() => framesOf(error), [])
  const cause = orElse(() => describe(error, MAX_DEPTH), 'a value that cannot be described')
  return { cause, location: locationOf(frames), traceback: frames.join('\n') }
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

/** Returns as many frames of an error's stack as the engine logs, innermost first. */
function framesOf(error: unknown): string[] {
  const { stack, message = '' } = Object(error) as Partial<Error>
  if (typeof stack !== 'string') return []
  // The stack starts with the message, whose further lines may look like frames.
  const text = message.includes('\n') ? stack.replace(message, '') : stack
  const frames: string[] = []
  let size = 0
  for (const [frame] of text.matchAll(/(?<=\n {4})at .*/g)) {
    if (frame.includes(RUNNER)) break
    if (CALLERS.some((caller) => frame.includes(caller))) continue
    size += Buffer.byteLength(frame) + 1
    if (size > MAX_TRACEBACK_BYTES) break
    frames.push(frame)
  }
  return frames
}

/** Describes the innermost frame that has a file, preferring the application's to those of libraries. */
function locationOf(frames: string[]): string {
  const places = frames.flatMap((frame) => {
    const [, name, file, line] = /^at (?:async )?(?:([^(]+) \()?(.+):(\d+):\d+\)?$/.exec(frame) ?? []
    return file === undefined ? [] : [{ name, file, line }]
  })
  const place = places.find(({ file }) => !/^node:|node_modules/.test(file)) ?? places[0]
  if (place === undefined) return ''
  return `${basename(place.file)}:${place.line}${place.name === undefined ? '' : ` in ${place.name}`}`
}
