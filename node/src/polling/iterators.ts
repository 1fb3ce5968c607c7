/**
 * The async iterators over a consumer's records and batches.
 *
 * @module
 */

import type { native } from '../engine/engine.js'
import { yieldToEventLoop, shouldYield } from '../engine/eventloop.js'
import { type Batch, type Chunk, Record } from '../records/records.js'
import type { PollDriver } from './poll.js'

/** Like an async generator, this iterator serializes concurrent calls to `next` and ends after an error. */
abstract class PollIterator<T> implements AsyncIterableIterator<T> {
  /** The promise of the most recently queued `next` call, or `undefined` if no call is pending. */
  #last: Promise<unknown> | undefined
  #pending = 0
  #done = false

  constructor(
    protected readonly driver: PollDriver,
    protected readonly poller: native.Poller,
    private readonly onEnd: () => void,
  ) {}

  protected abstract readonly build: (found: number | 'records') => T

  /** Whether `next` may dequeue synchronously: no other call is pending, and it need not yield to the event loop. */
  protected isReady(): boolean {
    return this.#last === undefined && !this.#done && !shouldYield()
  }

  next(): Promise<IteratorResult<T, undefined>> {
    try {
      if (this.isReady()) {
        const found = this.driver.tryNext(this.poller, this.build)
        if (found !== undefined) return Promise.resolve(found)
      }
      this.driver.rejectReentrant(this.poller)
    } catch (error) {
      if (this.#last === undefined) this.cancel()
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
      if (found.done === true) this.cancel()
      return found
    } catch (error) {
      this.cancel()
      throw error
    } finally {
      // If no other call is queued, clear `#last` before this one resolves, so that the next call of `next` can dequeue
      // synchronously.
      if (--this.#pending === 0) this.#last = undefined
    }
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.cancel()
    return Promise.resolve({ done: true, value: undefined })
  }

  protected cancel(): void {
    this.#done = true
    this.poller.cancel()
    this.onEnd()
  }

  [Symbol.asyncIterator](): this {
    return this
  }
}

/** Iterates over records. */
export class RecordIterator<K, V> extends PollIterator<Record<K, V>> {
  #chunk: Chunk | undefined
  readonly #claim = this.poller.claimFunction()
  readonly #ack = this.poller.ackFunction()

  override next(): Promise<IteratorResult<Record<K, V>, undefined>> {
    const index = this.isReady() ? this.#claim() : -1
    // Pass an object literal to `Promise.resolve`, because V8 can then skip checking it for a `then` method.
    return index < 0 ? super.next() : Promise.resolve({ done: false, value: new Record(this.#chunk!, index) })
  }

  protected override cancel(): void {
    super.cancel()
    this.driver.endLoop(this.#ack)
  }

  protected override readonly build = (found: number | 'records'): Record<K, V> => {
    if (found !== 'records') return new Record(this.#chunk!, found)
    this.#chunk = this.driver.loopChunk(this.poller.take(), this.#ack)
    return new Record(this.#chunk, 0)
  }
}

/** Iterates over batches. */
export class BatchIterator<K, V> extends PollIterator<Batch<K, V>> {
  protected override readonly build = (): Batch<K, V> => this.driver.batch(this.poller.take())
}
