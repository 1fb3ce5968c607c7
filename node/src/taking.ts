/**
 * How records are taken from a consumer, by polls and loops alike, with the listeners that come first.
 *
 * @module
 */

import { AsyncLocalStorage } from 'node:async_hooks'

import type { Consumer, ConsumerListener } from './consumer.js'
import type { native } from './engine.js'
import { type Life, nothing, settlesBy } from './eventloop.js'
import { partitions } from './partition.js'
import { Batch } from './records.js'

/** A call that tells listeners of a rebalance: for whatever they call, until they have returned. */
interface Telling {
  steps: native.Steps | undefined
}

const telling = new AsyncLocalStorage<Telling>()
let tellings = 0

/** Makes what was found: a record by its number among those that have crossed last, or what was taken just now. */
type Make<T> = (found: number | 'taken') => T

export class Taking {
  readonly #consumer: Consumer
  readonly #life: Life
  readonly #begin: () => void
  /** Errors of listeners that outlasted the timeout of their call. The next call throws them. */
  readonly #lateErrors: unknown[] = []
  /** Set once `close` has returned: starts the delivery of the events that remain. */
  #remainingEvents: (() => native.Steps) | undefined
  /** For batches, which don't keep their consumer. */
  readonly weak: WeakRef<Consumer>

  constructor(consumer: Consumer, life: Life, begin: () => void) {
    this.#consumer = consumer
    this.#life = life
    this.#begin = begin
    this.weak = new WeakRef(consumer)
  }

  /** The batch that a step has just found. */
  batch(steps: native.Steps): Batch {
    return Batch.taken(steps.take(), this.weak)
  }

  /** What is there by now, if nothing has to come first. */
  now<T>(steps: native.Steps, make: Make<T>): IteratorYieldResult<T> | undefined {
    if (this.#lateErrors.length > 0) return undefined
    const found = steps.next()
    this.#begin()
    return typeof found === 'number' || found === 'taken' ? { done: false, value: make(found) } : undefined
  }

  /**
   * Goes on until there is something, or nothing more comes. What fails or is aborted has taken nothing: what is found is made at once, and
   * whoever has asked gets it. Listeners that are at it when the signal comes end on their own.
   */
  async next<T>(
    steps: native.Steps,
    make: Make<T>,
    signal?: AbortSignal,
    deadline = Infinity,
  ): Promise<IteratorResult<T, undefined>> {
    const outer = telling.getStore()?.steps
    if (outer !== undefined) steps.within(outer)
    try {
      for (;;) {
        signal?.throwIfAborted()
        // A closed consumer delivers its remaining events first; `close` then throws the error.
        if (this.#consumer.state !== 'closed') this.#throwLateError()
        const found = steps.next()
        this.#begin()
        if (found === 'tell') {
          if (!(await this.#tellUntil(steps, signal, deadline))) steps.leave()
        } else if (found === 'wait') await this.#life.answer(steps.wait(), signal)
        else if (found === 'over') return { done: true, value: undefined }
        else return { done: false, value: make(found) }
      }
    } catch (error) {
      steps.leave()
      throw error
    }
  }

  /** Fails where this is called by a listener that these steps wait for: it would wait for itself. */
  refuseInside(steps: native.Steps): void {
    if (telling.getStore()?.steps === steps) steps.refuseInside()
  }

  /** Delivers the last events of a closed consumer. Events that remain at the deadline follow when the running listener ends. */
  async close(steps: native.Steps, deadline: number, remainingEvents: () => native.Steps): Promise<void> {
    await this.next(steps, nothing, undefined, deadline)
    this.#remainingEvents = remainingEvents
    this.#throwLateError()
  }

  #throwLateError(): void {
    if (this.#lateErrors.length > 0) throw this.#lateErrors.shift()
  }

  /** Calls the listeners and returns whether they finished by the deadline. Their errors after an abort are dropped. */
  async #tellUntil(steps: native.Steps, signal: AbortSignal | undefined, deadline: number): Promise<boolean> {
    const listeners = this.#tell(steps)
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

  /** Calls the listeners for a rebalance, and waits for them. */
  async #tell(steps: native.Steps): Promise<void> {
    const [event, told] = steps.telling()
    const call: Telling = { steps }
    tellings += 1
    try {
      await telling.run(call, async () => {
        // A copy, in which those for `once` remove themselves as they are called.
        const listeners = this.#consumer.rawListeners(event) as ConsumerListener<'assigned' | 'revoked'>[]
        for (const listener of listeners) await listener.call(this.#consumer, partitions(told))
      })
    } finally {
      // What they have begun, and goes on, is like any other call from now on.
      call.steps = undefined
      steps.told()
      // Following asynchronous calls costs every promise of the process something: only while there is something to follow.
      if (--tellings === 0) telling.disable()
    }
  }
}
