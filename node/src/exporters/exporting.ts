/**
 * The set of consumers that one metrics registry exports.
 *
 * @module
 */

import type { Sample } from '../base/monitoring.js'
import type { Consumer } from '../consumer/consumer.js'

/** Holds consumers weakly, so that an unreferenced one is still collected and leaves its group. @internal */
export class ConsumerSet {
  #consumers: WeakRef<Consumer<unknown, unknown>>[] = []
  #snapshot: Map<string, Sample[]> | undefined

  add(consumer: Consumer<unknown, unknown>): void {
    this.delete(consumer)
    this.#consumers.push(new WeakRef(consumer))
  }

  delete(consumer: Consumer<unknown, unknown>): void {
    this.#consumers = this.#consumers.filter((it) => it.deref() !== undefined && it.deref() !== consumer)
    this.#snapshot = undefined
  }

  /** Returns all consumers' samples of one metric family. The synchronous calls of one scrape share a snapshot. */
  samples(family: string): readonly Sample[] {
    if (this.#snapshot === undefined) {
      this.#snapshot = new Map()
      void Promise.resolve().then(() => (this.#snapshot = undefined))
      for (const { name, samples } of this.#consumers.flatMap((it) => it.deref()?.metrics() ?? [])) {
        this.#snapshot.set(name, (this.#snapshot.get(name) ?? []).concat(samples))
      }
    }
    return this.#snapshot.get(family) ?? []
  }
}
