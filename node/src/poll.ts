/**
 * The loop behind polls, iteration, handlers and `close`: it steps the addon, waits, and runs rebalance listeners.
 *
 * @module
 */

import { AsyncLocalStorage } from 'node:async_hooks'

import type { Deserializers } from './deserializers.js'
import type { native } from './engine.js'
import { type KeepAlive, noop, settlesBy, shouldYield, yieldToEventLoop } from './eventloop.js'
import { partitions, type TopicPartition } from './partition.js'
import { Batch, type BatchOwner, Chunk } from './records.js'
import type { State } from './state.js'

/** The consumer, as far as the poll loop needs it. */
interface Consumer extends BatchOwner {
  readonly state: State
  rawListeners(event: 'assigned' | 'revoked' | 'lost'): unknown[]
}

/** An operation that the addon advances step by step. */
type Operation = native.Poller | native.Runner

/** The async context of running listeners. It identifies their poller, so that reentrant polls can be rejected. */
interface ListenerContext {
  poller: Operation | undefined
}

const listenerContext = new AsyncLocalStorage<ListenerContext>()
let activeListeners = 0

/** Builds a step's result, from a record index in the last chunk or from newly dequeued records. */
type Build<T> = (found: number | 'records') => T

export class PollDriver {
  readonly #consumer: Consumer
  readonly #keepAlive: KeepAlive
  readonly #deserializers: Deserializers<unknown, unknown> | undefined
  readonly #begin: () => void
  /** Errors of listeners that outlasted the timeout of their call. The next call throws them. */
  readonly #lateErrors: unknown[] = []
  /** Set once `close` has returned: starts the delivery of the events that remain. */
  #remainingEvents: (() => native.Poller) | undefined
  /** Given to batches, which must not keep their consumer alive. */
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

  /** Wraps the addon's buffers in one chunk of this consumer. */
  chunk(buffers: readonly Buffer[]): Chunk {
    return new Chunk(buffers[0]!, buffers[1]!, this.#deserializers)
  }

  /** Returns the next item if it is available without waiting or running listeners. */
  tryNext<T>(poller: native.Poller, build: Build<T>): IteratorYieldResult<T> | undefined {
    if (this.#lateErrors.length > 0) return undefined
    const found = poller.next()
    this.#begin()
    return typeof found === 'number' || found === 'records' ? { done: false, value: build(found) } : undefined
  }

  /**
   * Steps until an item is available or the operation ends. Records are dequeued and returned synchronously, so an
   * error or abort loses none. Listeners that are running at an abort continue in the background.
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
        // A closed consumer delivers its remaining events first; `close` then throws the error.
        if (this.#consumer.state !== 'closed') this.#throwLateError()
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

  /** Steps a handler run until it ends. Listeners are not awaited, so that jobs start and time out while they run. */
  async run(runner: native.Runner, onEvent: (event: number) => void, onError: (error: unknown) => void): Promise<void> {
    const outer = listenerContext.getStore()?.poller
    if (outer !== undefined) runner.nestIn(outer.caller())
    this.#begin()
    this.#throwLateError()
    for (;;) {
      // Let calls that have returned report their outcome before the next one can block the thread.
      await Promise.resolve()
      while (shouldYield()) await yieldToEventLoop()
      const found = runner.next()
      if (found === 'end') return
      if (found === 'wait') await this.#keepAlive.wait(runner.wait())
      else if (found === 'rebalance') this.#dispatch(runner, onError).catch(onError)
      else onEvent(found)
    }
  }

  /** Throws if called from a listener that this poller is running, because queueing the call would deadlock. */
  rejectReentrant(poller: native.Poller): void {
    if (listenerContext.getStore()?.poller === poller) poller.rejectReentrant()
  }

  /** Delivers the events that precede a cooperative close. Errors are deferred, so that the close continues. */
  async revokeBeforeClose(poller: native.Poller, deadline: number): Promise<void> {
    const errors = this.#lateErrors.splice(0)
    await this.next(poller, noop, undefined, deadline).catch((error: unknown) => errors.push(error))
    this.#lateErrors.unshift(...errors)
  }

  /** Keeps an error for the next poll or `close` to throw. */
  deferError(error: unknown): void {
    this.#lateErrors.push(error)
  }

  /** Delivers the last events of a closed consumer. Events that remain at the deadline follow when the running listener ends. */
  async close(poller: native.Poller, deadline: number, remainingEvents: () => native.Poller): Promise<void> {
    await this.next(poller, noop, undefined, deadline)
    this.#remainingEvents = remainingEvents
    this.#throwLateError()
  }

  #throwLateError(): void {
    if (this.#lateErrors.length > 0) throw this.#lateErrors.shift()
  }

  /** Calls the listeners and returns whether they finished by the deadline. Their errors after an abort are dropped. */
  async #dispatchUntil(poller: native.Poller, signal: AbortSignal | undefined, deadline: number): Promise<boolean> {
    const listeners = this.#dispatch(poller)
    if (await settlesBy(listeners, deadline, signal)) {
      await listeners
      return true
    }
    void this.#finishInBackground(listeners, signal?.aborted === true)
    signal?.throwIfAborted()
    return false
  }

  async #finishInBackground(listeners: Promise<void>, aborted: boolean): Promise<void> {
    try {
      await listeners
    } catch (error) {
      if (!aborted) this.#lateErrors.push(error)
    }
    if (this.#remainingEvents === undefined) return
    try {
      await this.close(this.#remainingEvents(), Infinity, this.#remainingEvents)
    } catch (error) {
      const message = `a listener failed after close had returned: ${String(error)}`
      process.emitWarning(message, { type: 'CursusWarning', code: 'CURSUS_LISTENER_FAILED' })
    }
  }

  /** Calls the listeners for a rebalance, and waits for them. `onError` runs before the engine can deliver records again. */
  async #dispatch(poller: Operation, onError?: (error: unknown) => void): Promise<void> {
    const [kind, entries] = poller.rebalance()
    const event = kind === 'lost' && this.#consumer.rawListeners(kind).length === 0 ? 'revoked' : kind
    const call: ListenerContext = { poller }
    activeListeners += 1
    try {
      await listenerContext.run(call, async () => {
        // `rawListeners` returns a copy, with wrappers that remove `once` listeners when called.
        const listeners = this.#consumer.rawListeners(event) as ((partitions: TopicPartition[]) => unknown)[]
        for (const listener of listeners) await listener.call(this.#consumer, partitions(entries))
      })
    } catch (error) {
      if (onError === undefined) throw error
      onError(error)
    } finally {
      // Background work that a listener started no longer counts as reentrant.
      call.poller = undefined
      poller.rebalanceDone()
      // Async context tracking slows every promise in the process, so enable it only while listeners run.
      if (--activeListeners === 0) listenerContext.disable()
    }
  }
}
