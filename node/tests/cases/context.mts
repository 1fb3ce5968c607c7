/** The state of a running case: its cluster, its consumers, and values saved by steps. */

import { inspect } from 'node:util'

import { type Batch, Consumer, CursusError, type PendingCommit, type Record as Read } from 'cursus-consumer'
import { EmbeddedCluster, type Hold, type TransactionalWriter } from 'cursus-consumer/testing'

import { deferred } from '../support.mjs'
import {
  camel,
  defaults,
  fits,
  Mismatch,
  numbers,
  place,
  camelKeys,
  shown,
  type Step,
  value,
  wireVersion,
} from './cases.mjs'

/** The error that the revocation listener throws if its case sets `fails`. */
export class ScriptedRevocationError extends Error {}

/** A consumer with its most recent batches and rebalance events. */
export class Reader {
  /** The last batch, or the record of a handler call. */
  last: Step
  /** The batches from the last `read` step. */
  read: Batch[] = []
  /** The rebalance events received so far. */
  readonly events: [string, number[]][] = []
  readonly mayContinue = deferred()
  readonly hasRunSteps = deferred()

  constructor(
    readonly consumer: Consumer,
    readonly topic: string,
    readonly group: string,
  ) {}

  /** Records rebalance events, and follows the scripts of a `listen` step, whose nested steps go to `run`. */
  listen({ during = [], seek = {}, on_revoked: script = {} }: Step, run: (steps: Step[]) => Promise<void>): void {
    this.consumer.on('assigned', async (partitions) => {
      this.events.push(['assigned', numbers(partitions)])
      if (this.events.length === 1) await run(during)
      for (const partition of partitions) {
        const offset = seek[partition.partition]
        if (offset !== undefined) this.consumer.seek(partition, offset)
      }
    })
    this.consumer.on('revoked', (partitions) => this.events.push(['revoked', numbers(partitions)]))
    this.consumer.once('revoked', async () => {
      if (script.waits === true) await this.mayContinue.promise
      await run(script.steps ?? []).finally(this.hasRunSteps.resolve)
      if (script.fails === true) throw new ScriptedRevocationError()
    })
  }

  /** Checks that a record's key and value match its partition and offset. */
  checkIntact(record: Read): void {
    const expected = value(record.topic, record.partition, Number(record.offset), record.value.length)
    const isRead = this.consumer.subscription().includes(record.topic)
    if (isRead && `${record.key}` === `${record.offset}` && `${record.value}` === expected) return
    throw new Mismatch(
      `${place(record)} came with the key ${record.key} and the value ${`${record.value}`.slice(0, 100)}`,
    )
  }

  metric(name: string, partition?: number): number | undefined {
    const family = this.consumer.metrics().find((family) => family.name === `cursus_consumer_${name}`)
    const value = family?.samples.find(({ labels }) => labels.partition === partition?.toString())?.value
    return typeof value === 'number' ? Math.trunc(value) : value?.count
  }

  statistic(name: string, partition?: number): Step {
    const statistics = this.consumer.stats()
    const of = [...statistics.partitions].find(([where]) => where.partition === partition)?.[1]
    const measures = (partition === undefined ? statistics : of) as Step
    if (measures === undefined) return undefined
    if (!(camel(name) in measures)) throw new Mismatch(`there is no statistic ${name}`)
    const measure = measures[camel(name)]
    if (measure instanceof Map) return measure.size
    if (typeof measure === 'bigint') return Number(measure)
    return Array.isArray(measure) ? measure.join('\n') : measure
  }
}

export class CaseContext {
  cluster!: EmbeddedCluster
  readonly readers = new Map<string, Reader>()
  readonly holds = new Map<string, Hold>()
  readonly batches = new Map<string, Batch>()
  readonly remembered = new Map<string, Step>()
  readonly seen = new Set<string>()
  readonly begun = new Map<string, Promise<void>>()
  readonly commits = new Map<string, PendingCommit>()
  readonly writers = new Map<string, TransactionalWriter>()

  constructor(
    readonly testCase: Step,
    readonly mode: string,
    readonly run: (context: CaseContext, step: Step) => Promise<void>,
  ) {}

  /** Runs the steps of a handler call or a callback. */
  async runNested(steps: Step[]): Promise<void> {
    for (const step of steps) {
      try {
        await this.run(this, step)
      } catch (problem) {
        throw problem instanceof Mismatch ? new Mismatch(`${JSON.stringify(step)}: ${problem.message}`) : problem
      }
    }
  }

  async begin(): Promise<void> {
    this.cluster = await EmbeddedCluster.start(
      camelKeys({ ...defaults.cluster, ...this.testCase.cluster, wire_version: wireVersion(this.testCase) }),
    )
    for (const [topic, partitions] of Object.entries((this.testCase.topics ?? {}) as Record<string, number>)) {
      await this.cluster.createTopic(topic, partitions)
    }
  }

  /** Releases all holds, closes the consumers and stops the cluster. */
  async end(): Promise<void> {
    for (const hold of this.holds.values()) await hold.release()
    for (const reader of this.readers.values()) {
      reader.mayContinue.resolve()
      await reader.consumer.close({ timeoutMs: 5000 })
    }
    await this.cluster.stop()
  }

  async describe(): Promise<string> {
    const consumers = Array.from(this.readers, ([name, { consumer }]) => [`${name}:`, consumer.stats()])
    const requests = (await this.cluster.requests()).slice(-20)
    return inspect({ consumers, requests }, { depth: 6 })
  }

  /** Replaces `$addressN` and `$portN` with the address and port of broker N. */
  substitute(text: string): string {
    // Substitute in reverse order, because `$port1` is a prefix of `$port10`.
    return this.cluster.brokers.reduceRight(
      (all, address, i) =>
        all.replaceAll(`$address${i}`, address).replaceAll(`$port${i}`, address.slice(address.lastIndexOf(':') + 1)),
      text,
    )
  }

  /** Returns a consumer by name, creating it on first use. */
  reader(name: string): Reader {
    const found = this.readers.get(name) ?? this.#make(name)
    this.readers.set(name, found)
    return found
  }

  #make(name: string): Reader {
    const own = this.testCase.consumers?.[name]
    if (own === undefined) throw new Mismatch(`the case has no consumer ${name}`)
    const given = { brokers: this.cluster.brokers, mode: this.mode, ...defaults.consumer, ...own }
    // A null value removes a default setting.
    const settings = camelKeys(Object.fromEntries(Object.entries(given as object).filter(([, what]) => what !== null)))
    settings.brokers = (settings.brokers as string[]).map((broker) => this.substitute(broker))
    return new Reader(
      new Consumer(settings as Step),
      (settings.topic ?? 't') as string,
      (settings.groupId ?? '') as string,
    )
  }

  /** Checks that a call fails with the expected error, or succeeds if none is expected. */
  async outcome(expected: Step, call: () => unknown): Promise<void> {
    try {
      await call()
    } catch (error) {
      if (!(error instanceof CursusError)) throw error
      if (expected === undefined) throw new Mismatch(`the call failed with ${error.code}: ${error.message}`)
      this.checkError(expected, error)
      return
    }
    if (expected !== undefined) throw new Mismatch(`the call succeeded, but ${expected.code} was expected`)
  }

  checkError(expected: Step, error: CursusError): void {
    const message = `${error.code}: ${error.message}`
    if (error.code !== expected.code) throw new Mismatch(`${expected.code} was expected, but got ${message}`)
    for (const what of ['stale', 'owned']) {
      const found = numbers((error as Step)[what] ?? [])
      if (!fits(what in expected ? { found: expected[what] } : {}, { found })) {
        throw new Mismatch(`the ${what} partitions are ${shown(found)}: ${message}`)
      }
    }
    for (const word of ((expected.says ?? []) as string[]).map((word) => this.substitute(word))) {
      // Setting names appear in camelCase in Node's messages.
      if (!error.message.includes(word) && !error.message.includes(camel(word))) {
        throw new Mismatch(`the error lacks ${word}: ${message}`)
      }
    }
  }

  check(what: string, found: Step, check: Step): string | undefined {
    const [[kind, than]] = Object.entries(check as object) as [[string, Step]]
    if ((kind === 'same_as' || kind === 'differs_from') && !this.remembered.has(than as string)) {
      throw new Mismatch(`nothing was remembered as ${than}`)
    }
    const holds: Record<string, () => boolean> = {
      equal: () => found === than,
      at_least: () => typeof found === 'number' && found >= than,
      at_most: () => typeof found === 'number' && found <= than,
      present: () => (found !== undefined) === than,
      says: () => typeof found === 'string' && found.includes(than as string),
      same_as: () => found === this.remembered.get(than as string),
      differs_from: () => found !== this.remembered.get(than as string),
    }
    return holds[kind]!() ? undefined : `${what} is ${found}, expected ${JSON.stringify(check)}`
  }
}
