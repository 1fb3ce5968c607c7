/**
 * The consumer.
 *
 * @module
 */

import { inspect } from 'node:util'

import { type CursusError, InvalidStateError } from '../base/errors.js'
import { type GroupDescription, type GroupMetadata, withRedaction } from '../base/group.js'
import type { Health, MetricFamily } from '../base/monitoring.js'
import {
  type BatchOptions,
  checkBatching,
  checkCount,
  checkNames,
  checkObject,
  checkStop,
  checkWait,
  type StopOptions,
  warnOfExtraArguments,
  warnOfUnknownFields,
} from '../base/options.js'
import {
  byPartition,
  offset as checkedOffset,
  offsets,
  type Offset,
  type Offsets,
  type Partition,
  type PartitionStart,
  partitions,
  partitionArg,
  partitionArgs,
  type TopicPartition,
  typeName,
} from '../base/partition.js'
import type { State } from '../base/state.js'
import { awaitNative, type ErrorDescription, toError, native } from '../engine/engine.js'
import { yieldToEventLoop, deadlineAfter, KeepAlive, noop, onAbort, shouldYield } from '../engine/eventloop.js'
import { installDefaultLogger } from '../engine/logs.js'
import type { ConsumerSettings } from '../generated/settings.js'
import type { PartitionStatistics, Statistics } from '../generated/statistics.js'
import {
  type CheckpointContext,
  type CheckpointOptions,
  checkRun,
  type Handler,
  type HandlerFor,
  type RunBatchesOptions,
  type RunOptions,
  type WithOutputTopic,
} from '../handlers/handlers.js'
import { callbackWrappers, Runner } from '../handlers/runner.js'
import { BatchIterator, RecordIterator } from '../polling/iterators.js'
import { PollDriver } from '../polling/poll.js'
import { RecordStream } from '../polling/stream.js'
import { type Deserializers, deserializersOf } from '../records/deserializers.js'
import { Batch, Record } from '../records/records.js'
import { asBatch, spansOf, startPositions, withInherited } from './arguments.js'
import { awaitCommit, BackgroundCommit } from './commits.js'
import { Emitter } from './emitter.js'
import { warnOfUnknownEvent } from './events.js'
import { registerForSignals, stopIfSignalArrived, updateSignalListeners } from './signals.js'

/** The time limit of a call. */
export interface TimeoutOptions {
  /**
   * The timeout in milliseconds. With 0 the call does not wait: `poll` may return an empty batch, and a call that needs
   * a broker's response rejects. By default there is no limit, except for `stop` and `close`, which use 10,000.
   */
  readonly timeoutMs?: number | undefined
}

/** The time limit and the abort signal of a call. */
export interface WaitOptions extends TimeoutOptions {
  /** Aborts the call, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined
}

/** The options of {@link Consumer.poll}. */
export interface PollOptions extends WaitOptions {
  /** The maximum number of records, at least 1. The setting `maxPollRecords` also applies. */
  readonly maxRecords?: number | undefined
}

/** The events that a consumer emits. */
export interface ConsumerEvents {
  /** A new assignment, which may be empty. Listeners are awaited: see {@link Consumer}. */
  assigned: [partitions: TopicPartition[]]
  /** Partitions were revoked. Listeners are awaited: see {@link Consumer}. */
  revoked: [partitions: TopicPartition[]]
  /**
   * Partitions were lost, that is, taken away without a chance to commit: in every rebalance of a classic or
   * multi-topic group, and otherwise after an expired session or a timeout. Without a listener for this event,
   * `revoked` is emitted instead. Listeners are awaited.
   */
  lost: [partitions: TopicPartition[]]
  /** The lifecycle state changed. A short-lived state may be skipped. */
  state: [state: State]
}

/** An event listener. Its return value is awaited, unless it listens for the `state` event. */
export type ConsumerListener<E extends keyof ConsumerEvents> = (...args: ConsumerEvents[E]) => unknown

/** A record, a batch or an array of records, with any deserializers. */
export type Records = Record<unknown, unknown> | Iterable<Record<unknown, unknown>>

/** A commit in progress. It continues even if this object is discarded. */
export interface PendingCommit {
  /** True once the commit has succeeded or failed. */
  readonly done: boolean
  /**
   * Wait for the commit to complete. Rejects like {@link Consumer.commit}, or with `TimedOutError` on timeout, in which
   * case the commit continues and you can call `result` again. After a rejection, the next poll starts with the records
   * that you have not finished.
   */
  result(options?: WaitOptions): Promise<void>
}

/**
 * A consumer, either a member of a consumer group or with manually assigned partitions.
 *
 * {@link ConsumerSettings} lists the settings. Only `brokers` is required. With a `groupId`, the group assigns the
 * partitions of `topic`, or of the topics passed to {@link Consumer.subscribe}. Without one, call {@link
 * Consumer.assign}. Keys and values are buffers, unless you add {@link Deserializers} to the settings.
 *
 * The consumer connects on the first `start`, `poll`, `assign`, iteration or broker query. It then keeps the process
 * alive, like an open socket, until it is closed or garbage collected. {@link Consumer.unref} disables that.
 *
 * Listeners for `assigned` and `revoked` run inside `poll` or iteration, one at a time, before any record of the new
 * assignment is returned. Their results are awaited, and their errors reject the poll. Use `assigned` to seek or pause.
 * A listener may call any method, including `close`, except that polling and iterating reject with `InvalidStateError`.
 * A `revoked` listener can still commit the partitions if {@link Consumer.subscribe} removed their topic, or if the
 * group uses the `cooperative` or `subscription` protocol. Otherwise another member may already own them, and a commit
 * fails. A listener receives the events that occur after it was added. The first `assigned` listener also receives the
 * current assignment, if no record has been delivered yet.
 *
 * If a listener fails after you have aborted its poll, its error becomes a process warning, unless it is the signal's
 * reason or an `AbortError`. If the listener was for `revoked` or `lost`, the next poll rejects too, whatever the error
 * was, because a flush may be unwritten. `close` does not reject. If a run has begun meanwhile, any error ends that run
 * instead.
 *
 * TypeScript infers `K` and `V` from the deserializers. Naming them, as in `new Consumer<string, Order>(settings)`,
 * compiles only with those deserializers.
 *
 * After `close`, methods fail with `ClosedError`; after a fatal error they fail with that error.
 */
export class Consumer<K = Buffer, V = Buffer>
  extends Emitter<ConsumerEvents>
  implements AsyncIterable<Record<K, V>>, AsyncDisposable
{
  readonly #native: native.Consumer
  readonly #weakNative: WeakRef<native.Consumer>
  /** Keeps the process alive from the first call until close, and while any call is pending. */
  readonly #keepAlive = new KeepAlive()
  readonly #driver: PollDriver
  /** Aborted when a graceful stop begins, which makes each `RecordStream` end. */
  readonly #stopping = new AbortController()
  /** Resolves after the `closed` state has been emitted. */
  #watched: Promise<void> | undefined
  #latestRun: { readonly isCalling: boolean } | undefined

  /** @throws {InvalidSettingError} for an unknown or invalid setting. The message gives the remedy. */
  constructor(settings: ConsumerSettings & Deserializers<K, V>) {
    super()
    checkObject('settings', settings)
    this.#driver = new PollDriver(this, this.#keepAlive, deserializersOf(settings), () => {
      this.#begin()
    })
    installDefaultLogger()
    this.#native = new native.Consumer({
      ...withInherited(settings),
      keyDeserializer: undefined,
      valueDeserializer: undefined,
    })
    this.#weakNative = new WeakRef(this.#native)
  }

  /** Add a listener for one of the {@link ConsumerEvents}. */
  override on<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    this.#listen(event)
    return super.on(event as never, listener as never)
  }

  /** Add a listener that is called only once. */
  override once<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return super.once(event as never, listener as never)
  }

  /** An alias of {@link Consumer.on}. */
  override addListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return this.on(event, listener)
  }

  /** Like {@link Consumer.on}, but the listener runs first. */
  override prependListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    this.#listen(event)
    return super.prependListener(event as never, listener as never)
  }

  /** Like {@link Consumer.once}, but the listener runs first. */
  override prependOnceListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return super.prependOnceListener(event as never, listener as never)
  }

  /** Checks a new listener's event, and enables the engine's rebalance events if it needs them. */
  #listen(event: keyof ConsumerEvents): void {
    warnOfUnknownEvent(event)
    if (this.#isEnded()) return
    if (event === 'assigned') this.#native.listenForAssignments()
    else if (event === 'revoked' || event === 'lost') this.#native.listen()
  }

  /** The lifecycle state. Also available after close. */
  get state(): State {
    return this.#native.state as State
  }

  #isEnded(): boolean {
    return this.state === 'closing' || this.state === 'closed'
  }

  /** The fatal error that closed the consumer, if any. */
  get fatalError(): CursusError | undefined {
    const description = this.#native.fatalError as ErrorDescription | undefined
    return description && toError(description)
  }

  /**
   * Whether a consumer with `stopAtEnd` has reached the end. It is false if `stop`, `close` or an error ended the job
   * before that, so use it for the exit status. It is final once the consumer has closed.
   */
  get reachedEnd(): boolean {
    return this.#native.reachedEnd
  }

  /**
   * The first signal that {@link Consumer.stopOnSignals} has passed to this consumer, if any. Check it after the close,
   * before you start another consumer. On Windows, Ctrl-Break counts as SIGINT, and a closed console as SIGTERM.
   */
  get stopSignal(): 'SIGINT' | 'SIGTERM' | undefined {
    return this.#native.stopSignal ?? undefined
  }

  /** On first use, starts emitting `state` events and keeping the process alive. */
  #begin(): void {
    if (this.#watched !== undefined || this.#isEnded()) return
    this.#keepAlive.acquire()
    this.#watched = watch(new WeakRef(this), this.#keepAlive)
  }

  /** Returns the id of an addon promise that resolves to the next state that differs from `known`. @internal */
  _watch(known: State): number {
    return this.#native.watch(known)
  }

  /** @internal */
  _native(): native.Consumer {
    return this.#native
  }

  async #request(options: WaitOptions, start: (timeoutMs?: number) => number): Promise<unknown> {
    checkWait(options, 'signal')
    const { timeoutMs, signal } = options
    signal?.throwIfAborted()
    const promise = start(timeoutMs)
    this.#begin()
    return this.#keepAlive.wait(promise, signal)
  }

  /**
   * Join the group and wait for the first assignment, which may be empty.
   *
   * Rejects with `UnreachableError` if no broker or coordinator is reached before the timeout. The consumer keeps
   * retrying in the background, and you can call `start` again.
   */
  async start(options: WaitOptions = {}): Promise<void> {
    await this.#request(options, (timeoutMs) => this.#native.start(timeoutMs))
  }

  /**
   * Wait for records from the assigned partitions and return them as a batch.
   *
   * The batch has at most `maxRecords` records and is empty on timeout.
   *
   * In a group, pass each batch to `commit` or `ack` before you poll again, or to `nack` to receive it again. Otherwise
   * the consumer closes, and the poll rejects with `InvalidStateError`. After an error of the consumer that is not your
   * program's mistake, the poll starts with the unfinished records instead. The setting `commitMode` selects other rules.
   *
   * Rejects with `RebalancingError` once after each rebalance, and with `MaxPollIntervalError` once if polls were more
   * than `maxPollIntervalMs` apart. Poll again to continue. Unreachable brokers are not an error: the batch is empty,
   * and {@link Consumer.stats} reports the cause and duration. Rejects with `InvalidStateError` for concurrent polls
   * unless `commitMode` is `ack` or `manual`, and if there is neither a group nor a manual assignment.
   *
   * A rebalance listener that is still running at the timeout continues in the background. Later polls return no
   * records until it has finished. If it fails, the next poll rejects with its error. If `signal` aborted the
   * listener's poll, the error becomes the process warning `CURSUS_LISTENER_FAILED`, and the next poll rejects only for
   * a `revoked` or `lost` listener. A listener that honours the signal causes no warning, and no error in `close`.
   *
   * Aborting with `signal` loses no records. Do not abandon the promise in `Promise.race`: the poll keeps running,
   * and nothing finishes its batch, so the next poll rejects with `InvalidStateError`.
   */
  async poll(options: PollOptions = {}): Promise<Batch<K, V>> {
    checkWait(options, 'signal', 'maxRecords')
    const { timeoutMs, maxRecords, signal } = options
    checkCount('maxRecords', maxRecords, 1, 'maxPollRecords')
    signal?.throwIfAborted()
    const mustYield = shouldYield()
    const poller =
      !mustYield && this.#driver.mayPollNow()
        ? this.#native.pollNow(timeoutMs, maxRecords)
        : this.#native.poll(timeoutMs, maxRecords)
    if (typeof poller === 'number' || Array.isArray(poller)) {
      this.#begin()
      return this.#driver.polledBatch(poller)
    }
    const deadline = deadlineAfter(timeoutMs)
    if (mustYield) await yieldToEventLoop()
    const found = await this.#driver.next(poller, () => this.#driver.batch<K, V>(poller.take()), signal, deadline)
    return found.value ?? new Batch([], this.#driver.weak)
  }

  /**
   * Finish a batch, an array of records or a record, and commit their offsets. An explicit offset is the next one to
   * read from its partition, and finishes all earlier records. With a single topic, a partition can be given by its
   * number.
   *
   * The commit starts immediately and resolves when the coordinator acknowledges it. It is atomic for up to 1,024
   * partitions of one topic, or 64 in a cooperative group.
   *
   * If the commit fails, the consumer neither delivers its records again nor commits them by itself. Your next commit
   * or `ack` in their partition covers them, so `nack` them if you roll back. With `commitMode: 'ack'` and during a run,
   * a commit finishes no record, and stops before the first unfinished one.
   *
   * Rejects with `RebalancingError`, without sending anything, if a partition was revoked after its records were read;
   * `InvalidStateError` if an earlier record of a partition is unfinished; `OffsetRegressionError` for an offset below
   * the committed one; `InvalidArgumentError` for records of another consumer or an offset that was not read;
   * `TimedOutError` if the commit timed out before it was sent; `CommitOutcomeUnknownError` if it timed out after it
   * was sent.
   */
  commit(what: Records | Offsets, options?: TimeoutOptions): Promise<void>
  /**
   * Commit the records that are already finished. This finishes none, so with `commitMode: 'manual'` it rejects with
   * `InvalidArgumentError`. Pass `undefined` only together with options: `commit(undefined)` is a `TypeError`.
   */
  // Both overloads have both parameters, so that a wrapper or test double with one signature fits them.
  commit(what?: Records | Offsets, options?: TimeoutOptions): Promise<void>
  async commit(what?: Records | Offsets, options: TimeoutOptions = {}): Promise<void> {
    if (what === undefined && arguments.length === 1) throw undefinedCommitError('commit')
    await awaitCommit(this.#native, this.#keepAlive.wait(this.#commit(what, options)))
  }

  #commit(what: Records | Offsets | undefined, options: TimeoutOptions): number {
    checkWait(options)
    const promise = this.#startCommit(what, options.timeoutMs)
    this.#begin()
    return promise
  }

  #startCommit(what: Records | Offsets | undefined, timeoutMs: number | undefined): number {
    if (what === undefined) return this.#native.commitAll(timeoutMs)
    if (what instanceof Record) return this.#native.commitRecord(what._chunk.index, what._i, timeoutMs)
    const input = offsets(what)
    if (input !== undefined) return this.#native.commitOffsets(input, timeoutMs)
    const batch = asBatch(what, COMMIT_REMEDY)
    if (batch !== undefined) return this.#native.commitRecords(spansOf(batch), timeoutMs)
    const hint = what === null ? '. To commit the records that are already finished, omit the argument' : ''
    throw new TypeError(
      `expected a Batch, a Record, an array of records or offsets by partition, not ${typeName(what)}${hint}`,
    )
  }

  /**
   * Start a commit without awaiting it. Takes the same arguments as `commit`.
   *
   * Errors that are detected locally are thrown immediately: a revoked partition, records of another consumer, or an
   * offset that was not read. A later failure is reported only by `result`, never as an unhandled rejection. `close`
   * waits for the commit.
   */
  commitAsync(what: Records | Offsets, options?: TimeoutOptions): PendingCommit
  /** Start a commit of the records that are already finished. */
  commitAsync(what?: Records | Offsets, options?: TimeoutOptions): PendingCommit
  commitAsync(what?: Records | Offsets, options: TimeoutOptions = {}): PendingCommit {
    if (what === undefined && arguments.length === 1) throw undefinedCommitError('commitAsync')
    return new BackgroundCommit(this.#weakNative, this.#keepAlive, this.#commit(what, options))
  }

  /**
   * Finish a record, a batch or an array of records, in any order. Call it after you have processed them. Does not wait.
   *
   * Each partition is committed up to its first unfinished record, every `autoCommitIntervalMs` and on close, so
   * several workers can share a batch. To ask for more records before you have acknowledged the earlier ones, set
   * `commitMode: 'ack'`.
   *
   * It does nothing if the partition was revoked or the consumer is closed, because the records are then delivered again.
   * During a run it has no effect. After `HandlerFailedError`, it skips the failed record or batch, in any mode.
   * Without a group it commits nothing, but the loop after a left one does not repeat the record.
   *
   * @throws {InvalidStateError} in a group with the commit mode `auto` or `manual`.
   * @throws {InvalidArgumentError} for a record of another consumer.
   */
  ack(records: Records): void {
    if (!(records instanceof Record)) this.#native.ackBatch(spansOf(records))
    else if (!this.#driver.tryAck(records)) this.#native.ack(records._chunk.index, records._i)
  }

  /**
   * Redeliver a failed record and all later records of its batch, in every partition. Never waits.
   *
   * Stop processing the batch afterwards. Given a batch or an array, this does the same for each of its records. `nack`
   * works in every commit mode. It has no effect on a revoked partition, and cannot undo a commit.
   */
  nack(records: Records): void {
    if (records instanceof Record) this.#native.nack(records._chunk.index, records._i)
    else this.#native.nackBatch(spansOf(records))
  }

  /**
   * Set a partition's position. The next record delivered is the first with this offset or a higher one.
   *
   * Prefetched records are discarded. After a seek below the committed offset, automatic commits resume once the
   * position passes the committed offset. A rebalance resets the position. If that interrupts such a replay and there
   * is no `assigned` listener to seek again, the consumer closes with an error.
   *
   * @throws {InvalidStateError} if the partition is not assigned.
   * @throws {RebalancingError} if the partition was just revoked.
   */
  seek(partition: Partition, offset: Offset): void {
    this.#native.seek(partitionArg(partition), checkedOffset(offset))
  }

  /**
   * Seek the given partitions, or all assigned ones, to their earliest retained record.
   *
   * Waits for the first assignment if necessary, then fetches the offsets from the leaders.
   */
  async seekToBeginning(partitions?: Partition | Iterable<Partition>, options: WaitOptions = {}): Promise<void> {
    const target = partitions === undefined ? undefined : partitionArgs(partitions)
    await this.#request(options, (timeoutMs) => this.#native.seekToBeginning(target, timeoutMs))
  }

  /**
   * Seek the given partitions, or all assigned ones, to their end, so that only new records are delivered.
   *
   * Waits for the first assignment if necessary, then fetches the offsets from the leaders.
   */
  async seekToEnd(partitions?: Partition | Iterable<Partition>, options: WaitOptions = {}): Promise<void> {
    const target = partitions === undefined ? undefined : partitionArgs(partitions)
    await this.#request(options, (timeoutMs) => this.#native.seekToEnd(target, timeoutMs))
  }

  /** List the partitions of any topic. Rejects with `BrokerResponseError` if the topic does not exist. */
  async partitionsFor(topic: string, options: WaitOptions = {}): Promise<TopicPartition[]> {
    if (typeof topic !== 'string') throw new TypeError(`a topic must be a string, not ${typeName(topic)}`)
    const found = await this.#request(options, (timeoutMs) => this.#native.partitionsFor(topic, timeoutMs))
    return partitions(found as [string, number][])
  }

  /**
   * Stop fetching and delivering records from the partitions until they are resumed.
   *
   * Keep polling to stay in the group. A rebalance resumes the partitions that it revokes. Throws the same errors as
   * `seek`, in which case no partition is paused.
   */
  pause(partitions: Partition | Iterable<Partition>, ...extra: []): void {
    warnOfExtraArguments('pause', extra, 'pass several partitions as an array')
    this.#native.pause(partitionArgs(partitions))
  }

  /**
   * Resume paused partitions, ignoring those that are not paused. Throws the same errors as `seek`, in which case no
   * partition is resumed.
   */
  resume(partitions: Partition | Iterable<Partition>, ...extra: []): void {
    warnOfExtraArguments('resume', extra, 'pass several partitions as an array')
    this.#native.resume(partitionArgs(partitions))
  }

  /** The paused partitions. Also available after close. */
  paused(): TopicPartition[] {
    return partitions(this.#native.paused())
  }

  /**
   * Assign partitions manually, without a group. Offsets are not committed. Does not wait.
   *
   * Pass start offsets as `[{ topic, partition, offset }]`, or as a `Map` or an object keyed by partition. A partition
   * without an offset starts according to `autoOffsetReset`. Each call replaces the previous assignment, without a
   * `RebalancingError`, and an empty assignment stops reading. `start` waits until the assignment takes effect. If a
   * partition does not exist, the consumer waits for it and reports this in `stats`.
   *
   * @throws {InvalidStateError} if `groupId` is set.
   */
  assign(partitions: PartitionStart | Iterable<PartitionStart> | Offsets<Offset | undefined>, ...extra: []): void {
    warnOfExtraArguments('assign', extra, 'pass start offsets as { topic, partition, offset }')
    this.#native.assign(startPositions(partitions))
    this.#begin()
  }

  /**
   * Fetch the earliest retained offset of the given partitions, or of all assigned ones.
   *
   * Partitions that do not exist are omitted.
   */
  async beginOffsets(
    partitions?: Partition | Iterable<Partition>,
    options: WaitOptions = {},
  ): Promise<Map<TopicPartition, bigint>> {
    const target = partitions === undefined ? undefined : partitionArgs(partitions)
    return byPartition(await this.#request(options, (timeoutMs) => this.#native.beginOffsets(target, timeoutMs)))
  }

  /**
   * Fetch the end offset (the last offset plus one) of the given partitions, or of all assigned ones.
   *
   * With `readIsolation: 'read_committed'`, this is the last stable offset. If the log ends in a transaction control
   * record, the consumer's position never reaches the end offset. Partitions that do not exist are omitted.
   */
  async endOffsets(
    partitions?: Partition | Iterable<Partition>,
    options: WaitOptions = {},
  ): Promise<Map<TopicPartition, bigint>> {
    const target = partitions === undefined ? undefined : partitionArgs(partitions)
    return byPartition(await this.#request(options, (timeoutMs) => this.#native.endOffsets(target, timeoutMs)))
  }

  /**
   * Fetch the lag of each assigned partition: the number of offsets between its position and the log end.
   *
   * If the position is past the log end, for example after a topic was recreated, the lag is never 0. It is then the
   * number of offsets by which the log must grow before a record is delivered.
   */
  async lag(options: WaitOptions = {}): Promise<Map<TopicPartition, bigint>> {
    return byPartition(await this.#request(options, (timeoutMs) => this.#native.lag(timeoutMs)))
  }

  /**
   * Replace the authentication token for new connections.
   *
   * Existing connections are not affected. If brokers reject a previously valid token, the consumer retries for 30
   * seconds before it fails with `AuthenticationError`, which leaves time to rotate the token on the brokers and in the
   * application.
   *
   * @throws {InvalidStateError} if `principal` is not set, or if `authTokenFile` is set, because that file is reloaded
   * automatically.
   */
  setAuthToken(token: string): void {
    if (typeof token !== 'string') throw new TypeError(`a token must be a string, not ${typeName(token)}`)
    this.#native.setAuthToken(token)
  }

  /**
   * Replace the subscription with the given topics. Does not wait.
   *
   * After this returns, no records of removed topics are delivered. Topics that stay subscribed are not interrupted.
   * Records of a removed topic can be committed until the `revoked` listeners return, for at most
   * `revocationTimeoutMs`. If a topic does not exist, the consumer waits for it and reports this in `stats`. In a
   * single-topic group, a missing topic is a fatal `UnknownTopicError` instead.
   *
   * A group that uses the `multi_topic` protocol accepts only the topics that it was registered with. A `classic` or
   * `cooperative` group reads one topic, so to subscribe to several, set `groupTemplate`, which names one group per
   * topic. Without a template, the first poll rejects with `GroupTopicMismatchError`.
   *
   * @throws {InvalidStateError} without a group, or if the topics need a `groupTemplate` and the consumer already knows
   * that its group reads only one topic.
   */
  subscribe(topics: string | Iterable<string>, ...extra: []): void {
    warnOfExtraArguments('subscribe', extra, SUBSCRIBE_REMEDY)
    const names = typeof topics === 'string' ? [topics] : [...topics]
    for (const name of names) {
      if (typeof name !== 'string') throw new TypeError(`a topic must be a string, not ${typeName(name)}`)
    }
    this.#native.subscribe(names)
  }

  /**
   * Subscribe to all topics whose full name matches a pattern, including topics created later.
   *
   * The pattern is a string with a regular expression, without lookaround or backreferences. It never matches names
   * that start with `__`. Otherwise this behaves like {@link subscribe}, and a call of either method replaces the
   * current subscription.
   *
   * @throws {InvalidArgumentError} for an invalid pattern.
   */
  subscribePattern(pattern: string, ...extra: []): void {
    warnOfExtraArguments('subscribePattern', extra, SUBSCRIBE_REMEDY)
    if (typeof pattern !== 'string') {
      const hint = (pattern as unknown) instanceof RegExp ? ': pass its `source`' : ''
      throw new TypeError(`a pattern must be a string, not ${typeName(pattern)}${hint}`)
    }
    this.#native.subscribePattern(pattern)
  }

  /** The subscribed topics. Also available after close. */
  subscription(): string[] {
    return this.#native.subscription()
  }

  /**
   * The current group membership, for a transactional offset commit.
   *
   * Prefer {@link Batch.groupMetadata}, which identifies the generation in which the records were read.
   *
   * @throws {RebalancingError} during a rebalance.
   * @throws {InvalidStateError} before the first assignment or without a group.
   */
  groupMetadata(): GroupMetadata {
    return withRedaction(this.#native.groupMetadata() as GroupMetadata)
  }

  /**
   * Fetch the group's members, their assignments, and the committed offset and lag of each partition.
   *
   * Rejects with `InvalidStateError` without a group.
   */
  async describeGroup(options: WaitOptions = {}): Promise<GroupDescription> {
    const found = await this.#request(options, (timeoutMs) => this.#native.describeGroup(timeoutMs))
    const {
      members,
      partitions: of,
      ...group
    } = found as Omit<GroupDescription, 'members'> & {
      members: { member: string; partitions: [string, number][] }[]
    }
    return {
      ...group,
      members: members.map((member) => ({ ...member, partitions: partitions(member.partitions) })),
      partitions: byPartition(of),
    }
  }

  /** Fetch the group's committed offset for a partition, or `undefined` if there is none. */
  async committed(partition: Partition, options: WaitOptions = {}): Promise<bigint | undefined> {
    const target = partitionArg(partition)
    return (await this.#request(options, (timeoutMs) => this.#native.committed(target, timeoutMs))) as
      bigint | undefined
  }

  /**
   * The next offset to be polled from a partition, or `undefined` if the partition is not assigned.
   *
   * After `assign`, it is known once `start` has returned.
   */
  position(partition: Partition): bigint | undefined {
    const target = partitionArg(partition)
    return this.#native.position(target.topic, target.partition)
  }

  /**
   * The currently assigned partitions. Also available after close.
   *
   * After `assign`, they are complete once `start` has returned.
   */
  assignment(): TopicPartition[] {
    return partitions(this.#native.assignment())
  }

  /** The records of a batch that may still be committed: see {@link Batch.owned}. */
  owned(batch: Batch<K, V>): Batch<K, V> {
    if (!(batch instanceof Batch)) throw new TypeError(`expected a Batch, not ${typeName(batch)}`)
    const owned = this.#native.owned(spansOf(batch))
    return new Batch(
      batch._parts().filter((_, i) => owned[i]),
      this.#driver.weak,
    )
  }

  /** A snapshot of the consumer's statistics. Also available after close. */
  stats(): Statistics {
    const found = this.#native.stats() as Statistics
    return { ...found, partitions: byPartition<PartitionStatistics>(found.partitions) }
  }

  /** The consumer's liveness and readiness. Sends no request, and is also available after close. */
  health(): Health {
    return this.#native.health() as Health
  }

  /** The statistics and health as labelled metrics, for exporters. Also available after close. */
  metrics(): MetricFamily[] {
    return this.#native.metrics() as MetricFamily[]
  }

  /**
   * Begin a graceful stop: deliver no more records, finish those in progress, commit, leave the group and close.
   *
   * This returns immediately, so you can call it from a handler, a loop body or a signal listener. To wait for the
   * stop, await the promise of `run` or the `for await` loop, which ends normally once the consumer is closed.
   * `timeoutMs` defaults to 10 seconds. Records that are unfinished after three quarters of the timeout are not
   * committed, and their handlers are aborted.
   */
  stop(options: TimeoutOptions = {}): void {
    checkWait(options)
    const { timeoutMs = native.closeTimeoutMs() } = options
    native.checkTimeout(timeoutMs)
    this.#begin()
    this.#native.stop(timeoutMs)
    this.#keepAlive.enabled = true
    this.#stopping.abort()
  }

  /**
   * Call {@link Consumer.stop} with this timeout on SIGINT or SIGTERM, or on Windows on the console's events.
   *
   * A signal stops every open consumer that made this call. Signals within a second of the first count as the same one.
   * A later SIGINT does what it did before this call, so a second Ctrl-C ends a program that awaits forever. A later
   * SIGTERM leaves the stop alone. Once the consumers are closed and that second is over, both do what they did before.
   * If a signal has stopped another consumer that is still open, this one stops at once. {@link Consumer.stopSignal}
   * names the signal.
   *
   * Your own signal listeners still run. The call keeps neither the consumer nor the process alive, and repeating it
   * replaces the timeout.
   *
   * Your listeners must not exit before the consumer has closed. Libraries that act only as the sole listener, such as
   * signal-exit, let the stop finish. Some frameworks end the process by raising the signal again, which this call
   * ignores as a repeat. Let such a framework call `stop` instead.
   *
   * Node delivers signals through the event loop. If synchronous code blocks the loop before the first signal or in the
   * second after it, neither signal has an effect until that code returns. Use `Ctrl-\` or SIGKILL then.
   *
   * @throws {InvalidStateError} in a worker thread, which receives no signals.
   */
  stopOnSignals(options: TimeoutOptions = {}): void {
    checkWait(options)
    const { timeoutMs = native.closeTimeoutMs() } = options
    native.checkTimeout(timeoutMs)
    registerForSignals(this, this.#native, timeoutMs)
  }

  /** Stops the consumer when the signal aborts, until the loop or run ends and calls the returned function. */
  #stopOnAbort({ signal, stopTimeoutMs }: StopOptions): () => void {
    const stop = this.stop.bind(this, { timeoutMs: stopTimeoutMs })
    const removeListener = signal === undefined ? noop : onAbort(signal, stop)
    return () => {
      removeListener()
      // The code after the loop or run may block the event loop before `watch` sees the consumer close.
      updateSignalListeners()
    }
  }

  /**
   * Flush pending commits, commit finished records, leave the group and stop all background work.
   *
   * This is idempotent: every call resolves once the consumer is closed. `timeoutMs` defaults to 10 seconds, and work
   * abandoned at the timeout is listed in `stats().givenUp`. A poll in progress rejects with `ClosedError`, and an
   * iteration ends. Handlers are aborted, unless you call {@link Consumer.stop} first: `close` then lets that stop
   * finish, within the shorter of the two timeouts, or 10 seconds if both are unlimited. If one of this consumer's
   * handlers awaits `close`, it aborts the handlers at once, even after a stop. It detects that in the async stack
   * trace, which is cut off if a wrapper also watches the handler's promise, or in code compiled to ES2016. Such a
   * handler waits for the stop to time out, so call only `stop` there.
   *
   * In a cooperative group the `revoked` listeners run first, and can commit. In other groups they run after the
   * consumer has closed. A listener that is still running at the deadline continues in the background. The error of a
   * `revoked` or `lost` listener rejects `close`, unless a poll or run has already thrown it. If a run's `assigned`
   * listener fails after `close` has ended that run, its error becomes the process warning `CURSUS_LISTENER_FAILED`.
   */
  async close(options: TimeoutOptions = {}): Promise<void> {
    checkWait(options)
    const { timeoutMs = native.closeTimeoutMs() } = options
    const closing = this.#native.closing(timeoutMs)
    const deadline = deadlineAfter(timeoutMs)
    // Undo `unref`, so that the process does not exit before closing completes.
    this.#keepAlive.enabled = true
    if (this.#native.revokeBeforeClose(timeoutMs, !this.#latestRun?.isCalling)) {
      await this.#driver.revokeBeforeClose(this.#native.closing(timeoutMs), deadline)
    }
    await this.#keepAlive.wait(this.#native.close(timeoutMs))
    await this.#watched
    updateSignalListeners()
    await this.#driver.close(closing, deadline, () => this.#native.closing(Infinity))
  }

  /** Allow the process to exit while this consumer is open, like `socket.unref()`. */
  unref(): this {
    this.#keepAlive.enabled = false
    return this
  }

  /** Undo {@link Consumer.unref}: keep the process alive while this consumer is open. */
  ref(): this {
    this.#keepAlive.enabled = true
    return this
  }

  /**
   * Iterate over batches until the consumer is closed, continuing across rebalances.
   *
   * In a group, pass each batch to `ack` or `commit` before you request the next one. Otherwise the consumer closes, and
   * the iterator rejects with `InvalidStateError`. To hold records meanwhile, set `commitMode: 'ack'`.
   *
   * After an error or `break`, the next loop or poll starts with the unfinished records. With `commitMode: 'manual'`, it
   * continues after the last record returned instead, unless you call `nack`. Unless the mode is `ack` or `manual`, only
   * one loop can be active: once a newer loop has started, the older one rejects with `InvalidStateError`.
   *
   * If the loop body exceeds `maxPollIntervalMs`, the iterator rejects with `MaxPollIntervalError` once. A new loop
   * rejoins the group.
   */
  batches(options: BatchOptions = {}): AsyncIterableIterator<Batch<K, V>> {
    if (typeof options !== 'object' || options === null) {
      warnOfExtraArguments('batches', [options], 'pass options such as { maxRecords }')
      return this.batches()
    }
    warnOfUnknownFields('batches', options, 'maxRecords', 'maxWaitMs', 'signal', 'stopTimeoutMs')
    checkBatching(options)
    checkStop(options)
    this.#native.checkIterable()
    return new BatchIterator(
      this.#driver,
      this.#native.batches(options as native.BatchingArg),
      this.#stopOnAbort(options),
    )
  }

  /**
   * Iterate over records until the consumer is closed. Otherwise like {@link Consumer.batches}.
   *
   * For a pipeline, use {@link Consumer.stream}. `Readable.from` and RxJS's `from` read ahead, so they need
   * `commitMode: 'ack'` too. With an iterator as its source, `pipeline` also reports a failed sink only when the next
   * record arrives.
   */
  records(options: StopOptions = {}): AsyncIterableIterator<Record<K, V>> {
    checkNames(options, 'signal', 'stopTimeoutMs')
    checkStop(options)
    this.#native.checkIterable()
    return new RecordIterator(this.#driver, this.#native.records(), this.#stopOnAbort(options))
  }

  /** Iterate over records: see {@link Consumer.records}. */
  [Symbol.asyncIterator](): AsyncIterableIterator<Record<K, V>> {
    return this.records()
  }

  /**
   * Read records as a stream that commits only those passed to {@link RecordStream.ack}.
   *
   * A graceful stop ends the stream at once, so that later pipeline stages can flush. The consumer closes when the
   * records in those stages are acknowledged. Await `close` after the pipeline to wait for the final commit.
   *
   * If the pipeline fails, a new loop receives the records that the stream read ahead, but a `poll` does not.
   *
   * @throws {InvalidStateError} in a group, unless `commitMode` is `ack`, because a stream reads ahead.
   */
  stream(options: StopOptions = {}): RecordStream<K, V> {
    this.#native.checkIterable()
    const { group, commitMode } = this.#native
    if (group !== null && commitMode !== 'ack') {
      throw new InvalidStateError(
        `a stream reads records before the earlier ones are finished, but commitMode is ${commitMode ?? 'not set'}: ` +
          'set commitMode to ack, and acknowledge each record in the last stage',
      )
    }
    const stream = new RecordStream({
      records: this.records(options),
      stopping: this.#stopping.signal,
      ack: this.ack.bind(this),
      deferError: this.#driver.deferError.bind(this.#driver),
    })
    if (this.#native.stopsAtEnd) {
      // A stage that collects records acknowledges the last ones only when the stream ends.
      this.#native.setAcksFollowStop(true)
      stream.once('close', () => {
        this.#native.setAcksFollowStop(false)
      })
      void abortOnStop(this.#native.stopping(), new WeakRef(this.#stopping))
    }
    return stream
  }

  /**
   * Call a handler for each record until the consumer is stopped or closed. The calls run one at a time, unless you
   * set `ordering` or `concurrency`.
   *
   * Each partition is committed up to its first unfinished record. The run continues across rebalances. If a record
   * fails its last attempt and neither `deadLetterTopic` nor `onFailure` takes it, the other handler calls finish and
   * the run rejects with `HandlerFailedError`. The consumer then stays open.
   *
   * The run awaits a returned array, set or map of promises. Work inside a plain object or deep in a large collection
   * can go unnoticed. A handler that returns a generator or an observable ends the run with `TypeError`.
   *
   * With `outputTopic`, the run writes the handler's results to that topic: see {@link OutputHandler}.
   *
   * Each call starts with the `AsyncLocalStorage` values of the caller of `run`. That includes retries and `onFailure`.
   *
   * Await the run before you close what the handler uses, because calls can still start after {@link Consumer.stop}.
   * If such a call fails, its record stays uncommitted, and reaches neither `deadLetterTopic` nor `onFailure`, unless
   * the record had failed with exactly the same message before the stop.
   */
  async run<Topic = undefined>(
    handler: HandlerFor<Record<K, V>, Topic>,
    options: WithOutputTopic<RunOptions<Record<K, V>>, Topic> = {},
  ): Promise<void> {
    checkRun('record', handler, options)
    await this.#run('record', handler, options)
  }

  /** Run a batch handler that stores a checkpoint with each batch: see {@link CheckpointOptions.loadCheckpoint}. */
  runBatches(handler: Handler<Batch<K, V>, CheckpointContext>, options: CheckpointOptions): Promise<void>
  /** Like {@link Consumer.run}, but the handler receives batches. A failed batch may be split: see `splitOnFailure`. */
  runBatches<Topic = undefined>(
    handler: HandlerFor<Batch<K, V>, Topic>,
    options?: WithOutputTopic<RunBatchesOptions<Batch<K, V>>, Topic>,
  ): Promise<void>
  async runBatches(
    given: Handler<Batch<K, V>, CheckpointContext>,
    options: RunBatchesOptions<Batch<K, V>> = {},
  ): Promise<void> {
    // With `loadCheckpoint`, the runner adds the checkpoints to each context.
    const handler = given as Handler<Batch<K, V>>
    checkRun('batch', handler, options)
    checkBatching(options)
    await this.#run('batch', handler, options)
  }

  #run<T extends Record<K, V> | Batch<K, V>>(
    kind: 'record' | 'batch',
    handler: Handler<T>,
    options: RunBatchesOptions<T>,
  ): Promise<void> {
    const { loadCheckpoint, onFailure, unavailableOn, permanentOn } = options
    const batching = kind === 'batch' ? (options as native.BatchingArg) : undefined
    const runner = this.#native.run(options, onFailure !== undefined, loadCheckpoint !== undefined, batching)
    const removeListener = this.#stopOnAbort(options)
    const given = { handler, onFailure }
    const callbacks = callbackWrappers.get(this)?.(given, (): boolean => started.hasOutputTopic) ?? given
    const started = new Runner<T>(
      this.#driver,
      runner,
      kind,
      { ...callbacks, loadCheckpoint },
      { unavailableOn, permanentOn },
      stopIfSignalArrived,
    )
    this.#latestRun = started
    return started.run().finally(removeListener)
  }

  /** Closes the consumer at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  /** @internal */
  [inspect.custom](): string {
    const { topics, group } = this.#native
    return `<Consumer of ${topics} ${group ? `in group ${group}` : 'without a group'}, ${this.state}>`
  }
}

const COMMIT_REMEDY =
  'pass the records that the consumer returned, in one flat array. ' +
  'To commit an array of { topic, partition, offset }, pass new Map(offsets.map((it) => [it, it.offset]))'

const SUBSCRIBE_REMEDY = 'pass several topics as an array, and settings such as autoOffsetReset to the constructor'

/**
 * Emits `state` events until the consumer is closed, and then lets the process exit. It holds the consumer weakly, so
 * that an unreferenced consumer is garbage collected and leaves its group.
 */
async function watch(consumer: WeakRef<Consumer<unknown, unknown>>, keepAlive: KeepAlive): Promise<void> {
  let state: State = 'new'
  while (state !== 'closed') {
    const next = consumer.deref()?._watch(state)
    if (next === undefined) break
    state = (await awaitNative(next)) as State
    try {
      consumer.deref()?.emit('state', state)
    } catch (error) {
      // Report the listener's error as an uncaught exception, as other emitters do, and keep watching.
      process.nextTick(() => {
        throw error
      })
    }
  }
  keepAlive.release()
  updateSignalListeners()
}

/** The argument is most likely a variable that has not been set yet. */
function undefinedCommitError(call: string): TypeError {
  return new TypeError(
    `${call} expected records or offsets, not undefined: skip the call while its argument is undefined, ` +
      `or call ${call}() to commit the records that are already finished`,
  )
}

/** Aborts `stopping` if the addon's promise reports a graceful stop. The wait does not keep the consumer alive. */
async function abortOnStop(promise: number, stopping: WeakRef<AbortController>): Promise<void> {
  if (await awaitNative(promise)) stopping.deref()?.abort()
}
