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
 * The cluster speaks the real protocol on loopback sockets and keeps all data in memory. A test can kill or pause
 * brokers, move coordinators and leaders, fail, drop, corrupt, delay or hold any command, freeze connections, swap
 * addresses, and advance the brokers' clock.
 *
 * @module
 */

import { types } from 'node:util'

import { CursusError, InvalidArgumentError } from './base/errors.js'
import type { GroupMetadata } from './base/group.js'
import { withJson } from './base/json.js'
import { checkNames, checkWait, warnOfUnknownFields } from './base/options.js'
import { checkNumber, type Offsets, offsets, typeName } from './base/partition.js'
import { native, registerError } from './engine/engine.js'
import { KeepAlive, sleep, withTimeout } from './engine/eventloop.js'
import { ClusterCommands } from './generated/cluster.js'
import { payload } from './records/records.js'

/** Keeps the process alive while a cluster or writer call is pending. */
const keepAlive = new KeepAlive()

/** Keeps each cluster from being garbage collected until it is stopped. A program may keep only its addresses. */
const running = new Set<EmbeddedCluster>()

export { ClusterCommands }

/** A newer writer has the same transactional id, so this writer can no longer be used. */
export class FencedError extends CursusError {}
registerError('FencedError', FencedError)

/** The options of {@link EmbeddedCluster.start}. */
export interface ClusterOptions {
  /**
   * The number of brokers, 3 by default. A single broker runs standalone and responds differently to a few commands.
   */
  readonly brokers?: number
  /**
   * The brokers' wire protocol version, which also selects their behaviour. The default is 2, as on current brokers.
   * `subscriptionGroups` and `coordinatorCommitLagMs` require 1.
   */
  readonly wireVersion?: 1 | 2
  /** On Wire v2, the version of the record format. 3 by default. */
  readonly recordVersion?: 2 | 3
  /** On Wire v2, how long a broker works on a request before it responds with a timeout error. 30,000 by default. */
  readonly requestTimeoutMs?: number
  /** On Wire v2, the time after which an open transaction is aborted. 60,000 by default. */
  readonly transactionTimeoutMs?: number
  /** The time without a heartbeat after which a member expires. 10,000 by default. */
  readonly sessionTimeoutMs?: number
  /** The interval at which coordinators check for expired members. 5,000 by default. */
  readonly expiryCheckMs?: number
  /**
   * Make the options that simulate delays, such as `leaderElectionMs`, default to those of real brokers. `false` by
   * default.
   */
  readonly realistic?: boolean
  /** The time until a failed leader is replaced. 500 by default, or 5,000 if `realistic`. */
  readonly leaderElectionMs?: number
  /**
   * With `wireVersion: 1`, how long brokers may still report the old offset after they acknowledge a commit. 0 by
   * default, or 100 if `realistic`.
   */
  readonly coordinatorCommitLagMs?: number
  /** The time until the coordinator sees a join or leave. 0 by default, or 85 if `realistic`. */
  readonly rebalanceLagMs?: number
  /** The time until all brokers know a new topic. 0 by default, or 100 if `realistic`. */
  readonly metadataLagMs?: number
  /** The time by which followers lag the leader's log end. 0 by default, or 100 if `realistic`. */
  readonly followerLagMs?: number
  /** The time for which a restarted broker responds as if it had no data. 0 by default, or 3,000 if `realistic`. */
  readonly recoveryMs?: number
  /** The idle time after which a connection is closed. 60,000 by default. */
  readonly idleTimeoutMs?: number
  /** On Wire v2, enable cooperative groups. `false` by default. */
  readonly cooperativeGroups?: boolean
  /** Make added partitions disable a topic's cooperative groups, as on older brokers. `false` by default. */
  readonly strictCooperativeGroups?: boolean
  /**
   * On Wire v2, how many brokers must be running to accept `acks=all`. 2 by default, as on real brokers, so a
   * standalone one refuses it unless the topic sets its own to 1.
   */
  readonly minInSyncReplicas?: number
  /**
   * Enable the `subscription` group protocol, in which members can change their topics. No released broker supports it.
   * `false` by default.
   */
  readonly subscriptionGroups?: boolean
  /** The port of the first broker. By default, any free ports are used. */
  readonly port?: number
  /** The host that brokers advertise instead of their listening address. */
  readonly advertisedHost?: string
  /** The `host:port` that individual brokers advertise, by broker index. */
  readonly advertised?: Readonly<Record<number, string>>
}

/** For validation: the maximum of each numeric option, and the `typeof` result of each other option. */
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
  cooperativeGroups: 'boolean',
  strictCooperativeGroups: 'boolean',
  minInSyncReplicas: 2 ** 32 - 1,
  subscriptionGroups: 'boolean',
  port: 2 ** 16 - 1,
  advertisedHost: 'string',
  advertised: 'object',
} as const satisfies Record<keyof ClusterOptions, number | string>

function checkOptions(options: ClusterOptions): void {
  checkNames(options, ...Object.keys(OPTIONS))
  for (const [name, max] of Object.entries(OPTIONS)) {
    const value = options[name as keyof ClusterOptions]
    const type = typeof max === 'number' ? 'number' : max
    if (value === undefined) continue
    if (typeof value !== type || value === null) {
      throw new TypeError(`${name} must be ${type === 'object' ? 'an' : 'a'} ${type}, not ${typeName(value)}`)
    }
    if (typeof value === 'number' && !(Number.isInteger(value) && value >= 0 && value <= Number(max))) {
      throw new InvalidArgumentError(`${name} ${value} is not accepted: it must be a whole number from 0 to ${max}`)
    }
  }
}

/** A record to produce: a value, or an object with a key and a value. */
export type NewRecord =
  | Payload
  | {
      /** The optional key. */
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
  /** The generation, or 0 before the first member joins. */
  readonly generation: number
  /** `Stable` if the group has members, otherwise `Dead`. */
  readonly state: string
  /** The members' partitions by member id. */
  readonly members: Readonly<Record<string, readonly number[]>>
}

/** A subscription group as its coordinator sees it. */
export interface SubscriptionGroup {
  /** The group epoch, incremented by each change that affects the assignment. */
  readonly epoch: number
  /** The group epoch for which the target assignment was computed. */
  readonly targetEpoch: number
  /** The members by id. */
  readonly members: Readonly<Record<string, SubscriptionMember>>
}

/** A member of a subscription group. */
export interface SubscriptionMember {
  /** The epoch of the last target assignment that the member has reached. */
  readonly epoch: number
  /**
   * `Stable`, `UnrevokedPartitions` (this member must still release partitions) or `UnreleasedPartitions` (it waits for
   * other members to release partitions).
   */
  readonly state: string
  /** The member's current partitions, by topic. */
  readonly assigned: Readonly<Record<string, readonly number[]>>
  /** The partitions that the member must still release, by topic. */
  readonly pendingRevocation: Readonly<Record<string, readonly number[]>>
}

/** A request that a broker received. */
export interface Request {
  /** The index of the broker that received the request. */
  readonly broker: number
  /** The id of the connection, which is unique within the cluster. */
  readonly connection: number
  /** The command's name; `BATCH` for a batch of records. */
  readonly command: string
  /** The command's text, cut off after 2,000 bytes; empty for a batch. */
  readonly text: string
}

/** The default timeout of the cluster's waits, in milliseconds. */
const DEFAULT_TIMEOUT_MS = 10_000

/**
 * An in-process Cursus cluster that speaks the real protocol and supports fault injection.
 *
 * The brokers listen on loopback sockets and keep all data in memory, until `stop` or the end of `await using`. Brokers
 * are identified by index. An unknown broker, topic or group causes an `InvalidArgumentError` that lists the existing
 * ones. The cluster does not keep the process alive.
 */
export class EmbeddedCluster extends ClusterCommands implements AsyncDisposable {
  readonly #native = new native.Cluster()

  private constructor() {
    super()
  }

  /** Start a cluster. */
  static async start(options: ClusterOptions = {}): Promise<EmbeddedCluster> {
    checkOptions(options)
    const cluster = new EmbeddedCluster()
    await keepAlive.wait(cluster.#native.start(options))
    running.add(cluster)
    return cluster
  }

  /** The brokers' `host:port` addresses, for a consumer's `brokers` setting. */
  get brokers(): string[] {
    return this.#native.brokers
  }

  /** @internal */
  override _call(command: string, input: Record<string, unknown>): Promise<unknown> {
    const asJson = (name: string, value: unknown) => {
      // JSON would turn NaN and Infinity into null, which means that the argument is omitted.
      if (typeof value === 'number' && !Number.isFinite(value)) {
        throw new InvalidArgumentError(`${name} ${value} is not accepted: it must be a whole number`)
      }
      return typeof value === 'bigint' ? Number(value) : value
    }
    if (command === 'stop') running.delete(this)
    return keepAlive.wait(this.#native.call(command, JSON.stringify(input, asJson)))
  }

  /**
   * Append records and return the new end offset of each partition written to.
   *
   * Without `partition`, records with a key are partitioned by its hash, and the others round-robin.
   */
  async produce(topic: string, records: Iterable<NewRecord>, partition?: number): Promise<Map<number, bigint>> {
    if (partition !== undefined) checkNumber(partition)
    const ends = await keepAlive.wait(this.#native.produce(topic, recordArgs(records), partition))
    return withJson(new Map(ends as [number, bigint][]))
  }

  /**
   * Append an aborted transaction's records and its control record, and return the new end offset.
   *
   * A `read_committed` consumer skips them. Wire v1 brokers write nothing for an aborted transaction, but their log
   * format allows it.
   */
  async appendAborted(topic: string, records: Iterable<NewRecord>, partition: number): Promise<bigint> {
    checkNumber(partition)
    return (await keepAlive.wait(this.#native.appendAborted(topic, recordArgs(records), partition))) as bigint
  }

  /** The coordinator's view of a group, or `undefined` if it does not exist. */
  async group(group: string): Promise<Group | undefined> {
    return (await this._call('group', { group })) as Group | undefined
  }

  /** The coordinator's view of a subscription group, or `undefined` if it does not exist. */
  async subscriptionGroup(group: string): Promise<SubscriptionGroup | undefined> {
    const found = (await this._call('subscription_group', { group })) as RawSubscriptionGroup | undefined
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

  /** Make the brokers block the next request with this command until the returned {@link Hold} is released. */
  async hold(command: string): Promise<Hold> {
    return new Hold(this, (await this._call('hold', { command })) as number)
  }

  /**
   * Wait until a condition is true. It is checked every few milliseconds.
   *
   * Rejects with `TimedOutError` after `timeoutMs`, 10,000 by default.
   */
  async waitFor(condition: () => unknown, wait: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkWait(wait)
    const { timeoutMs = DEFAULT_TIMEOUT_MS } = wait
    let isEnded = false
    const holds = async () => {
      while (!isEnded && !(await condition())) await sleep(5)
    }
    try {
      // Apply the timeout to the whole loop instead of between checks, because an async condition may never resolve.
      await withTimeout(holds(), { timeoutMs }, `timed out after ${timeoutMs} ms waiting for ${String(condition)}`)
    } finally {
      isEnded = true
    }
  }

  /** Stops the cluster at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }
}

/** A fault that makes the brokers block the next request with a given command until `release` is called. */
export class Hold implements AsyncDisposable {
  readonly #cluster: EmbeddedCluster
  readonly #hold: number

  /** @internal */
  constructor(cluster: EmbeddedCluster, hold: number) {
    this.#cluster = cluster
    this.#hold = hold
  }

  /** True if a request is currently blocked. */
  async isReached(): Promise<boolean> {
    return (await this.#cluster._call('is_held', { hold: this.#hold })) as boolean
  }

  /** Wait until a request is blocked. Rejects with `TimedOutError` after `timeoutMs`, 10,000 by default. */
  async reached(wait: { readonly timeoutMs?: number } = {}): Promise<void> {
    checkWait(wait)
    const { timeoutMs = DEFAULT_TIMEOUT_MS } = wait
    await this.#cluster._call('wait_held', { hold: this.#hold, timeout_ms: timeoutMs })
  }

  /** Unblock the request, or cancel the hold if no request has arrived. */
  async release(): Promise<void> {
    await this.#cluster._call('release', { hold: this.#hold })
  }

  /** Releases the hold at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.release()
  }
}

/** A subscription group as the control command returns it, with snake_case keys. */
interface RawSubscriptionGroup {
  epoch: number
  target_epoch: number
  members: Record<
    string,
    Omit<SubscriptionMember, 'pendingRevocation'> & { pending_revocation: Record<string, number[]> }
  >
}

function bytes(input: unknown): Buffer | undefined {
  if (typeof input === 'string') return Buffer.from(input)
  return types.isUint8Array(input) ? Buffer.from(input.buffer, input.byteOffset, input.byteLength) : undefined
}

/** Strings and bytes are iterable too, but stand for one item. */
function isList(input: unknown): boolean {
  return typeof input === 'object' && input !== null && Symbol.iterator in input && !types.isUint8Array(input)
}

function recordArgs(records: Iterable<NewRecord>): { key: Buffer; value: Buffer }[] {
  if (!isList(records)) {
    throw new TypeError(`records must be a list of records, not ${typeName(records)}: put a single record into a list`)
  }
  return Array.from(records, (record, i) => {
    const bareValue = bytes(record)
    if (bareValue !== undefined) return { key: Buffer.alloc(0), value: bareValue }
    warnOfUnknownFields('a record to produce', record, 'key', 'value')
    const { key, value } = (record ?? {}) as { key?: unknown; value?: unknown }
    const [keyBytes, valueBytes] = [key === undefined ? Buffer.alloc(0) : bytes(key), bytes(value)]
    if (keyBytes !== undefined && valueBytes !== undefined) return { key: keyBytes, value: valueBytes }
    throw new TypeError(
      `record ${i} must be bytes, a string, or { key, value } with bytes or strings, not ${typeName(record)}`,
    )
  })
}

/** The options of the {@link TransactionalWriter} constructor. */
export interface WriterOptions {
  /** The brokers' `host:port` addresses. */
  readonly brokers: readonly string[]
  /** The transactional id. A newer writer with the same id fences this one. */
  readonly transactionalId: string
  /** How long each call retries, in milliseconds. 30,000 by default. */
  readonly timeoutMs?: number
}

/** The options of {@link TransactionalWriter.publish}. */
export interface PublishOptions {
  /** The key, which must not contain whitespace. */
  readonly key?: Payload | undefined
  /** The partition. By default it is derived from the key. */
  readonly partition?: number | undefined
}

/**
 * A producer for tests and examples that writes records and group offsets in atomic transactions.
 *
 * It works with embedded and real brokers. A writer runs one transaction at a time, serializes its calls and retries
 * transient errors. After a newer writer with the same transactional id has started, calls reject with `FencedError`.
 */
export class TransactionalWriter {
  readonly #native: native.Writer

  constructor(options: WriterOptions) {
    checkWait(options, 'brokers', 'transactionalId')
    const { brokers, transactionalId, timeoutMs = 30_000 } = options
    if (typeof transactionalId !== 'string') {
      throw new TypeError(`transactionalId must be a string, not ${typeName(transactionalId)}`)
    }
    if (!isList(brokers)) throw new TypeError(`brokers must be a list of addresses, not ${typeName(brokers)}`)
    this.#native = new native.Writer([...brokers], transactionalId, timeoutMs)
  }

  /** Begin a transaction. */
  async begin(): Promise<void> {
    await keepAlive.wait(this.#native.begin())
  }

  /**
   * Add a record to the transaction and return its partition.
   *
   * Without `partition`, a record with a key is partitioned by its hash, and others round-robin. The value must be text
   * without leading or trailing whitespace.
   */
  async publish(topic: string, value: Payload, options: PublishOptions = {}): Promise<number> {
    checkNames(options, 'key', 'partition')
    const { key, partition } = options
    if (partition !== undefined) checkNumber(partition)
    const promise = this.#native.publish(topic, text('key', key ?? ''), text('value', value), partition)
    return (await keepAlive.wait(promise)) as number
  }

  /**
   * Write one record immediately, outside any transaction, and return its partition.
   *
   * Unlike `publish`, this accepts any bytes as the key and the value. Concurrent calls are safe. The record may be
   * written twice if a response is lost.
   */
  async send(topic: string, value: Payload, options: PublishOptions = {}): Promise<number> {
    checkNames(options, 'key', 'partition')
    const { key, partition } = options
    if (partition !== undefined) checkNumber(partition)
    const promise = this.#native.send(topic, payload('key', key ?? ''), payload('value', value), partition)
    return (await keepAlive.wait(promise)) as number
  }

  /**
   * Add a group's offsets to the transaction: the next offset to read from each partition.
   *
   * `metadata` identifies the member. Rejects with `BrokerResponseError` if that member does not own the partitions.
   * Abort the transaction in that case.
   */
  async sendOffsets(metadata: GroupMetadata, next: Offsets): Promise<void> {
    const entries = offsets(next)
    if (entries === undefined)
      throw new TypeError(`offsets must be a Map or an object keyed by partition, not ${typeName(next)}`)
    await keepAlive.wait(this.#native.sendOffsets(metadata, entries))
  }

  /**
   * Commit the transaction.
   *
   * Rejects with `BrokerResponseError` if the broker rejects it: nothing was written, and you can abort. Rejects with
   * `CommitOutcomeUnknownError` if no response arrived: call `commit` again to find out the result.
   */
  async commit(): Promise<void> {
    await keepAlive.wait(this.#native.commit())
  }

  /** Abort the transaction, discarding its records and offsets. */
  async abort(): Promise<void> {
    await keepAlive.wait(this.#native.abort())
  }

  /**
   * Run a function in a transaction, which is committed if the function succeeds and aborted if it fails.
   *
   * The transaction is also aborted if the broker rejects the commit. After `CommitOutcomeUnknownError` it is not
   * aborted: call `commit` again.
   */
  async transaction<T>(run: (writer: this) => T | Promise<T>): Promise<T> {
    await this.begin()
    try {
      const result = await run(this)
      await this.commit()
      return result
    } catch (error) {
      // Report the original error even if the abort fails. The next transaction discards any leftovers.
      if (!(error instanceof CursusError && error.code === 'ERR_COMMIT_OUTCOME_UNKNOWN'))
        await this.abort().catch(() => {})
      throw error
    }
  }
}

/** Converts a key or value to text, which the transaction commands require. */
function text(what: string, input: unknown): string {
  if (typeof input === 'string') return input
  if (types.isUint8Array(input)) return new TextDecoder('utf-8', { fatal: true }).decode(input)
  throw new TypeError(`the ${what} must be a string or bytes, not ${typeName(input)}`)
}
