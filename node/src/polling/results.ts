/**
 * Finds promises and lazy values in the return value of a handler, so that its record is not committed too early.
 *
 * @module
 */

import { types } from 'node:util'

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

function isThenable(value: unknown): value is PromiseLike<unknown> {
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

/**
 * Waits for the promises in a result such as that of `records.map(async …)`, and rejects lazy iterators. It rejects only
 * after all promises have settled, so that a retry cannot overlap with them.
 */
export async function complete(result: object): Promise<void> {
  const seen = new Set<object>()
  const errors: unknown[] = []
  const values: unknown[] = [result]
  let deferred = false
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
      if (outcome.status === 'fulfilled') values.push(outcome.value)
      else errors.push(outcome.reason)
    }
  }
  if (deferred) throw new DeferredWorkError('the handler or onFailure')
  if (errors.length > 0) throw errors[0]
}
