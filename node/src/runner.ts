/**
 * Calls a handler for the jobs that the engine schedules. The engine also owns ordering, retries, timeouts and offsets.
 *
 * @module
 */

import { type ErrorDescription, type native, toError } from './engine.js'
import { HandlerFailedError, type HandlerFailedErrorOptions } from './errors.js'
import { shouldYield, yieldToEventLoop } from './eventloop.js'
import type { Handler, HandlerContext, RunOptions } from './handlers.js'
import type { PollDriver } from './poll.js'
import { type Batch, type Chunk, Record } from './records.js'
import { complete, DeferredWorkError, mayHoldWork } from './results.js'

// The outcome of a job's last call. These constants match `bindings/node/src/runner.rs`.
const NOT_CALLED = 0
const SUCCEEDED = 1
const FAILED = 2
const UNCHANGED = 3

/** The job has ended. */
const EXIT = -1
/** The job's record is not in a cached chunk yet. */
const LOAD = -2
/** Call the handler with a copy of the job's item. */
const HANDLE = -3
/** Call the failure callback. */
const REPORT = -4
/** The job's item ends the run. */
const FAIL = -5
/** Any other action is the location of a record to handle: its chunk's slot, followed by this many bits of index. */
const INDEX_BITS = 8

type Item = Record<unknown, unknown> | Batch<unknown, unknown>

/** Adds behaviour, such as a span, to every call of a handler. */
export type HandlerWrapper = <T extends Item>(handler: Handler<T>) => Handler<T>

/** The wrapper of each instrumented consumer. A run looks it up once. */
export const handlerWrappers = new WeakMap<object, HandlerWrapper>()

/** Creates its signal on first use, because an `AbortController` costs more than the rest of a call. */
class CallContext implements HandlerContext {
  #controller: AbortController | undefined

  constructor(readonly attempt: number) {}

  get signal(): AbortSignal {
    return (this.#controller ??= new AbortController()).signal
  }

  static abort(context: CallContext | undefined): void {
    if (context === undefined) return
    const message = 'the handler was cancelled: it timed out, its partition was lost, or the run ended'
    context.#controller ??= new AbortController()
    context.#controller.abort(new DOMException(message, 'AbortError'))
  }
}

/** One call of `run` or `runBatches`. */
export class Runner<T extends Item> {
  readonly #advance: (slotAndOutcome: number) => number
  /** The call in progress of each job, by job slot. */
  readonly #calls: (CallContext | undefined)[] = []
  /** The cached chunks, by chunk slot. */
  readonly #chunks: Chunk[] = []
  #failure: HandlerFailedErrorOptions | undefined
  /** The error of a listener, of the addon or of unfinished work that ended the run. */
  #interruption: { error: unknown } | undefined
  #ended = false

  constructor(
    private readonly driver: PollDriver,
    private readonly runner: native.Runner,
    private readonly kind: 'record' | 'batch',
    private readonly handler: Handler<T>,
    private readonly onFailure: RunOptions<T>['onFailure'],
  ) {
    this.#advance = runner.advanceFunction()
  }

  async run(): Promise<void> {
    try {
      await this.driver.run(this.runner, this.#onEvent, this.#onError)
    } catch (error) {
      if (!(error instanceof HandlerFailedError) || this.#failure === undefined) throw error
      throw new HandlerFailedError(error.message, this.#failure)
    } finally {
      this.#ended = true
      this.runner.cancel()
      this.#chunks.length = 0
      for (const context of this.#calls) CallContext.abort(context)
    }
    if (this.#interruption !== undefined) throw this.#interruption.error
  }

  readonly #onEvent = (slot: number): void => {
    if (slot < 0) CallContext.abort(this.#calls[~slot])
    else this.#work(slot).catch(this.#onError)
  }

  readonly #onError = (error: unknown): void => {
    if (this.#ended) this.driver.deferError(error)
    else this.#interruption ??= { error }
    this.runner.cancel()
  }

  /** Runs one job until the engine has no more work for it. */
  async #work(slot: number): Promise<void> {
    const { handler, onFailure } = this
    let outcome = NOT_CALLED
    let cause: unknown
    for (;;) {
      while (outcome === NOT_CALLED && shouldYield()) await yieldToEventLoop()
      const action = this.#nextAction(slot, outcome)
      if (action === EXIT) return
      const item = action >= 0 ? this.#cached(action) : this.#copy(slot)
      const attempt = action >= 0 ? 1 : this.runner.attempt(slot)
      if (action === REPORT || action === FAIL) {
        const timeout = this.runner.timeoutError(slot) as ErrorDescription | undefined
        if (timeout !== undefined) cause = toError(timeout)
      }
      if (action === FAIL) {
        this.#failure = { [this.kind]: item, attempts: attempt, cause }
        outcome = FAILED
        continue
      }
      const context = (this.#calls[slot] = new CallContext(attempt))
      try {
        // Awaiting a synchronous handler too makes the jobs take turns.
        const result = await (action === REPORT ? onFailure!(item, cause, context) : handler(item, context))
        if (mayHoldWork(result)) await complete(result)
        outcome = SUCCEEDED
      } catch (error) {
        if (error instanceof DeferredWorkError && !context.signal.aborted) this.#onError(error)
        cause = error
        outcome = FAILED
      }
      this.#calls[slot] = undefined
      if (!shouldYield()) continue
      // Report the outcome first, so that the wait does not count towards the handler timeout.
      this.runner.finish(slot, outcome === SUCCEEDED)
      outcome = NOT_CALLED
    }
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
