/**
 * Lets a run's workers use the event loop one after another, while their handler calls do not wait.
 *
 * Workers that resume together interleave at every `await`, so each call seems as slow as all of theirs together. The
 * engine then grants no lease, and schedules each record singly, which takes longer than a quick call.
 *
 * @module
 */

import { now, shouldYield, yieldToEventLoop } from '../engine/eventloop.js'

/** After fewer calls since its last yield, a worker's calls wait or are slow, so a turn of its own would only delay it. */
const MIN_CALLS = 8

/**
 * Once a worker has waited this long, all resume together, as in Python. A waiting worker holds up its key and its slot,
 * and any revocation of its partition.
 */
const MAX_WAIT_MS = 50

export class Turns {
  /** In the order of their turns. */
  readonly #waiting: { resume: () => void; deadline: number }[] = []
  #isResuming = false

  /** Yields to the event loop, for a worker that has made this many calls since it last yielded. */
  yield(calls: number): Promise<void> {
    if (calls < MIN_CALLS) return yieldToEventLoop()
    const deadline = now() + MAX_WAIT_MS
    const turn = new Promise<void>((resume) => this.#waiting.push({ resume, deadline }))
    if (!this.#isResuming) void this.#resumeEach()
    return turn
  }

  async #resumeEach(): Promise<void> {
    this.#isResuming = true
    while (this.#waiting.length > 0) {
      while (shouldYield() && !this.#isOverdue()) await yieldToEventLoop()
      const count = this.#isOverdue() ? this.#waiting.length : 1
      for (const { resume } of this.#waiting.splice(0, count)) resume()
      await endOfMicrotasks()
    }
    this.#isResuming = false
  }

  #isOverdue(): boolean {
    return now() >= this.#waiting[0]!.deadline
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
