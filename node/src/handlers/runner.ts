/**
 * Calls the application's handler for `run` and `runBatches`. The engine schedules jobs, each of which is a sequence of
 * handler calls made one at a time. It also controls ordering, retries, timeouts and offsets.
 *
 * @module
 */

import { AsyncResource } from 'node:async_hooks'

import { type CursusError, InvalidStateError, TimedOutError } from '../base/errors.js'
import { TopicPartition } from '../base/partition.js'
import { type ErrorDescription, type native, toError } from '../engine/engine.js'
import { shouldYield } from '../engine/eventloop.js'
import type { PollDriver } from '../polling/poll.js'
import { complete, DeferredWorkError, isThenable, mayHoldWork } from '../polling/results.js'
import { type Batch, type Chunk, Record } from '../records/records.js'
import { type ErrorPredicates, HandlerFailedError, type HandlerFailedErrorOptions, toFailure } from './failures.js'
import { runnerBounds } from './frames.js'
import {
  type CheckpointLoader,
  checkpointText,
  type Handler,
  type HandlerContext,
  type RunOptions,
} from './handlers.js'
import { type AddOutput, addOutputs, findWrongResult, LAZY_RESULT, type Outputs, startsWithOutput } from './outputs.js'
import { StackMarker } from './stack-marker.js'
import { Turns } from './turns.js'

// The outcome of a job's last handler call, as reported to the addon. These constants match
// `bindings/node/src/runner.rs`.
const NOT_CALLED = 0
const SUCCEEDED = 1
const FAILED = 2
const UNCHANGED = 3

// The actions that the addon's `advance` returns. Each tells this module what to do next for a job.
/** End the job, which has no more handler calls to make. */
const EXIT = -1
/** The next record has not been copied from the addon yet: call `load`. */
const LOAD = -2
/** Call the handler with a new copy of the record or batch, instead of a cached record. */
const HANDLE = -3
/** The handler's last attempt has failed: call `onFailure`. */
const REPORT = -4
/** The record or batch has failed for the last time, which ends the run with `HandlerFailedError`. */
const FAIL = -5
/** Call `loadCheckpoint`. */
const LOAD_CHECKPOINT = -6
/** Like `FAIL`, for `loadCheckpoint`. */
const FAIL_CHECKPOINT = -7
/**
 * An action of 0 or more locates a cached record to handle. This many low bits are the record's index in its chunk, and
 * the higher bits are the chunk's index in `#chunks`.
 */
const INDEX_BITS = 8

export type Item = Record<unknown, unknown> | Batch<unknown, unknown>

/** The application's functions that a run calls. */
export interface Callbacks<T> {
  readonly handler: Handler<T>
  readonly onFailure: RunOptions<T>['onFailure']
  readonly loadCheckpoint?: CheckpointLoader | undefined
  /**
   * True if a wrapper already awaits the promises inside each result. The run must not do so again, because a lazy
   * thenable, such as a query builder, repeats its work for each `then`.
   */
  readonly completesResults?: boolean
}

/** Wraps the callbacks of a run, for example to create a tracing span for every call. Only a call may ask `hasOutputTopic`. */
export type CallbackWrapper = <T extends Item>(callbacks: Callbacks<T>, hasOutputTopic: () => boolean) => Callbacks<T>

/** The wrapper of each consumer that `instrument` traces. A run looks it up once, when it starts. */
export const callbackWrappers = new WeakMap<object, CallbackWrapper>()

/**
 * The context of one handler call. It creates its signal on first use, because an `AbortController` costs more than the
 * rest of a call.
 *
 * `signal` must be an own property, or `{ ...context }` would lose it. A proxy would be cheaper, but cannot be cloned.
 */
class CallContext implements HandlerContext {
  #controller: AbortController | undefined
  declare readonly signal: AbortSignal
  declare checkpoint?: string
  declare previousCheckpoint?: string | null

  /** All contexts share one getter, so that they keep the same hidden class. */
  static readonly #signalProperty: PropertyDescriptor = {
    enumerable: true,
    configurable: true,
    get(this: CallContext): AbortSignal {
      return (this.#controller ??= new AbortController()).signal
    },
  }

  constructor(
    readonly attempt: number,
    readonly waitedMs: number,
  ) {
    Object.defineProperty(this, 'signal', CallContext.#signalProperty)
  }

  /** The signal's reason is an `AbortError`, because handlers recognise a cancellation by that name. */
  static abort(context: CallContext, cause: CursusError): void {
    const reason = Object.assign(new DOMException(cause.message, 'AbortError'), { cause })
    context.#controller ??= new AbortController()
    context.#controller.abort(reason)
  }
}

/** The error of a failed call and, if that was a call of `onFailure`, the error that it was given. */
interface CallErrors {
  readonly cause: unknown
  readonly handlerError?: unknown
}

runnerBounds.push(new Error())

/** One call of `run` or `runBatches`. */
export class Runner<T extends Item> {
  readonly #advance: (slotAndOutcome: number) => number
  readonly #addOutput: AddOutput
  /** Known once the first job has started. */
  #hasOutputTopic: boolean | undefined
  /** The context of each handler call in progress, indexed by the slot (the numeric id) that the addon gave its job. */
  readonly #calls: (CallContext | undefined)[] = []
  /** The chunks of records that were copied from the addon, at the indexes that its chunk cache chose. */
  readonly #chunks: Chunk[] = []
  /** The async context of the caller of `run`. That of a job will not do, because other code can modify it. */
  /** The async context of the run's caller, from which each call starts. */
  readonly #scope = new AsyncResource('CursusHandler')
  /** The errors that a job may yet have to report, by the key that the addon knows. */
  readonly #errors = new Map<number, CallErrors>()
  #nextErrorKey = 0
  #failure: HandlerFailedErrorOptions | undefined
  /** The error that ended the run early: from a rebalance listener, a predicate or the addon, or a `DeferredWorkError`. */
  #interruption: { error: unknown } | undefined
  #ended = false
  readonly #marker = new StackMarker()
  readonly #turns = new Turns()

  constructor(
    private readonly driver: PollDriver,
    private readonly runner: native.Runner,
    private readonly kind: 'record' | 'batch',
    private readonly callbacks: Callbacks<T>,
    private readonly predicates: ErrorPredicates,
    private readonly beforeFailure: () => void,
  ) {
    this.#advance = runner.advanceFunction()
    this.#addOutput = runner.addOutputFunction()
  }

  /** Whether the caller is one of this run's handlers, or code that one of them awaits. */
  get isCalling(): boolean {
    return this.#marker.isOnStack()
  }

  async run(): Promise<void> {
    try {
      await this.driver.run(this.runner, { onEvent: this.#onEvent, onError: this.#onError, waitsOut: this.#waitsOut })
    } catch (error) {
      if (!(error instanceof HandlerFailedError) || this.#failure === undefined) throw error
      throw new HandlerFailedError(error.message, this.#failure)
    } finally {
      this.#ended = true
      for (const slot of this.#calls.keys()) this.#abort(slot)
      this.runner.cancel()
      this.#chunks.length = 0
      this.#errors.clear()
    }
    if (this.#interruption !== undefined) throw this.#interruption.error
  }

  readonly #onEvent = (slot: number): void => {
    if (slot < 0) this.#abort(~slot)
    else this.#marker.run(() => this.#makeHandlerCalls(slot)).catch(this.#onError)
  }

  readonly #onError = (error: unknown): void => {
    if (this.#ended) this.driver.deferError(error)
    else this.#interruption ??= { error }
    this.runner.cancel()
  }

  readonly #waitsOut = (error: unknown): boolean => this.runner.waitOutListener(toFailure(error, this.predicates))

  /** Is false until the first job has started. */
  get hasOutputTopic(): boolean {
    return this.#hasOutputTopic === true
  }

  #abort(slot: number): void {
    const context = this.#calls[slot]
    if (context === undefined) return
    // The addon has no reason if an error has ended the run early, which removes its jobs.
    const reason = this.runner.cancellationError(slot) as ErrorDescription | undefined
    const aborted = 'the call was cancelled, because its run was aborted'
    CallContext.abort(context, reason === undefined ? new InvalidStateError(aborted) : toError(reason))
  }

  /** Makes one job's handler calls, one after another, until the engine has no more records for the job. */
  async #makeHandlerCalls(slot: number): Promise<void> {
    const { handler, onFailure, loadCheckpoint, completesResults } = this.callbacks
    const hasOutputTopic = (this.#hasOutputTopic ??= this.runner.hasOutputTopic(slot))
    let outcome = NOT_CALLED
    let reported: unknown
    const report: Handler<T> = (item, context) => onFailure!(item, reported, context)
    let callsSinceYield = 0
    for (;;) {
      while (outcome === NOT_CALLED && shouldYield()) {
        await this.#turns.yield(callsSinceYield)
        callsSinceYield = 0
      }
      const action = this.#nextAction(slot, outcome)
      if (action === EXIT) {
        if (this.#errors.size > 0) this.#forget(this.runner.takeUnusedErrors())
        return
      }
      if (action === LOAD_CHECKPOINT) {
        await this.#loadCheckpoint(slot)
        outcome = NOT_CALLED
        continue
      }
      if (action === FAIL_CHECKPOINT) {
        this.#failure = { attempts: this.runner.attempt(slot), ...this.#takeErrors(slot) }
        outcome = FAILED
        continue
      }
      const item = action >= 0 ? this.#cached(action) : this.#copy(slot)
      const attempt = action >= 0 ? 1 : this.runner.attempt(slot)
      if (action === FAIL) {
        this.#failure = { [this.kind]: item, attempts: attempt, ...this.#takeErrors(slot) }
        outcome = FAILED
        continue
      }
      reported = action === REPORT ? this.#takeErrors(slot).cause : undefined
      const waitedMs = action >= 0 ? 0 : this.runner.waitedMs(slot)
      const context = (this.#calls[slot] = new CallContext(attempt, waitedMs))
      if (loadCheckpoint !== undefined) {
        context.checkpoint = this.runner.checkpoint(slot)!
        context.previousCheckpoint = this.runner.previousCheckpoint(slot)
      }
      const callback = action === REPORT ? report : handler
      try {
        const returned = this.#marker.call(() => this.#scope.runInAsyncScope(callback, undefined, item, context))
        // Await even a synchronous handler's result, so that concurrent jobs take turns.
        if (hasOutputTopic && action !== REPORT) {
          await this.#takeOutputs(slot, returned)
        } else {
          const result = await returned
          if (mayHoldWork(result)) {
            if (!completesResults) await complete(result)
            // The `Output` would be lost silently. Any output makes the engine end a run that has no topic for it.
            if (action !== REPORT && startsWithOutput(result)) this.#addOutput(slot, '')
          }
        }
        outcome = SUCCEEDED
      } catch (error) {
        if (error instanceof DeferredWorkError && !context.signal.aborted) this.#onError(error)
        this.#fail(slot, { cause: error, handlerError: reported })
        outcome = NOT_CALLED
      }
      this.#calls[slot] = undefined
      callsSinceYield += 1
      if (outcome === SUCCEEDED && shouldYield()) {
        // Report the success before yielding, so that the wait does not count towards the handler timeout.
        this.runner.finish(slot)
        outcome = NOT_CALLED
      }
    }
  }

  /** Passes a handler's outputs to the engine, or says what it returned instead. Rejects if the call has failed. */
  async #takeOutputs(slot: number, returned: unknown): Promise<void> {
    try {
      // Copy a synchronous result before any `await`, during which another job's call could overwrite its buffer.
      const result = isThenable(returned) ? await returned : returned
      const wrong = findWrongResult(result)
      if (wrong === undefined) {
        addOutputs(this.#addOutput, slot, result as Outputs)
        return
      }
      // A returned error is still a failure, and a promise in the result must not reject unobserved.
      if (mayHoldWork(result) && !this.callbacks.completesResults) await complete(result)
      this.runner.rejectResult(slot, wrong.found, wrong.remedy)
    } catch (error) {
      if (!(error instanceof DeferredWorkError)) throw error
      this.runner.rejectResult(slot, LAZY_RESULT.found, LAZY_RESULT.remedy)
    }
  }

  async #loadCheckpoint(slot: number): Promise<void> {
    const partition = new TopicPartition(...this.runner.partition(slot))
    const context = (this.#calls[slot] = new CallContext(this.runner.attempt(slot), this.runner.waitedMs(slot)))
    const load = this.callbacks.loadCheckpoint!
    try {
      const loaded = await this.#marker.call(() => this.#scope.runInAsyncScope(load, undefined, partition, context))
      this.runner.finishLoad(slot, checkpointText(loaded))
    } catch (error) {
      this.#fail(slot, { cause: error })
    }
    this.#calls[slot] = undefined
  }

  #fail(slot: number, errors: CallErrors): void {
    const failure = toFailure(errors.cause, this.#isIgnored(slot, errors.cause) ? {} : this.predicates)
    const key = this.#nextErrorKey++
    this.#errors.set(key, errors)
    this.beforeFailure()
    this.#forget(this.runner.fail(slot, failure, key))
  }

  /** The predicates need not expect the error of a cancellation. A driver's own error after a timeout still counts. */
  #isIgnored(slot: number, error: unknown): boolean {
    const reason = this.runner.cancellationError(slot) as ErrorDescription | undefined
    if (reason === undefined) return this.#ended
    return !(toError(reason) instanceof TimedOutError) || (Object(error) as Error).name === 'AbortError'
  }

  #forget(errorKeys: number[]): void {
    for (const key of errorKeys) this.#errors.delete(key)
  }

  /** Returns why a job's record or batch failed. Another job may have made that call. */
  #takeErrors(slot: number): CallErrors {
    const key = this.runner.takeError(slot)
    if (key === null) return { cause: toError(this.runner.timeoutError(slot) as ErrorDescription) }
    const errors = this.#errors.get(key)!
    this.#errors.delete(key)
    return errors
  }

  #nextAction(slot: number, outcome: number): number {
    const action = this.#advance((slot << 2) | outcome)
    if (action !== LOAD) return action
    const loaded = this.runner.load(slot)
    if (loaded === null) return HANDLE
    this.#chunks[loaded[0]] = this.driver.chunk(loaded[1])
    return this.#nextAction(slot, UNCHANGED)
  }

  #cached(location: number): T {
    return new Record<unknown, unknown>(this.#chunks[location >> INDEX_BITS]!, location & ((1 << INDEX_BITS) - 1)) as T
  }

  #copy(slot: number): T {
    const buffers = this.runner.copy(slot)
    return (this.kind === 'batch' ? this.driver.batch(buffers) : new Record(this.driver.chunk(buffers), 0)) as T
  }
}

runnerBounds.push(new Error())
