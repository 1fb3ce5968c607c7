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
   * Aborts if the handler call times out, its partition is lost or the consumer closes. The call then no longer counts
   * as a success. During a graceful stop, the signal aborts only shortly before the stop's timeout. Pass it on to
   * `fetch` and similar functions.
   */
  readonly signal: AbortSignal
}

/**
 * Processes a record or a batch. Its result is awaited, as is an array, set or map of promises. An exception or a
 * rejection is a failure. Returning a generator ends the run with `TypeError`.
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
   * ones that have finished. At most 50,000. By default 1,000 with partition ordering and 10,000 otherwise, or more if
   * the batch size or the concurrency needs it.
   */
  readonly maxPending?: number | undefined
  /**
   * Called after the last attempt has failed, for example to write to a dead-letter topic. The record or batch is
   * committed once this callback's result resolves. If this callback fails or is omitted, the run rejects with
   * `HandlerFailedError`.
   */
  readonly onFailure?: ((item: T, cause: unknown, context: HandlerContext) => unknown) | undefined
}

/** The options of {@link Consumer.runBatches}. */
export interface RunBatchesOptions<T> extends RunOptions<T>, BatchOptions {}

const COUNTS = ['concurrency', 'maxRetries', 'maxPending'] as const
const DURATIONS = ['retryBackoffMs', 'maxRetryBackoffMs', 'handlerTimeoutMs'] as const

/** Checks the arguments of `run` or `runBatches`. `more` names further options, which the caller checks. @internal */
export function checkRun<T>(handler: Handler<T>, options: RunOptions<T>, ...more: string[]): void {
  checkHandler('the handler', handler)
  checkNames(options, ...COUNTS, 'ordering', ...DURATIONS, 'onFailure', 'signal', 'stopTimeoutMs', ...more)
  for (const name of COUNTS) checkCount(name, options[name], name === 'maxRetries' ? 0 : 1)
  for (const name of DURATIONS) checkDuration(name, options[name])
  const { ordering, onFailure } = options
  if (ordering !== undefined && typeof ordering !== 'string') {
    throw new TypeError(`ordering must be 'partition', 'key' or 'none', not ${typeName(ordering)}`)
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
