/**
 * The loop behind polls, iteration, handlers and `close`: it calls the addon's `next` repeatedly, and waits or runs
 * rebalance listeners as the result directs.
 *
 * @module
 */

import { AsyncLocalStorage } from 'node:async_hooks'

import { partitions, type TopicPartition, typeName } from '../base/partition.js'
import type { State } from '../base/state.js'
import { native } from '../engine/engine.js'
import { type KeepAlive, noop, settlesBy, shouldYield, yieldToEventLoop } from '../engine/eventloop.js'
import type { Deserializers } from '../records/deserializers.js'
import { Batch, type BatchOwner, Chunk, type Record } from '../records/records.js'
import { isCausedByAbort } from './aborts.js'
import { DeferredWorkError, isLazy, mayHoldWork } from './results.js'

/** The properties and methods of `Consumer` that the poll loop uses. */
interface Consumer extends BatchOwner {
  readonly state: State
  rawListeners(event: 'assigned' | 'revoked' | 'lost'): unknown[]
}

/** A poll, iteration or handler run in the addon, which advances by one step with each call of its `next` method. */
type Operation = native.Poller | native.Runner

/** The kind of a rebalance event, and its partitions. */
type Rebalance = ReturnType<Operation['rebalance']>

/** A poll that has timed out or was aborted while its listeners were running. */
interface EndedPoll {
  signal: AbortSignal | undefined
  wasAborted: boolean
  isRevocation: boolean
}

/**
 * The async context of running listeners. It identifies their poller, so that reentrant polls can be rejected. A timer
 * that a listener starts keeps its context, so the field is cleared when the listeners end.
 */
interface ListenerContext {
  poller: Operation | undefined
}

const listenerContext = new AsyncLocalStorage<ListenerContext>()
let activeListeners = 0

/**
 * Builds the record or batch to return. `found` is a record's index in the chunk that the addon copied last, or
 * `'records'` if new records must be taken from the addon.
 */
type Build<T> = (found: number | 'records') => T

export class PollDriver {
  readonly #consumer: Consumer
  readonly #keepAlive: KeepAlive
  readonly #deserializers: Deserializers<unknown, unknown> | undefined
  readonly #begin: () => void
  /** Errors of rebalance listeners that failed after their poll had timed out. Later polls or `close` throw them. */
  readonly #lateErrors: unknown[] = []
  /** The error of a background listener that only a program that keeps polling must get. `close` does not throw it. */
  #pollError: { error: unknown } | undefined
  #isClosing = false
  /** Ends the current run with an error. Undefined outside a run. */
  #failRun: ((error: unknown) => void) | undefined
  /**
   * Creates a poller for the rebalance events that `close` did not deliver before its timeout. Undefined until `close`
   * has returned.
   */
  #remainingEvents: (() => native.Poller) | undefined
  /** The chunk that a record loop took last, and that loop's function to acknowledge its records. */
  #loop: { chunk: Chunk; ack: (index: number) => number } | undefined
  /** The chunk that has records for the next polls, and the index of the first. */
  #ahead: { chunk: Chunk; next: number } | undefined
  /** A weak reference to the consumer for its batches, which must not keep it from being garbage collected. */
  readonly weak: WeakRef<Consumer>

  constructor(
    consumer: Consumer,
    keepAlive: KeepAlive,
    deserializers: Deserializers<unknown, unknown> | undefined,
    begin: () => void,
  ) {
    this.#consumer = consumer
    this.#keepAlive = keepAlive
    this.#deserializers = deserializers
    this.#begin = begin
    this.weak = new WeakRef(consumer)
  }

  /** Wraps the addon's buffers in a batch of this consumer. */
  batch<K, V>(buffers: readonly Buffer[]): Batch<K, V> {
    return Batch.fromChunks(Chunk.all(buffers, this.#deserializers), this.weak)
  }

  /** Whether a poll may take its first step without `next`, which must report errors and detect reentrant polls. */
  mayPollNow(): boolean {
    const hasError = this.#lateErrors.length > 0 || this.#pollError !== undefined
    return !hasError && listenerContext.getStore()?.poller === undefined
  }

  /** Wraps the records of the addon's `pollNow` in a batch. */
  polledBatch<K, V>(found: number | [buffers: Buffer[], count: number]): Batch<K, V> {
    if (typeof found === 'number') return this.#takeAhead(found)
    const [buffers, count] = found
    this.#ahead = buffers.length === 2 ? { chunk: this.chunk(buffers), next: 0 } : undefined
    return this.#ahead === undefined ? this.batch(buffers) : this.#takeAhead(count)
  }

  #takeAhead<K, V>(count: number): Batch<K, V> {
    const { chunk, next: from } = this.#ahead!
    const to = from + count
    this.#ahead = to < chunk.length ? { chunk, next: to } : undefined
    return new Batch([{ chunk, from, to }], this.weak)
  }

  /** Wraps the addon's index buffer and data buffer in a `Chunk` that uses this consumer's deserializers. */
  chunk(buffers: readonly Buffer[]): Chunk {
    return new Chunk(buffers[0]!, buffers[1]!, this.#deserializers)
  }

  /** Like `chunk`, for a record loop. `tryAck` passes this chunk's records to `ack`, until a loop takes another. */
  loopChunk(buffers: readonly Buffer[], ack: (index: number) => number): Chunk {
    this.#loop = { chunk: this.chunk(buffers), ack }
    return this.#loop.chunk
  }

  /** Releases the last chunk of a record loop that has ended, unless another loop has taken one since. */
  endLoop(ack: (index: number) => number): void {
    if (this.#loop?.ack === ack) this.#loop = undefined
  }

  /** Acknowledges a loop's record without the engine's lock, if that is possible. Returns whether it did. */
  tryAck(record: Record<unknown, unknown>): boolean {
    return record._chunk === this.#loop?.chunk && this.#loop.ack(record._i) === 1
  }

  /**
   * Returns the next record or batch, or `undefined` if that requires waiting, running rebalance listeners or throwing
   * a deferred error. Call `next` in that case.
   */
  tryNext<T>(poller: native.Poller, build: Build<T>): IteratorYieldResult<T> | undefined {
    if (this.#lateErrors.length > 0 || this.#pollError !== undefined) return undefined
    const found = poller.next()
    this.#begin()
    return typeof found === 'number' || found === 'records' ? { done: false, value: build(found) } : undefined
  }

  /**
   * Advances the poller until a record or batch is available or the operation ends. Records are dequeued and returned
   * synchronously, so an error or abort loses none. Listeners that are running at an abort continue in the background.
   */
  async next<T>(
    poller: native.Poller,
    build: Build<T>,
    signal?: AbortSignal,
    deadline = Infinity,
  ): Promise<IteratorResult<T, undefined>> {
    const outer = listenerContext.getStore()?.poller
    if (outer !== undefined) poller.nestIn(outer.caller())
    try {
      for (;;) {
        signal?.throwIfAborted()
        // Throw the deferred error of an earlier listener, unless the consumer is closed. A closed consumer must first
        // deliver its remaining rebalance events, and `close` throws the error afterwards.
        if (this.#lateErrors.length > 0 && this.#consumer.state !== 'closed') this.#throwLateError()
        if (this.#pollError !== undefined) this.#throwPollError(this.#pollError.error)
        const found = poller.next()
        this.#begin()
        if (found === 'rebalance') {
          if (!(await this.#dispatchUntil(poller, signal, deadline))) poller.cancel()
        } else if (found === 'wait') await this.#keepAlive.wait(poller.wait(), signal)
        else if (found === 'end') return { done: true, value: undefined }
        else return { done: false, value: build(found) }
      }
    } catch (error) {
      poller.cancel()
      throw error
    }
  }

  /**
   * Advances a handler run until it ends. Rebalance listeners are not awaited, so that handler calls can still start
   * and time out while a listener runs.
   */
  async run(runner: native.Runner, hooks: RunHooks): Promise<void> {
    const { onError } = hooks
    const outer = listenerContext.getStore()?.poller
    if (outer !== undefined) runner.nestIn(outer.caller())
    this.#begin()
    this.#throwLateError()
    this.#failRun = onError
    try {
      await this.#advanceRun(runner, hooks)
    } finally {
      if (this.#failRun === onError) this.#failRun = undefined
    }
  }

  async #advanceRun(runner: native.Runner, hooks: RunHooks): Promise<void> {
    for (;;) {
      // Let finished handlers report their outcome to the engine before another job starts. Its handler may block the
      // thread, which would delay those reports.
      await Promise.resolve()
      while (shouldYield()) await yieldToEventLoop()
      const found = runner.next()
      if (found === 'end') return
      if (found === 'wait') await this.#keepAlive.wait(runner.wait())
      else if (found === 'rebalance') this.#dispatch(runner, runner.rebalance(), hooks).catch(hooks.onError)
      else hooks.onEvent(found)
    }
  }

  /** Throws if called from a listener that this poller is running, because queueing the call would deadlock. */
  rejectReentrant(poller: native.Poller): void {
    if (listenerContext.getStore()?.poller === poller) poller.rejectReentrant()
  }

  /**
   * Runs the rebalance listeners before a consumer in a cooperative group closes, while they can still commit. Their
   * errors are thrown later, so that the close continues.
   */
  async revokeBeforeClose(poller: native.Poller, deadline: number): Promise<void> {
    this.#isClosing = true
    const errors = this.#lateErrors.splice(0)
    await this.next(poller, noop, undefined, deadline).catch((error: unknown) => errors.push(error))
    this.#lateErrors.unshift(...errors)
  }

  /** Keeps an error for the next poll or `close` to throw. */
  deferError(error: unknown): void {
    this.#lateErrors.push(error)
  }

  /**
   * Delivers the last rebalance events of a closed consumer. If a listener is still running at the deadline, the
   * remaining events are delivered in the background after it ends.
   */
  async close(poller: native.Poller, deadline: number, remainingEvents: () => native.Poller): Promise<void> {
    this.#isClosing = true
    await this.next(poller, noop, undefined, deadline)
    this.#remainingEvents = remainingEvents
    this.#throwLateError()
  }

  #throwLateError(): void {
    if (this.#lateErrors.length > 0) throw this.#lateErrors.shift()
  }

  #throwPollError(error: unknown): void {
    this.#pollError = undefined
    if (!this.#isClosing) throw error
  }

  /**
   * Calls the rebalance listeners and returns whether they finished by the deadline. If not, or if `signal` aborts
   * first, they continue in the background.
   */
  async #dispatchUntil(poller: native.Poller, signal: AbortSignal | undefined, deadline: number): Promise<boolean> {
    const rebalance = poller.rebalance()
    const listeners = this.#dispatch(poller, rebalance)
    if (await settlesBy(listeners, deadline, signal)) {
      await listeners.catch((error: unknown) => {
        this.#passToRun(error)
        throw error
      })
      return true
    }
    const poll = { signal, wasAborted: signal?.aborted === true, isRevocation: rebalance[0] !== 'assigned' }
    void this.#finishInBackground(listeners, poll)
    signal?.throwIfAborted()
    return false
  }

  async #finishInBackground(listeners: Promise<void>, poll: EndedPoll): Promise<void> {
    try {
      await listeners
    } catch (error) {
      if (!this.#passToRun(error)) this.#reportLateFailure(error, poll)
    }
    if (this.#remainingEvents === undefined) return
    try {
      await this.close(this.#remainingEvents(), Infinity, this.#remainingEvents)
    } catch (error) {
      warnOfFailedListener('close had returned', error)
    }
  }

  /**
   * Ends a run that began while a poll's listener was running, because that listener has failed. Returns false if there
   * is no run, or if `close` is ending it anyway.
   */
  #passToRun(error: unknown): boolean {
    if (this.#failRun === undefined || this.#isClosing) return false
    this.#failRun(error)
    return true
  }

  #reportLateFailure(error: unknown, { signal, wasAborted, isRevocation }: EndedPoll): void {
    const honoursSignal = isCausedByAbort(error, signal)
    if (!honoursSignal && !wasAborted) {
      this.#lateErrors.push(error)
      return
    }
    if (!honoursSignal) warnOfFailedListener('its poll was aborted', error)
    // An aborted poll has already rejected with the signal's reason. But unless the program learns that its flush has
    // failed, it may go on to commit offsets beyond the records that were not written.
    if (!wasAborted || isRevocation) this.#pollError ??= { error }
  }

  /** Reports the error of a listener that a run has started. A close or a stop's timeout may have ended that run. */
  #reportRunFailure(error: unknown, kind: Rebalance[0], run: RunHooks): void {
    const hasRunEnded = this.#failRun !== run.onError
    const isClosed = this.#isClosing || this.#consumer.state === 'closing' || this.#consumer.state === 'closed'
    if (kind === 'assigned' && hasRunEnded && isClosed) {
      // No record of the assignment will be delivered, so the failure loses nothing and must not fail the shutdown.
      warnOfFailedListener('its consumer was closed', error)
      return
    }
    // A failed flush rejects the next `close`, but the program may not call that again.
    if (hasRunEnded && this.#remainingEvents !== undefined) warnOfFailedListener('close had returned', error)
    run.onError(error)
  }

  /**
   * Calls the listeners for a rebalance, and waits for them. A listener's error is thrown or, in a `run`, passed to
   * that before the engine can deliver records again.
   */
  async #dispatch(poller: Operation, [kind, entries]: Rebalance, run?: RunHooks): Promise<void> {
    const event = kind === 'lost' && this.#consumer.rawListeners(kind).length === 0 ? 'revoked' : kind
    const call: ListenerContext = { poller }
    let hasFailed = false
    activeListeners += 1
    try {
      await listenerContext.run(call, async () => {
        // `rawListeners` returns a copy, with wrappers that remove `once` listeners when called.
        const listeners = this.#consumer.rawListeners(event) as ((partitions: TopicPartition[]) => unknown)[]
        for (const listener of listeners) {
          const result = await listener.call(this.#consumer, partitions(entries))
          if (mayHoldWork(result) && isLazy(result)) throw new DeferredWorkError(`a listener for ${event}`)
        }
      })
    } catch (error) {
      hasFailed = true
      if (run === undefined) throw error
      if (kind === 'assigned' && run.waitsOut(error)) hasFailed = false
      else this.#reportRunFailure(error, kind, run)
    } finally {
      // The listeners have ended, so let background work that they started poll without being rejected as reentrant.
      call.poller = undefined
      poller.rebalanceDone(hasFailed)
      // Async context tracking slows every promise in the process, so enable it only while listeners run.
      if (--activeListeners === 0) listenerContext.disable()
    }
  }
}

/** How a run learns of its events, and of the errors of rebalance listeners. */
export interface RunHooks {
  readonly onEvent: (event: number) => void
  /** Ends the run with this error. */
  readonly onError: (error: unknown) => void
  /** Returns true if the error of an `assigned` listener is an outage, after which the run repeats the listeners. */
  readonly waitsOut: (error: unknown) => boolean
}

/** Reports a listener's error that no call will throw. */
function warnOfFailedListener(after: string, error: unknown): void {
  const message = `a listener failed after ${after}: ${native.redactForSpan(textOf(error), [])}`
  process.emitWarning(message, { type: 'CursusWarning', code: 'CURSUS_LISTENER_FAILED' })
}

/** `String` throws for an object without a prototype, which in the background would end the process. */
function textOf(error: unknown): string {
  try {
    return String(error)
  } catch {
    return typeName(error)
  }
}
