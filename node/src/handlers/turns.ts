/**
 * Lets a run's workers use the event loop one after another, while their handler calls do not wait.
 *
 * Workers that resume together interleave at every `await`, so each call seems as slow as all of theirs together. The
 * engine then grants no lease, and schedules each record singly, which takes longer than a quick call.
 *
 * @module
 */

import { shouldYield, yieldToEventLoop } from '../engine/eventloop.js'

/** After fewer calls since its last yield, a worker's calls wait or are slow, so a turn of its own would only delay it. */
const MIN_CALLS = 8

export class Turns {
  /** Resumes each waiting worker, in the order of their turns. */
  readonly #waiting: (() => void)[] = []
  #isResuming = false

  /** Yields to the event loop, for a worker that has made this many calls since it last yielded. */
  yield(calls: number): Promise<void> {
    if (calls < MIN_CALLS) return yieldToEventLoop()
    const turn = new Promise<void>((resume) => this.#waiting.push(resume))
    if (!this.#isResuming) void this.#resumeEach()
    return turn
  }

  async #resumeEach(): Promise<void> {
    this.#isResuming = true
    while (this.#waiting.length > 0) {
      while (shouldYield()) await yieldToEventLoop()
      this.#waiting.shift()!()
      await endOfMicrotasks()
    }
    this.#isResuming = false
  }
}

/** Resolves once every worker waits for something other than a microtask. */
function endOfMicrotasks(): Promise<void> {
  return new Promise((resolve) => {
    process.nextTick(resolve)
    // A test's fake timers may have replaced `nextTick`.
    void yieldToEventLoop().then(resolve)
  })
}
