/**
 * Handler failures: the errors with which a handler controls its retries, and the error that ends a run.
 *
 * @module
 */

import { CursusError, type CursusErrorOptions, type Traits } from './base-errors.js'
import { type native, registerError } from './engine.js'
import { checkDuration } from './options.js'
import { typeName } from './partition.js'
import type { Batch, Record } from './records.js'

/** The method by which an error classifies itself. Every copy of this package uses the same symbol. */
const RETRY = Symbol.for('cursus-consumer.retry')
type Retry = Omit<native.FailureArg, 'cause'>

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
  /** The delay in milliseconds, which replaces the backoff. */
  readonly delayMs: number

  constructor(delayMs: number, message?: string, options?: { readonly cause?: unknown }) {
    super(message, options)
    checkDuration('delayMs', delayMs ?? null)
    this.delayMs = delayMs
  }

  /** @internal */
  [RETRY](): Retry {
    return { retryAfterMs: this.delayMs }
  }
}

/** Converts whatever a handler threw to what the engine needs: a text for the log, and whether to retry. @internal */
export function toFailure(error: unknown): native.FailureArg {
  try {
    return { cause: describe(error), ...(Object(error) as { [RETRY]?: () => Retry })[RETRY]?.() }
  } catch {
    return { cause: 'a value that cannot be described' }
  }
}

/** Describes an error and its first causes. Other objects are only named, because they may hold secrets. */
function describe(error: unknown, causesLeft = 3): string {
  if (Object(error) !== error) return String(error)
  // Use duck typing, because `instanceof` fails for an error from another realm, such as a test runner's sandbox.
  const { name, message, code, cause, constructor } = error as NodeJS.ErrnoException
  if (typeof message !== 'string') return typeName(error)
  const kind = name === 'Error' ? constructor.name : name
  const text = [kind, message || code].filter(Boolean).join(': ')
  return cause === undefined || causesLeft === 0 ? text : `${text}; caused by ${describe(cause, causesLeft - 1)}`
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
  /** The batch on which `runBatches` failed. */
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
