/**
 * A Cursus cluster inside your tests.
 *
 *     import { Consumer } from 'cursus-consumer'
 *     import { EmbeddedCluster } from 'cursus-consumer/testing'
 *
 *     await using cluster = await EmbeddedCluster.start()
 *     await cluster.createTopic('orders', 6)
 *     await cluster.produce('orders', [{ key: 'customer-1', value: 'two apples' }])
 *     await using consumer = new Consumer({ brokers: cluster.brokers, topic: 'orders', groupId: 'billing' })
 *     const batch = await consumer.poll({ timeoutMs: 10_000 })
 *     assert.equal(batch.at(0).value.toString(), 'two apples')
 *
 * It speaks the real protocol on loopback sockets and holds everything in memory. What a client can see is what real brokers do; beside
 * that a test can kill and pause brokers, move coordinators and leaders, fail, lose, damage, delay or hold any command, freeze
 * connections, swap addresses, and put the brokers' clock forward.
 *
 * @module
 */

import { types } from 'node:util'

import { ClusterCommands } from './cluster.js'
import { native, registerError } from './engine.js'
import { CursusError, InvalidArgumentError } from './errors.js'
import { Life, sleep, within } from './eventloop.js'
import type { GroupMetadata } from './group.js'
import { withJson } from './json.js'
import { checkNames, checkWait, warnOfUnknownFields } from './options.js'
import { checkNumber, type Offsets, offsets, typeName } from './partition.js'

/** Nothing else keeps the process alive until an answer is there. */
const life = new Life()

export { ClusterCommands }

/** Another writer has taken over this one's transactional id: this one is done. */
export class FencedError extends CursusError {}
registerError('FencedError', FencedError)

/** How a cluster is set up. */
export interface ClusterOptions {
  /** How many brokers, 3 by default. One is a standalone broker, which answers a few commands differently. */
  readonly brokers?: number
  /** The protocol and behaviour of the brokers: 2 is that of current brokers. 1 by default, and required for subscription groups. */
  readonly wireVersion?: 1 | 2
  /** Wire v2: the record layout. 3 by default. */
  readonly recordVersion?: 2 | 3
  /** Wire v2: the time limit of a request. 30,000 by default. */
  readonly requestTimeoutMs?: number
  /** Wire v2: the time after which an open transaction is aborted. 60,000 by default. */
  readonly transactionTimeoutMs?: number
  /** How long a member may be silent before it expires. 10,000 by default. */
  readonly sessionTimeoutMs?: number
  /** How often silent members are looked for. 5,000 by default. */
  readonly expiryCheckMs?: number
  /**
   * Whether the brokers are as slow as real ones: in replacing leaders, in coming back, and in telling each other. `false` by default. The
   * six times below that don't say otherwise then have the value in brackets.
   */
  readonly realistic?: boolean
  /** How long nobody replaces a leader that went down. 500 by default (5,000). */
  readonly leaderElectionMs?: number
  /** How long a commit may stay unseen. 0 by default (100). */
  readonly coordinatorCommitLagMs?: number
  /** How long a group's coordinator doesn't know of who joins or leaves. 0 by default (85). */
  readonly rebalanceLagMs?: number
  /** How long most brokers don't know a new topic. 0 by default (100). */
  readonly metadataLagMs?: number
  /** How far behind a partition's leader other brokers may be with its end. 0 by default (100). */
  readonly followerLagMs?: number
  /** How long a broker that was restarted denies what there is. 0 by default (3,000). */
  readonly recoveryMs?: number
  /** After how long without a request a connection is closed. 60,000 by default. */
  readonly idleTimeoutMs?: number
  /** Whether the brokers have subscription groups, which today's real ones don't. `false` by default. */
  readonly subscriptionGroups?: boolean
  /** The first broker's port, where free ones won't do. */
  readonly port?: number
  /** The host that brokers name instead of the address where they listen. */
  readonly advertisedHost?: string
  /** What single brokers name instead of where they listen, by their index, as `host:port`. */
  readonly advertised?: Readonly<Record<number, string>>
}

/** What each option is, and for numbers the largest. */
const OPTIONS = {
  brokers: 2 ** 32 - 1,
  wireVersion: Number.MAX_SAFE_INTEGER,
  recordVersion: Number.MAX_SAFE_INTEGER,
  requestTimeoutMs: Number.MAX_SAFE_INTEGER,
  transactionTimeoutMs: Number.MAX_SAFE_INTEGER,
  sessionTimeoutMs: Number.MAX_SAFE_INTEGER,
  expiryCheckMs: Number.MAX_SAFE_INTEGER,
  realistic: 'boolean',
  leaderElectionMs: Number.MAX_SAFE_INTEGER,
  coordinatorCommitLagMs: Number.MAX_SAFE_INTEGER,
  rebalanceLagMs: Number.MAX_SAFE_INTEGER,
  metadataLagMs: Number.MAX_SAFE_INTEGER,
  followerLagMs: Number.MAX_SAFE_INTEGER,
  recoveryMs: Number.MAX_SAFE_INTEGER,
  idleTimeoutMs: Number.MAX_SAFE_INTEGER,
  subscriptionGroups: 'boolean',
  port: 2 ** 16 - 1,
  advertisedHost: 'string',
  advertised: 'object',
} as const satisfies Record<keyof ClusterOptions, number | string>

function checkOptions(options: ClusterOptions): void {
  checkNames(options, ...Object.keys(OPTIONS))
  for (const [name, most] of Object.entries(OPTIONS)) {
    const value = options[name as keyof ClusterOptions]
    const type = typeof most === 'number' ? 'number' : most
    if (value === undefined) continue
    if (typeof value !== type || value === null) {
      throw new TypeError(`${name} is ${type === 'object' ? 'an' : 'a'} ${type}, not ${typeName(value)}`)
    }
    if (typeof value === 'number' && !(Number.isInteger(value) && value >= 0 && value <= Number(most))) {
      throw new InvalidArgumentError(`${name} ${value} is not accepted: it is a whole number from 0 to ${most}`)
    }
  }
}

/** A record to be written: its value alone, or with a key. */
export type NewRecord =
  | Payload
  | {
      /** The key; without one it has none. */
      readonly key?: Payload | undefined
      /** The payload. */
      readonly value: Payload
    }

/** Bytes, or text that is written as UTF-8. */
export type Payload = Uint8Array | string

/** A consumer group as its coordinator sees it. */
export interface Group {
  /** The topic that the group reads. */
  readonly topic: string
  /** The generation; 0 while nobody has joined. */
  readonly generation: number
  /** `Stable` with members, `Dead` without. */
  readonly state: string
  /** The members' partitions by member id. */
  readonly members: Readonly<Record<string, readonly number[]>>
}

/** A subscription group as its coordinator sees it. */
export interface SubscriptionGroup {
  /** Raised by each change of what should be assigned. */
  readonly epoch: number
  /** Of which epoch the target assignment is. */
  readonly targetEpoch: number
  /** The members by id. */
  readonly members: Readonly<Record<string, SubscriptionMember>>
}

/** A member of a subscription group. */
export interface SubscriptionMember {
  /** The target that it has reached. */
  readonly epoch: number
  /** `Stable`, `UnrevokedPartitions` or `UnreleasedPartitions`. */
  readonly state: string
  /** What it may read: partitions by topic. */
  readonly assigned: Readonly<Record<string, readonly number[]>>
  /** What it was told to give up and hasn't yet: partitions by topic. */
  readonly pendingRevocation: Readonly<Record<string, readonly number[]>>
}

/** A request that a broker received. */
export interface Request {
  /** The broker that received it. */
  readonly broker: number
  /** The connection it came by; each has a number of its own in the whole cluster. */
  readonly connection: number
  /** The command's name; `BATCH` for a batch of records. */
  readonly command: string
  /** The command's text, cut off after 2,000 bytes; empty for a batch. */
  readonly text: string
}

/** How long a test waits for something where nothing is said, in milliseconds. */
const PATIENCE = 10_000

/**
 * A Cursus cluster in this process: brokers that speak the real protocol, with faults on command.
 *
 * They listen on loopback sockets and hold everything in memory, until `stop` or the end of `await using`. Brokers are named by their
 * index. What doesn't exist is an `InvalidArgumentError` that says what does. It doesn't keep the process alive.
 */
export class EmbeddedCluster extends ClusterCommands implements AsyncDisposable {
  readonly #native = new native.Cluster()

  private constructor() {
    super()
  }

  /** Start one. */
  static async start(options: ClusterOptions = {}): Promise<EmbeddedCluster> {
    checkOptions(options)
    const cluster = new EmbeddedCluster()
    await life.answer(cluster.#native.start(options))
    return cluster
  }

  /** Where the brokers listen, as `host:port`, for a consumer's `brokers`. */
  get brokers(): string[] {
    return this.#native.brokers
  }

  /** @internal */
  override _call(command: string, given: Record<string, unknown>): Promise<unknown> {
    const asJson = (name: string, value: unknown) => {
      // JSON has no such numbers, and would leave the argument out.
      if (typeof value === 'number' && !Number.isFinite(value)) {
        throw new InvalidArgumentError(`${name} ${value} is not accepted: it is a whole number`)
      }
      return typeof value === 'bigint' ? Number(value) : value
    }
    return life.answer(this.#native.call(command, JSON.stringify(given, asJson)))
  }

  /**
   * Write records, and give the offset behind the last one of each partition that was written to.
   *
   * Without a partition records with a key go where their key always goes, and those without one are dealt out in turn.
   */
  async produce(topic: string, records: Iterable<NewRecord>, partition?: number): Promise<Map<number, bigint>> {
    if (partition !== undefined) checkNumber(partition)
    const ends = await life.answer(this.#native.produce(topic, written(records), partition))
    return withJson(new Map(ends as [number, bigint][]))
  }

  /**
   * Write records of an aborted transaction and its control record, and give the offset behind that.
   *
   * Committed readers see none of it. Today's brokers write nothing when a transaction is aborted; their format allows it.
   */
  async appendAborted(topic: string, records: Iterable<NewRecord>, partition: number): Promise<bigint> {
    checkNumber(partition)
    return (await life.answer(this.#native.appendAborted(topic, written(records), partition))) as bigint
  }

  /** A group as its coordinator sees it; `undefined` where there is none of that name. */
  async group(group: string): Promise<Group | undefined> {
    return (await this._call('group', { group })) as Group | undefined
  }

  /** A subscription group as its coordinator sees it; `undefined` where there is none of that name. */
  async subscriptionGroup(group: string): Promise<SubscriptionGroup | undefined> {
    const found = (await this._call('subscription_group', { group })) as ToldGroup | undefined
    if (found === undefined) return undefined
    const members = Object.entries(found.members).map(([id, member]): [string, SubscriptionMember] => {
      const { pending_revocation: pendingRevocation, ...rest } = member
      return [id, { ...rest, pendingRevocation }]
    })
    return { epoch: found.epoch, targetEpoch: found.target_epoch, members: Object.fromEntries(members) }
  }

  /** Sends one command line to a broker over a new plain connection, and returns the reply as text. */
  async send(broker: number, text: string): Promise<string> {
    return (await this._call('send', { broker, text })) as string
  }

  /** The last 10,000 requests that the brokers received, oldest first. */
  async requests(): Promise<Request[]> {
    return (await this._call('requests', {})) as Request[]
  }

  /** Hold the next of a command until the hold is released. */
  async hold(command: string): Promise<Hold> {
    return new Hold(this, (await this._call('hold', { command })) as number)
  }

  /**
   * Wait until a condition is true. It is asked again every few milliseconds.
   *
   * Rejects with `TimedOutError` where that takes longer than `timeoutMs`, 10,000 by default.
   */
  async waitFor(condition: () => unknown, wait: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkWait(wait)
    const { timeoutMs = PATIENCE } = wait
    let isOver = false
    const holds = async () => {
      while (!isOver && !(await condition())) await sleep(5)
    }
    try {
      // The condition may ask somebody who doesn't answer.
      await within(holds(), { timeoutMs }, `the condition did not come true in ${timeoutMs} ms: ${String(condition)}`)
    } finally {
      isOver = true
    }
  }

  /** Stops it at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }
}

/** A hold on the next request of some command. */
export class Hold implements AsyncDisposable {
  readonly #cluster: EmbeddedCluster
  readonly #hold: number

  /** @internal */
  constructor(cluster: EmbeddedCluster, hold: number) {
    this.#cluster = cluster
    this.#hold = hold
  }

  /** Whether a request is held. */
  async isReached(): Promise<boolean> {
    return (await this.#cluster._call('is_held', { hold: this.#hold })) as boolean
  }

  /** Wait until a request is held; `TimedOutError` where that takes longer than `timeoutMs`, 10,000 by default. */
  async reached(wait: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkWait(wait)
    const { timeoutMs = PATIENCE } = wait
    await this.#cluster._call('wait_held', { hold: this.#hold, timeout_ms: timeoutMs })
  }

  /** Let the held request go on; without one, the hold is taken back. */
  async release(): Promise<void> {
    await this.#cluster._call('release', { hold: this.#hold })
  }

  /** Releases it at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release()
  }
}

/** A subscription group in the words of the control port. */
interface ToldGroup {
  epoch: number
  target_epoch: number
  members: Record<
    string,
    Omit<SubscriptionMember, 'pendingRevocation'> & { pending_revocation: Record<string, number[]> }
  >
}

function bytes(given: unknown): Buffer | undefined {
  if (typeof given === 'string') return Buffer.from(given)
  return types.isUint8Array(given) ? Buffer.from(given.buffer, given.byteOffset, given.byteLength) : undefined
}

function written(records: Iterable<NewRecord>): { key: Buffer; value: Buffer }[] {
  if (typeof records === 'string' || types.isUint8Array(records)) {
    throw new TypeError('records is a list of records, not a single one: put it into a list')
  }
  return Array.from(records, (record, i) => {
    const alone = bytes(record)
    if (alone !== undefined) return { key: Buffer.alloc(0), value: alone }
    warnOfUnknownFields('a record to produce', record, 'key', 'value')
    const { key, value } = (record ?? {}) as { key?: unknown; value?: unknown }
    const [named, content] = [key === undefined ? Buffer.alloc(0) : bytes(key), bytes(value)]
    if (named !== undefined && content !== undefined) return { key: named, value: content }
    throw new TypeError(`record ${i} is bytes, a string, or a key and a value of these, not ${typeName(record)}`)
  })
}

/** What a transactional writer is made with. */
export interface WriterOptions {
  /** Where the brokers are, `host:port` each. */
  readonly brokers: readonly string[]
  /** Whose transactions these are: a writer that starts later with the same id takes over. */
  readonly transactionalId: string
  /** For how long each call is tried, in milliseconds; 30,000 by default. */
  readonly timeoutMs?: number
}

/** What a record of a transaction may have beside its value. */
export interface PublishOptions {
  /** One word. */
  readonly key?: Payload | undefined
  /** Where it goes, if that isn't left to the key. */
  readonly partition?: number | undefined
}

/**
 * Writes records, and a group's offsets with them, in transactions: all of one, or nothing. For tests and examples.
 *
 * It works against any brokers. One writer has one transaction at a time, and carries its calls out in their order. Where another writer
 * has taken over, calls reject with `FencedError`. What passes by itself is tried again.
 */
export class TransactionalWriter {
  readonly #native: native.Writer

  constructor(options: WriterOptions) {
    checkWait(options, 'brokers', 'transactionalId')
    const { brokers, transactionalId, timeoutMs = 30_000 } = options
    if (typeof transactionalId !== 'string') {
      throw new TypeError(`transactionalId is a string, not ${typeName(transactionalId)}`)
    }
    this.#native = new native.Writer([...brokers], transactionalId, timeoutMs)
  }

  /** Begin a transaction. */
  async begin(): Promise<void> {
    await life.answer(this.#native.begin())
  }

  /**
   * Add a record to the transaction, and give the partition it will be in.
   *
   * That is the given one, else the one that its key has with every writer, else the next in turn. The value is text, without white space
   * at its ends.
   */
  async publish(topic: string, value: Payload, options: PublishOptions = {}): Promise<number> {
    checkNames(options, 'key', 'partition')
    const { key, partition } = options
    if (partition !== undefined) checkNumber(partition)
    const promise = this.#native.publish(topic, text('key', key ?? ''), text('value', value), partition)
    return (await life.answer(promise)) as number
  }

  /**
   * Add a group's offsets to the transaction: for each partition the next one to read.
   *
   * `metadata` says whose. Rejects with `BrokerResponseError` where that member doesn't have the partitions, or no longer; then abort.
   */
  async sendOffsets(metadata: GroupMetadata, next: Offsets): Promise<void> {
    const places = offsets(next)
    if (places === undefined) throw new TypeError(`offsets are a Map or an object by partition, not ${typeName(next)}`)
    await life.answer(this.#native.sendOffsets(metadata, places))
  }

  /**
   * Commit the transaction.
   *
   * Rejects with `BrokerResponseError` where the brokers refuse it: then nothing was written, and it can be aborted; with
   * `CommitOutcomeUnknownError` where no answer came: call it again to learn more.
   */
  async commit(): Promise<void> {
    await life.answer(this.#native.commit())
  }

  /** Drop the transaction: nothing of it is written. */
  async abort(): Promise<void> {
    await life.answer(this.#native.abort())
  }

  /**
   * Run something in a transaction: committed at its end, aborted where it fails.
   *
   * A commit that is refused aborts it too. One whose outcome is unknown doesn't: call `commit` to learn more.
   */
  async transaction<T>(run: (writer: this) => T | Promise<T>): Promise<T> {
    await this.begin()
    try {
      const result = await run(this)
      await this.commit()
      return result
    } catch (error) {
      // What has ended it is what matters; the next one drops what this one left.
      if (!(error instanceof CursusError && error.code === 'ERR_COMMIT_OUTCOME_UNKNOWN'))
        await this.abort().catch(() => {})
      throw error
    }
  }
}

/** What the protocol takes: text. */
function text(what: string, given: unknown): string {
  if (typeof given === 'string') return given
  if (types.isUint8Array(given)) return new TextDecoder('utf-8', { fatal: true }).decode(given)
  throw new TypeError(`the ${what} is a string or bytes, not ${typeName(given)}`)
}
