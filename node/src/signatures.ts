/**
 * Identifies the kind of a failure, by which the engine tells a bad record from a pool that has closed at a stop.
 *
 * @module
 */

import { framesOf, positionsOf } from './frames.js'

const MAX_ERRORS = 100

type ErrorFields = Partial<AggregateError & NodeJS.ErrnoException>

/** Lists the types and locations of an error and of all that it wraps. The result is empty if one of them is unknown. */
export function signatureOf(error: unknown): string {
  const errors = new Set([error])
  const kinds = new Set<string>()
  for (const next of errors) {
    const frames = framesOf(next)
    if (frames.length === 0 || errors.size > MAX_ERRORS) return ''
    const fields = next as ErrorFields
    const wrapped = wrappedBy(fields)
    const quoted = wrapped.length === 0 ? quotedCause(fields) : ''
    kinds.add([fields.constructor.name, fields.name, fields.code, quoted, ...positionsOf(frames)].join(' '))
    for (const inner of wrapped) errors.add(inner)
  }
  return [...kinds].toSorted().join('\n')
}

function wrappedBy(error: ErrorFields): unknown[] {
  // Many wrappers have a property of their own, such as `original`. A validator's `errors` are not exceptions.
  const members: unknown[] = Array.isArray(error.errors) ? error.errors : []
  const others = [...members, ...Object.values<unknown>(error)].filter((value) => 'stack' in Object(value))
  const causes = error.name === 'AggregateError' ? [error.cause, ...members] : [error.cause]
  return [...causes.filter((cause) => cause !== undefined && cause !== null), ...others]
}

/**
 * A wrapper such as `new Error('not saved: ' + error.message)` keeps nothing else of its cause. A phrase after the colon
 * therefore stands for that cause, without the numbers and quoted values that differ between records.
 */
function quotedCause({ message = '' }: ErrorFields): string {
  const [, ...parts] = message.replace(/".*"/s, '').split(': ')
  const words = parts.flatMap((part) => part.split(/\s/)).filter((word) => /^\p{L}+[.,!]?$/u.test(word))
  return words.length > 1 ? words.join(' ') : ''
}
