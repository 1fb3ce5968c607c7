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
} from '../base/options.js'
import { type Offset, type TopicPartition, typeName } from '../base/partition.js'
import {
  type BatchHandlerOptions,
  type HandlerOptions,
  type OptionRule,
  RUN_OPTIONS,
} from '../generated/run-options.js'
import type { ErrorPredicates } from './failures.js'
import type { Outputs } from './outputs.js'

/**
 * Information about one call of a handler. A unit test can pass a plain object, with `signal: AbortSignal.abort()` for
 * a cancelled call.
 */
export interface HandlerContext {
  /** The number of this attempt, from 1. */
  readonly attempt: number
  /**
   * The milliseconds since the record first had to wait for an unavailable dependency or the failure budget, or 0.
   * To stop waiting for a dependency, throw {@link PermanentError}. A run always sets it; a test's context may omit it.
   */
  readonly waitedMs?: number
  /**
   * Aborts if the call is cancelled, after which it no longer counts as a success. Pass it on to `fetch` and similar
   * functions. Its `reason` is an `AbortError`, whose `cause` is `TimedOutError` after the handler timeout,
   * `RebalancingError` if the partition was lost, `ClosedError` if the consumer closes or a graceful stop is nearly out
   * of time, and `InvalidStateError` if the run ended early, for example because a listener failed.
   */
  readonly signal: AbortSignal
  /** Set in a run with `loadCheckpoint`: see {@link CheckpointContext.checkpoint}. */
  readonly checkpoint?: string
  /** Set in a run with `loadCheckpoint`: see {@link CheckpointContext.previousCheckpoint}. */
  readonly previousCheckpoint?: string | null
}

/** Information about one call of a handler in a run with `loadCheckpoint`. */
export interface CheckpointContext extends HandlerContext {
  /**
   * The text to store together with the batch. It is safe in a file name, and a partition's checkpoints sort by their
   * offsets.
   */
  readonly checkpoint: string
  /**
   * The text that `checkpoint` replaces, or `null` for the partition's first. If the destination has another, the handler
   * must store nothing, and throw.
   */
  readonly previousCheckpoint: string | null
}

/**
 * Processes a record or a batch. Its result is awaited, as is an array, set or map of promises. An exception or a
 * rejection is a failure; {@link PermanentError}, {@link RetryAfterError} and {@link UnavailableError} control its
 * retry. Returning an `Error`, an array with one, or a rejection among the results of `Promise.allSettled` is the same
 * as throwing it. Returning a generator or an observable ends the run with `TypeError`. Each call starts in the async
 * context of the caller of `run`. A run with `outputTopic` needs an {@link OutputHandler}.
 */
export type Handler<T, Context extends HandlerContext = HandlerContext> = (item: T, context: Context) => unknown

/**
 * The handler of a run with `outputTopic`, which writes what the handler returns: text, bytes, an {@link Output}, or an
 * array of those. `null` and `undefined` write nothing. The record or batch is finished once the broker has stored its
 * outputs. A call that fails, times out or is cancelled writes nothing.
 *
 * Any other result ends the run with `InvalidArgumentError`, and makes no dead letter. That includes a plain object such
 * as `{ key, value }`, and an array of promises, which needs `Promise.all`. A returned `Error` is a failure, as for
 * every {@link Handler}.
 *
 * An output that the broker would refuse or damage fails its record permanently, with an `InvalidArgumentError` as the
 * cause. So does text with a lone surrogate, with a {@link PermanentError}.
 *
 * The run copies a synchronous handler's bytes as it returns, so the handler may reuse its buffer. Other calls can run
 * before an async handler's promise delivers its result. If they share a buffer, return an `Output`, which copies it.
 */
export type OutputHandler<T> = (item: T, context: HandlerContext) => Outputs | PromiseLike<Outputs>

/** An {@link OutputHandler} if a run's options certainly have an `outputTopic`, and otherwise any {@link Handler}. */
export type HandlerFor<T, Topic> = undefined extends Topic ? Handler<T> : OutputHandler<T>

/**
 * The same as `Options`. It only lets the compiler infer `Topic` for {@link HandlerFor}. The property is required,
 * because inference from an optional one would drop the `undefined`.
 */
export type WithOutputTopic<Options, Topic> = Options | (Options & { readonly outputTopic: Topic })

/** The options of {@link Consumer.run}. `T` is the type that the handler receives. */
export interface RunOptions<T> extends HandlerOptions, ErrorPredicates, StopOptions {
  /**
   * Called after the last attempt has failed. Once its result resolves, the record or batch is written to
   * `deadLetterTopic`, if that is set, and committed. If it fails, the run rejects with `HandlerFailedError`.
   */
  readonly onFailure?: ((item: T, cause: unknown, context: HandlerContext) => unknown) | undefined
}

/** Returns a partition's stored checkpoint or a plain offset. `null` and `undefined` start it at its oldest record. */
export type CheckpointLoader = (
  partition: TopicPartition,
  context: HandlerContext,
) => Offset | null | undefined | PromiseLike<Offset | null | undefined>

/** The options of {@link Consumer.runBatches}. Those with `loadCheckpoint` must be {@link CheckpointOptions}. */
export type RunBatchesOptions<T> =
  | (RunOptions<T> & BatchHandlerOptions & BatchOptions & { readonly loadCheckpoint?: undefined })
  | (Omit<CheckpointOptions, 'loadCheckpoint'> & { readonly loadCheckpoint?: CheckpointLoader | undefined })

/** The options of {@link Consumer.runBatches} for a run with checkpoints. */
export interface CheckpointOptions extends RunOptions<never>, BatchHandlerOptions, BatchOptions {
  /**
   * Makes the writes exactly once. In one transaction, the handler stores its batch and replaces its context's
   * `previousCheckpoint` with `checkpoint`. It throws if another is stored.
   *
   * The run calls this function when it gets a partition, after a failed call, before a job ends, and once in each
   * `maxPollIntervalMs` while the partition is idle. It continues exactly there.
   * If the checkpoint has moved, the failed call spends no attempt. Its errors are classified and retried
   * like the handler's. A log that does not match the checkpoint rejects the run with `OffsetGapError`.
   *
   * Such a run refuses seeks.
   */
  readonly loadCheckpoint: CheckpointLoader
  /** A checkpoint covers all earlier records of its partition, so no other ordering is possible. */
  readonly ordering?: 'partition' | undefined
  /** No checkpoint would cover a record that is given up. Store rejected rows in the handler's transaction instead. */
  readonly deadLetterTopic?: undefined
  /** Not possible, like `deadLetterTopic`. */
  readonly onFailure?: undefined
  /** Outputs could not be written in the transaction that stores the checkpoint. */
  readonly outputTopic?: undefined
}

/** Converts the result of `loadCheckpoint` for the engine, which checks the text. @internal */
export function checkpointText(loaded: unknown): string | null {
  if (loaded === null || loaded === undefined) return null
  if (typeof loaded === 'string') return loaded
  if (typeof loaded === 'bigint' || (typeof loaded === 'number' && Number.isSafeInteger(loaded))) return String(loaded)
  throw new TypeError(
    `loadCheckpoint returned ${typeName(loaded)}: return the stored checkpoint as a string, an offset as an integer, ` +
      'or null if there is neither',
  )
}

const PREDICATES = ['unavailableOn', 'permanentOn'] as const

/** Checks the arguments of `run` or `runBatches`. @internal */
export function checkRun<T>(kind: 'record' | 'batch', handler: Handler<T>, options: RunBatchesOptions<T>): void {
  checkHandler('the handler', handler)
  const rules = RUN_OPTIONS.filter((rule) => kind === 'batch' || !rule.isForBatches)
  const batching = kind === 'batch' ? ['maxRecords', 'maxWaitMs', 'loadCheckpoint'] : []
  if (kind === 'record' && (Object(options) as typeof options).loadCheckpoint !== undefined) {
    throw new TypeError('loadCheckpoint needs a batch handler: use runBatches')
  }
  checkNames(
    options,
    ...rules.map((rule) => rule.name),
    ...PREDICATES,
    'onFailure',
    'signal',
    'stopTimeoutMs',
    ...batching,
  )
  for (const rule of RUN_OPTIONS) checkOption(rule, options[rule.name])
  const { loadCheckpoint, onFailure } = options
  if (loadCheckpoint !== undefined) checkHandler('loadCheckpoint', loadCheckpoint)
  if (onFailure !== undefined) checkHandler('onFailure', onFailure)
  for (const name of PREDICATES) checkPredicate(name, options[name])
  checkStop(options)
}

function checkOption({ name, kind, min, choices }: OptionRule, input: unknown): void {
  if (kind === 'count') checkCount(name, input, min)
  else if (kind === 'duration') checkDuration(name, input)
  else if (kind === 'topics') checkTopics(name, input)
  else if (input !== undefined && typeof input !== kind) {
    const expected = choices === undefined ? `a ${kind}` : `one of '${choices.join("', '")}'`
    throw new TypeError(`${name} must be ${expected}, not ${typeName(input)}`)
  }
}

function checkTopics(name: string, input: unknown): void {
  if (input === undefined) return
  for (const topic of Array.isArray(input) ? (input as unknown[]) : [input]) {
    if (typeof topic === 'string') continue
    const found = topic === input ? typeName(topic) : `an array that contains ${typeName(topic)}`
    throw new TypeError(`${name} must be a string or an array of strings, not ${found}`)
  }
}

function checkHandler(name: string, handler: unknown): void {
  checkFunction(name, handler)
  if (types.isGeneratorFunction(handler)) {
    throw new TypeError(`${name} is a generator function, so calling it does not run it: remove the *`)
  }
}

function checkPredicate(name: string, predicate: ErrorPredicates['permanentOn']): void {
  if (predicate === undefined) return
  checkHandler(name, predicate)
  // These functions would return an object, and so match every error.
  if (types.isAsyncFunction(predicate)) throw new TypeError(`${name} must return a boolean: remove the async`)
  if ('message' in (Object(predicate.prototype) as object)) {
    throw new TypeError(`${name} must be a predicate, not a class: use (error) => error instanceof ${predicate.name}`)
  }
}
