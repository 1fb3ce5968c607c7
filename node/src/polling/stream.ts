/**
 * A consumer's records as a readable stream.
 *
 * @module
 */

import { Readable } from 'node:stream'

import { onAbort, yieldToEventLoop } from '../engine/eventloop.js'
import type { Record } from '../records/records.js'

/** The consumer operations that a `RecordStream` uses. @internal */
export interface StreamSource<K, V> {
  readonly records: AsyncIterator<Record<K, V>>
  /** Aborts when a graceful stop begins. */
  readonly stopping: AbortSignal
  ack(records: Record<unknown, unknown> | Iterable<Record<unknown, unknown>>): void
  /** Keeps an error that occurs during a graceful stop or after the stream's end, for the next poll or `close`. */
  deferError(error: unknown): void
}

/**
 * The result of {@link Consumer.stream}: an object stream of records, which continues across rebalances.
 *
 * Call {@link RecordStream.ack} in the last stage of the pipeline, and in any stage that drops a record. Destroying the
 * stream leaves the consumer open, and its next stream or loop starts with the unacknowledged records.
 */
export class RecordStream<K = Buffer, V = Buffer> extends Readable {
  readonly #source: StreamSource<K, V>
  readonly #removeStopListener: () => void
  #ended = false

  /** @internal */
  constructor(source: StreamSource<K, V>) {
    // Do not buffer here, because the engine already prefetches. A stream buffer would deliver records after their
    // partition is revoked or paused.
    super({ objectMode: true, highWaterMark: 0 })
    this.#source = source
    this.#removeStopListener = onAbort(source.stopping, () => void this.#drain())
  }

  /** Finish a record, a batch or an array of records, like {@link Consumer.ack}. */
  ack(records: Record<unknown, unknown> | Iterable<Record<unknown, unknown>>): void {
    this.#source.ack(records)
  }

  override [Symbol.asyncIterator](): NodeJS.AsyncIterator<Record<K, V>> {
    return super[Symbol.asyncIterator]() as NodeJS.AsyncIterator<Record<K, V>>
  }

  /** @internal */
  override _read(): void {
    this.#source.records
      .next()
      .then((result) => {
        if (result.done === true) this.#end()
        else this.push(result.value)
      })
      .catch((error: unknown) => {
        // After a graceful stop, leave the error for `close` to throw. The stream must end normally, so that the later
        // stages of the pipeline flush.
        if (this.#ended || this.#source.stopping.aborted) this.#source.deferError(error)
        else this.destroy(error as Error)
      })
  }

  /**
   * Ends the stream when a graceful stop begins, so that a pipeline stage that collects records can flush and
   * acknowledge them before the consumer closes. Then calls the record iterator's `next` once more, because the
   * `revoked` listeners run inside `next`.
   */
  async #drain(): Promise<void> {
    // Yield to the event loop first, so that a record that was already dequeued is pushed before the stream ends.
    await yieldToEventLoop()
    this.#end()
    this._read()
  }

  #end(): void {
    if (this.#ended || this.destroyed) return
    this.#ended = true
    this.push(null)
  }

  /** @internal */
  override _destroy(error: Error | null, callback: (error: Error | null) => void): void {
    this.#removeStopListener()
    if (!this.readableEnded) void this.#source.records.return?.()
    callback(error)
  }
}
