/**
 * The types and options of `Consumer.run` and `Consumer.runBatches`.
 *
 * @module
 */

import { types } from 'node:util'

import {
  type BatchOptions,
  checkCount,
  checkDuration,
  checkFunction,
  checkNames,
  checkStop,
  type StopOptions,
} from './options.js'
import { typeName } from './partition.js'

/** Information about one call of a handler. */
export interface HandlerContext {
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /**
   * Aborts if the call is cancelled, after which it no longer counts as a success. Pass it on to `fetch` and similar
   * functions. Its `reason` is an `AbortError`, whose `cause` is `TimedOutError` after the handler timeout,
   * `RebalancingError` if the partition was lost, `ClosedError` if the consumer closes or a graceful stop is nearly out
   * of time, and `InvalidStateError` if the run ended early, for example because a listener failed.
   */
  readonly signal: AbortSignal
}

/**
 * Processes a record or a batch. Its result is awaited, as is an array, set or map of promises. An exception or a
 * rejection is a failure; {@link PermanentError} and {@link RetryAfterError} control its retry. Returning a generator or
 * an observable ends the run with `TypeError`. Each call starts in the async context of the caller of `run`.
 */
export type Handler<T> = (item: T, context: HandlerContext) => unknown

/**
 * Which records are handled one at a time and in offset order: all records of a partition (`partition`), those of a
 * partition that have the same key (`key`), or none (`none`).
 */
export type Ordering = 'partition' | 'key' | 'none'

/** The options of {@link Consumer.run}. `T` is the type that the handler receives. */
export interface RunOptions<T> extends StopOptions {
  /** The maximum number of handler calls in progress. 16 by default. */
  readonly concurrency?: number | undefined
  /** Which records are handled one at a time and in offset order. `partition` by default. */
  readonly ordering?: Ordering | undefined
  /** The number of retries after a failure, or `Infinity`. A retry delays only its key or partition. 0 by default. */
  readonly maxRetries?: number | undefined
  /** The delay before the first retry, 100 by default. It doubles with each retry. Jitter shortens it by up to half. */
  readonly retryBackoffMs?: number | undefined
  /** The longest delay before a retry. By default 10,000, or `retryBackoffMs` if that is longer. */
  readonly maxRetryBackoffMs?: number | undefined
  /**
   * The time after which a handler call is aborted and fails with `TimedOutError`. It includes time in which other code
   * blocks the event loop. Unlimited by default.
   */
  readonly handlerTimeoutMs?: number | undefined
  /**
   * How far handlers may run ahead of a partition's first unfinished record, as a number of records that includes later
   * ones that have finished. At most 4,000,000. By default 1,000 with partition ordering and 10,000 otherwise, or more if
   * the batch size or the concurrency needs it.
   */
  readonly maxPending?: number | undefined
  /**
   * An existing topic that receives a record after its last failed attempt. The record is committed once the brokers
   * have stored that copy. Without this option and `onFailure`, the run rejects with `HandlerFailedError`.
   */
  readonly deadLetterTopic?: string | undefined
  /**
   * How many records or batches of a partition may go to `deadLetterTopic` or `onFailure` in a row. The next one ends
   * the run with `HandlerFailedError`. 0 means any number. By default 10 with a `deadLetterTopic`, and otherwise 0.
   */
  readonly maxConsecutiveFailures?: number | undefined
  /**
   * Called after the last attempt has failed. Once its result resolves, the record or batch is written to
   * `deadLetterTopic`, if that is set, and committed. If it fails, the run rejects with `HandlerFailedError`.
   */
  readonly onFailure?: ((item: T, cause: unknown, context: HandlerContext) => unknown) | undefined
}

/** The options of {@link Consumer.runBatches}. */
export interface RunBatchesOptions<T> extends RunOptions<T>, BatchOptions {
  /**
   * Halves a batch that has failed its last attempt, and each half that fails, until the bad records are alone. The
   * handler then receives good records more than once. False by default.
   */
  readonly splitOnFailure?: boolean | undefined
}

const MIN_COUNTS = { concurrency: 1, maxRetries: 0, maxPending: 1, maxConsecutiveFailures: 0 }
const COUNTS = Object.keys(MIN_COUNTS) as (keyof typeof MIN_COUNTS)[]
const DURATIONS = ['retryBackoffMs', 'maxRetryBackoffMs', 'handlerTimeoutMs'] as const

/** Checks the arguments of `run` or `runBatches`. `more` names the options that only batches have. @internal */
export function checkRun<T>(handler: Handler<T>, options: RunBatchesOptions<T>, ...more: string[]): void {
  checkHandler('the handler', handler)
  checkNames(
    options,
    ...COUNTS,
    'ordering',
    ...DURATIONS,
    'deadLetterTopic',
    'onFailure',
    'signal',
    'stopTimeoutMs',
    ...more,
  )
  for (const name of COUNTS) checkCount(name, options[name], MIN_COUNTS[name])
  for (const name of DURATIONS) checkDuration(name, options[name])
  const { ordering, deadLetterTopic, splitOnFailure, onFailure } = options
  if (ordering !== undefined && typeof ordering !== 'string') {
    throw new TypeError(`ordering must be 'partition', 'key' or 'none', not ${typeName(ordering)}`)
  }
  if (deadLetterTopic !== undefined && typeof deadLetterTopic !== 'string') {
    throw new TypeError(`deadLetterTopic must be a string, not ${typeName(deadLetterTopic)}`)
  }
  if (splitOnFailure !== undefined && typeof splitOnFailure !== 'boolean') {
    throw new TypeError(`splitOnFailure must be a boolean, not ${typeName(splitOnFailure)}`)
  }
  if (onFailure !== undefined) checkHandler('onFailure', onFailure)
  checkStop(options)
}

function checkHandler(name: string, handler: unknown): void {
  checkFunction(name, handler)
  if (types.isGeneratorFunction(handler)) {
    throw new TypeError(`${name} is a generator function, so calling it does not run it: remove the *`)
  }
}
