/**
 * Finds promises, lazy values and errors in the return value of a handler, so that only a finished record is committed.
 *
 * @module
 */

import { types } from 'node:util'

import { isError } from '../base/partition.js'

/**
 * A handler or `onFailure` returned a generator, lazy iterator or observable, whose code nothing will run. This error
 * ends the run instead of going to `onFailure`, which could commit the unprocessed record.
 */
export class DeferredWorkError extends TypeError {
  constructor(callback: string) {
    super(
      `${callback} returned an unfinished generator, iterator or observable: ` +
        'loop over it in the function, or for RxJS, return lastValueFrom(observable, { defaultValue: undefined })',
    )
  }
}

/**
 * A set or map that a handler returns is searched for promises and lazy iterators only if it has at most this many
 * entries, or its first value is one of those.
 */
const SMALL_COLLECTION = 32

export function isThenable(value: unknown): value is PromiseLike<unknown> {
  return typeof (value as Partial<PromiseLike<unknown>> | null | undefined)?.then === 'function'
}

/** Detects the observables of RxJS and similar libraries, which use `Symbol.observable` if a polyfill defines it. */
function isObservable(value: object): boolean {
  const { observable = '@@observable' } = Symbol as { observable?: symbol }
  return 'subscribe' in value && (observable in value || '@@observable' in value)
}

/** Detects a generator, an observable, or the result of an iterator's `map` or `filter`. */
export function isLazy(value: object): boolean {
  if (types.isGeneratorObject(value) || isObservable(value)) return true
  return 'next' in value && Symbol.toStringTag in value && value[Symbol.toStringTag] === 'Iterator Helper'
}

function isWork(value: unknown): boolean {
  return mayHoldWork(value) && (isThenable(value) || isLazy(value))
}

/** Returns the values of an array, set or map that must be searched for promises and lazy iterators. */
function itemsOf(value: object): Iterable<unknown> {
  if (Array.isArray(value)) return value as unknown[]
  if (!types.isSet(value) && !types.isMap(value)) return []
  // `record => map.set(…)` returns an ever larger map, so searching all of it after each call would take quadratic time.
  return value.size <= SMALL_COLLECTION || isWork(value.values().next().value) ? value.values() : []
}

/** Returns true if a handler's result is an object, which {@link complete} must search for promises. */
export function mayHoldWork(result: unknown): result is object {
  return typeof result === 'object' && result !== null
}

/** Detects an entry of the result of `Promise.allSettled`. A database's row with such a status has further fields. */
function isSettled(value: object): value is PromiseSettledResult<unknown> {
  // A getter of the application's result may throw.
  const status: unknown = Object.getOwnPropertyDescriptor(value, 'status')?.value
  if (status !== 'rejected' && status !== 'fulfilled') return false
  return (status === 'rejected' ? 'reason' : 'value') in value && Object.keys(value).length === 2
}

/**
 * Adds the failures that a result reports to `errors`: the result itself, or the errors and rejections in an array.
 * Sets and maps do not count, because `(record, cause) => failed.set(record.offset, cause)` returns one.
 */
function collectErrors(result: unknown, errors: unknown[], seen?: Set<unknown>): void {
  if (!mayHoldWork(result)) return
  if (!Array.isArray(result)) {
    if (isError(result)) errors.push(result)
    return
  }
  if (seen?.has(result)) return
  seen ??= new Set()
  seen.add(result)
  for (const item of result as unknown[]) {
    if (!mayHoldWork(item) || !isSettled(item)) collectErrors(item, errors, seen)
    else if (item.status === 'rejected') errors.push(item.reason)
    else collectErrors(item.value, errors, seen)
  }
}

/**
 * Waits for the promises in a result such as that of `records.map(async …)`, and rejects lazy iterators and returned
 * errors. It rejects only after all promises have settled, so that a retry cannot overlap with them.
 */
export async function complete(result: object): Promise<void> {
  const seen = new Set<object>()
  const errors: unknown[] = []
  const values: unknown[] = [result]
  let deferred = false
  collectErrors(result, errors)
  while (values.length > 0) {
    const promises: PromiseLike<unknown>[] = []
    // This loop also visits the values that it appends.
    for (const value of values) {
      if (!mayHoldWork(value) || seen.has(value)) continue
      seen.add(value)
      if (isThenable(value)) promises.push(value)
      else if (isLazy(value)) deferred = true
      else for (const item of itemsOf(value)) values.push(item)
    }
    values.length = 0
    if (promises.length === 0) break
    for (const outcome of await Promise.allSettled(promises)) {
      if (outcome.status === 'fulfilled') {
        values.push(outcome.value)
        collectErrors(outcome.value, errors)
      } else {
        errors.push(outcome.reason)
      }
    }
  }
  if (deferred) throw new DeferredWorkError('the handler or onFailure')
  if (errors.length > 0) throw errors[0]
}
