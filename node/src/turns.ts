/**
 * The order in which the jobs of a run continue after they have yielded to the event loop.
 *
 * @module
 */

import { yieldToEventLoop } from './eventloop.js'

/** One turn in this many has a head start. The others must not, or a job with slow calls could starve the rest. */
const TURNS_PER_HEAD_START = 16
/** Enough for the 64 calls that the engine times, at four microtasks each. */
const HEAD_START_MICROTASKS = 256

/**
 * The engine lets one job make all calls if they are very short, which avoids scheduling each. But jobs alternate at
 * every `await`, so a call's time includes one call of every other job. Now and then, one job therefore continues
 * before the others, and the engine can time it alone.
 */
export class Turns {
  #current: Promise<void> | undefined
  #count = 0
  #headStart: Promise<void> | undefined

  /** Yields to the event loop, and resolves when the calling job may continue. */
  async next(): Promise<void> {
    const turn = yieldToEventLoop()
    await turn
    if (turn === this.#current) {
      if (this.#headStart !== undefined) await this.#headStart
      return
    }
    this.#current = turn
    this.#count += 1
    this.#headStart = this.#count % TURNS_PER_HEAD_START === 0 ? microtasks(HEAD_START_MICROTASKS) : undefined
  }
}

async function microtasks(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await Promise.resolve()
}
