/**
 * The async iterators over a consumer's records and batches.
 *
 * @module
 */

import type { native } from './engine.js'
import { yieldToEventLoop, shouldYield } from './eventloop.js'
import { type Batch, Chunk, Record } from './records.js'
import type { PollDriver } from './poll.js'

/** Like an async generator, this iterator serializes concurrent calls to `next` and ends after an error. */
abstract class PollIterator<T> implements AsyncIterableIterator<T> {
  /** The last queued call to `next`, while any is pending. */
  #last: Promise<unknown> | undefined
  #pending = 0
  #done = false

  constructor(
    protected readonly driver: PollDriver,
    protected readonly poller: native.Poller,
  ) {}

  protected abstract readonly build: (found: number | 'records') => T

  next(): Promise<IteratorResult<T, undefined>> {
    try {
      // Fast path: no other call is pending and a record is buffered.
      if (this.#last === undefined && !this.#done && !shouldYield()) {
        const found = this.driver.tryNext(this.poller, this.build)
        if (found !== undefined) return Promise.resolve(found)
      }
      this.driver.rejectReentrant(this.poller)
    } catch (error) {
      if (this.#last === undefined) this.#cancel()
      return Promise.reject(error as Error)
    }
    this.#pending += 1
    const step = (this.#last ?? Promise.resolve()).then(() => this.#next())
    this.#last = step.catch(() => {})
    return step
  }

  async #next(): Promise<IteratorResult<T, undefined>> {
    try {
      if (!this.#done && shouldYield()) await yieldToEventLoop()
      const found = await this.driver.next(this.poller, this.build)
      if (found.done === true) this.#cancel()
      return found
    } catch (error) {
      this.#cancel()
      throw error
    } finally {
      // Clear it before this call resolves, so that the caller's next call can take the fast path.
      if (--this.#pending === 0) this.#last = undefined
    }
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.#cancel()
    return Promise.resolve({ done: true, value: undefined })
  }

  #cancel(): void {
    this.#done = true
    this.poller.cancel()
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}

/** Iterates over records. */
export class RecordIterator extends PollIterator<Record> {
  #chunk: Chunk | undefined

  protected override readonly build = (found: number | 'records'): Record => {
    if (found !== 'records') return new Record(this.#chunk!, found)
    this.#chunk = Chunk.all(this.poller.take())[0]!
    return new Record(this.#chunk, 0)
  }
}

/** Iterates over batches. */
export class BatchIterator extends PollIterator<Batch> {
  protected override readonly build = (): Batch => this.driver.batch(this.poller)
}
