/**
 * Waiting for commits.
 *
 * @module
 */

import { CursusError, TimedOutError } from '../base/errors.js'
import { type ErrorDescription, type native, onSettled, type Settled, toError } from '../engine/engine.js'
import { type KeepAlive, withTimeout } from '../engine/eventloop.js'
import { isCausedByAbort } from '../polling/aborts.js'

/** Waits for a commit, with the `maxPollIntervalMs` timer paused. */
export async function awaitCommit<T>(consumer: native.Consumer | undefined, outcome: Promise<T>): Promise<T> {
  consumer?.pausePollTimer()
  try {
    return await outcome
  } finally {
    consumer?.resumePollTimer()
  }
}

/**
 * The result of `commitAsync`. A program may start one for each record and await none, so the outcome becomes an error
 * only in `result`.
 */
export class BackgroundCommit {
  /** Weak, so that a commit does not keep its consumer from being garbage collected. */
  readonly #consumer: WeakRef<native.Consumer>
  #outcome: Settled | undefined
  /** The promise that `result` waits for, which its first call creates. */
  #completion: Promise<Settled> | undefined
  #complete: ((outcome: Settled) => void) | undefined

  constructor(consumer: WeakRef<native.Consumer>, keepAlive: KeepAlive, promise: number) {
    this.#consumer = consumer
    keepAlive.acquire()
    onSettled(promise, (outcome) => {
      keepAlive.release()
      this.#outcome = outcome
      this.#complete?.(outcome)
    })
  }

  get done(): boolean {
    return this.#outcome !== undefined
  }

  #settled(): Promise<Settled> {
    return (this.#completion ??= new Promise((resolve) => {
      if (this.#outcome === undefined) this.#complete = resolve
      else resolve(this.#outcome)
    }))
  }

  readonly result = async (options?: Parameters<typeof withTimeout>[1]): Promise<void> => {
    try {
      const settled = withTimeout(this.#settled(), options, 'the commit is still in progress: call result() again')
      const { ok, value } = await awaitCommit(this.#consumer.deref(), settled)
      if (!ok) throw toError(value as ErrorDescription)
    } catch (error) {
      // The program may have polled since the commit failed, and the engine knows nothing of a timeout or an abort.
      if (isCausedByAbort(error, options?.signal)) this.#consumer.deref()?.onError(TimedOutError.traits.number)
      else if (error instanceof CursusError) this.#consumer.deref()?.onError(error.number)
      throw error
    }
  }
}
