/**
 * Handler failures: the errors with which a handler controls its retries, and the error that ends a run.
 *
 * @module
 */

import { types } from 'node:util'

import { CursusError, type CursusErrorOptions, type Traits } from '../base/base-errors.js'
import { warnOfUnknownFields, warnOnce } from '../base/options.js'
import { typeName } from '../base/partition.js'
import { native, registerError } from '../engine/engine.js'
import type { Batch, Record } from '../records/records.js'
import { causePredicates } from './caused-by.js'
import { causesOf, describeError, orElse } from './causes.js'
import { identifyError } from './error-type.js'
import { suspectOutage } from './outages.js'
import { ownRetry, RETRY, type Retry } from './retry.js'

/** Bounds the search for an outage, because a getter can make a chain of causes endless. */
const MAX_SEARCHED_ERRORS = 10_000

/**
 * Returns a delay if it is usable. It often comes from a `Retry-After` header, which may be missing or in the past.
 * Throwing would replace the handler's error with an unclassified one.
 */
function usableDelay(delayMs: unknown): number | undefined {
  if (typeof delayMs === 'number') return Number.isFinite(delayMs) && delayMs >= 0 ? delayMs : undefined
  if (delayMs !== undefined && delayMs !== null) {
    warnOnce(`delayMs is ignored, because it is ${typeName(delayMs)}; pass a number of milliseconds`)
  }
  return undefined
}

/** Throw this from a handler for a failure that no retry can fix. The remaining retries are skipped. */
export class PermanentError extends Error {
  override name = this.constructor.name;

  /** @internal */
  [RETRY](): Retry {
    return { permanent: true }
  }
}

/** Throw this from a handler to choose the delay before the next attempt. The retry counts towards `maxRetries`. */
export class RetryAfterError extends Error {
  override name = this.constructor.name
  /** The delay in milliseconds, which replaces the backoff. It is NaN, and the backoff applies, for a negative or missing one. */
  readonly delayMs: number

  constructor(delayMs: number | null | undefined, message?: string, options?: { readonly cause?: unknown }) {
    super(message, options)
    this.delayMs = usableDelay(delayMs) ?? NaN
  }

  /** @internal */
  [RETRY](): Retry {
    return { retryAfterMs: this.delayMs }
  }
}

/**
 * Throw this from a handler or `onFailure` if a dependency is down and the record is fine. The record waits, and is
 * retried with backoff. It spends no attempt and is not given up. If many records wait, their partitions back off.
 *
 * It also counts as the `cause` of an otherwise unclassified error, or as a member of an `AggregateError` or a
 * `SuppressedError`, at any depth.
 */
export class UnavailableError extends Error {
  override name = this.constructor.name
  /** How many milliseconds every call of its topic waits. For a delay that is missing, negative or not finite, the backoff applies. */
  readonly delayMs: number | undefined

  constructor(
    message?: string,
    options: { readonly delayMs?: number | null | undefined; readonly cause?: unknown } = {},
  ) {
    super(message, options)
    // Throwing would turn the outage into an unclassified failure.
    if (typeof options !== 'object') warnOnce('UnavailableError ignores its second argument; pass { delayMs }')
    warnOfUnknownFields('UnavailableError', options, 'delayMs', 'cause')
    this.delayMs = usableDelay(options?.delayMs)
  }

  /** @internal */
  [RETRY](): Retry {
    return this.delayMs === undefined ? { unavailable: true } : { unavailable: true, retryAfterMs: this.delayMs }
  }
}

// Logs and dead letters show these names, which a minifier would change.
for (const [value, errorClass] of Object.entries({ PermanentError, RetryAfterError, UnavailableError })) {
  Object.defineProperty(errorClass, 'name', { value })
}

/**
 * The options that classify what a handler or `onFailure` throws. They are not asked about an {@link UnavailableError},
 * a {@link PermanentError} or a {@link RetryAfterError}. If one throws, the run rejects with a `TypeError` whose
 * `cause` is that error, and the record is delivered again.
 *
 * With `deadLetterTopic` or `onFailure`, an error that nothing classifies is an outage if it or one of its causes is a
 * network error, a full disk or quota, SQLite's "database is locked", or an HTTP 429, 502, 503, 504 or 529. Such a status
 * must be in the error's response, beside its `headers`, or in an HTTP client's class. A `Response` of `fetch` counts if
 * it is thrown or is the `cause`. The record waits at least as long as the response's `Retry-After` header says, up to 60 s.
 */
export interface ErrorPredicates {
  /** Returns true for an error to treat like {@link UnavailableError}. It is asked first. See {@link isNetworkError}. */
  readonly unavailableOn?: ((error: unknown) => boolean) | undefined
  /**
   * Returns true for an error to treat like {@link PermanentError}. It is also asked about the causes of an error
   * that wraps an outage: a match hides the outage in or behind that cause, and a throw counts as no match.
   */
  readonly permanentOn?: ((error: unknown) => boolean) | undefined
}

/** Describes and classifies whatever a handler threw. Throws if a predicate does. @internal */
export function toFailure(error: unknown, predicates: ErrorPredicates): native.FailureArg {
  const identity = identifyError(error)
  return { ...describeError(error, identity.code), ...identity, ...classify(error, predicates) }
}

function classify(error: unknown, predicates: ErrorPredicates): Retry {
  const own = ownRetry(error)
  if (own !== undefined) return own
  if (matches(predicates, 'unavailableOn', error)) return { unavailable: true }
  if (matches(predicates, 'permanentOn', error)) return { permanent: true }
  const wrapped = wrappedOutage(error, predicates)
  if (wrapped !== undefined) return wrapped
  const isClassified = (cause: unknown) => ownRetry(cause) !== undefined || isPermanentCause(cause, predicates)
  return suspectOutage(error, isClassified)
}

function matches(predicates: ErrorPredicates, name: keyof ErrorPredicates, error: unknown): boolean {
  let result: unknown
  try {
    result = predicates[name]?.(error)
  } catch (cause) {
    const problem = `${name} threw (${describeError(cause).cause}) when asked about (${describeError(error).cause})`
    const masked = native.redactForSpan(problem, []).replaceAll('\n', ' ')
    throw new TypeError(`${masked}: it must return a boolean for any error`, { cause })
  }
  if (types.isPromise(result)) throw new TypeError(`${name} must return a boolean, not a promise`, { cause: error })
  if (typeof result === 'function' && causePredicates.has(result)) {
    throw new TypeError(`${name} must return a boolean, not a predicate: write causedBy(...)(error)`, { cause: error })
  }
  return Boolean(result)
}

/** A predicate need not expect the errors that the handler wraps, so its failure counts as no match. */
function isPermanentCause(cause: unknown, predicates: ErrorPredicates): boolean {
  return orElse(() => matches(predicates, 'permanentOn', cause) && !matches(predicates, 'unavailableOn', cause), false)
}

/**
 * Returns the outage with the longest delay among an error's causes. An error that classifies itself, or that
 * `permanentOn` matches, hides its own causes, so that a handler can give up on an outage.
 */
function wrappedOutage(error: unknown, predicates: ErrorPredicates): Retry | undefined {
  const errors = new Set([error])
  let outage: Retry | undefined
  let searched = 0
  // This loop also visits the errors that it adds.
  for (const next of errors) {
    const retry = ownRetry(next)
    if (retry?.unavailable === true) {
      if (outage === undefined || (retry.retryAfterMs ?? 0) > (outage.retryAfterMs ?? 0)) outage = retry
    } else if (retry === undefined && searched < MAX_SEARCHED_ERRORS) {
      searched += 1
      const causes = orElse(() => causesOf(next), []).filter((cause) => cause !== undefined)
      const isWrappedWrapper = next !== error && causes.length > 0
      if (isWrappedWrapper && isPermanentCause(next, predicates)) continue
      for (const cause of causes) errors.add(cause)
    }
  }
  return outage
}

/** The constructor options of {@link HandlerFailedError}. */
export interface HandlerFailedErrorOptions extends CursusErrorOptions {
  /** The failed record. */
  readonly record?: Record<unknown, unknown> | undefined
  /** The failed batch. */
  readonly batch?: Batch<unknown, unknown> | undefined
  /** The number of times that the handler was called with the failed record or batch. */
  readonly attempts?: number | undefined
  /** The handler's error, if `onFailure` failed too. */
  readonly handlerError?: unknown
}

/**
 * A handler failed on its last attempt, or the failure callback failed. `cause` is that function's error.
 *
 * The consumer stays open, and delivers the failed records again. To skip them, pass `record` or `batch` to `ack`.
 */
export class HandlerFailedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 23 }
  override readonly code = 'ERR_HANDLER_FAILED'
  /** The record on which `run` failed. */
  declare readonly record: Record<unknown, unknown> | undefined
  /** The batch on which `runBatches` failed, unless `loadCheckpoint` did. */
  declare readonly batch: Batch<unknown, unknown> | undefined
  /** The number of times that the handler was called with the record or batch. */
  readonly attempts: number
  /** If `onFailure` failed too, the handler's error. `cause` is then that of `onFailure`. */
  declare readonly handlerError: unknown

  constructor(message?: string, options: HandlerFailedErrorOptions = {}) {
    super(message, options)
    this.attempts = options.attempts ?? 0
    // Not enumerable, so that a JSON logger does not print the records' contents.
    Object.defineProperties(this, {
      record: { value: options.record },
      batch: { value: options.batch },
      handlerError: { value: options.handlerError },
    })
  }
}

registerError('HandlerFailedError', HandlerFailedError)
