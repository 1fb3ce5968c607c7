/**
 * Matches the causes of an error against classes and predicates.
 *
 * @module
 */

import { types } from 'node:util'

import { typeName } from '../base/partition.js'
import { orElse } from './causes.js'
import { withCauses } from './network-errors.js'

/** A class of errors, or a predicate. */
export type ErrorTest = (abstract new (...args: never[]) => unknown) | ((error: unknown) => boolean)

/** The results of {@link causedBy}. @internal */
export const causePredicates = new WeakSet<object>()

/**
 * Returns a predicate that is true if an error or one of its causes matches one of these classes or predicates. Use it
 * if your code wraps a library's errors.
 *
 *     await consumer.run(handler, { unavailableOn: causedBy(PoolExhaustedError) })
 *
 * It follows the same causes as {@link isNetworkError}. A predicate that throws on a cause counts as no match.
 */
export function causedBy(...tests: ErrorTest[]): (error: unknown) => boolean {
  if (tests.length === 0) throw new TypeError('causedBy was given nothing to match: pass a class or a predicate')
  const predicates = tests.map(toPredicate)
  const matchesCause = (cause: unknown) => predicates.some((accepts) => orElse(() => accepts(cause), false))
  const predicate = (error: unknown) => {
    if (predicates.some((accepts) => accepts(error))) return true
    const causes = withCauses(error).slice(1)
    return causes.some((cause) => cause !== undefined && cause !== null && matchesCause(cause))
  }
  causePredicates.add(predicate)
  return predicate
}

function toPredicate(test: unknown): (error: unknown) => boolean {
  if (typeof test !== 'function') throw new TypeError(`causedBy takes classes and predicates, not ${typeName(test)}`)
  // The inherited `message` also identifies a transpiled class, and one from another realm.
  const isClass = 'message' in (Object(test.prototype) as object) || /^class\b/.test(String(test))
  if (isClass) return (error) => error instanceof test
  return (error) => {
    const result = (test as (error: unknown) => unknown)(error)
    if (types.isPromise(result)) throw new TypeError('a predicate of causedBy must return a boolean, not a promise')
    return Boolean(result)
  }
}
