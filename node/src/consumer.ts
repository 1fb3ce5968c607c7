/**
 * The consumer.
 *
 * @module
 */

import { EventEmitter } from 'node:events'
import { inspect } from 'node:util'

import { answer, type Described, errorOf, native } from './engine.js'
import { type CursusError, InvalidArgumentError } from './errors.js'
import { breathe, deadlineAfter, Life, outOfBreath, within } from './eventloop.js'
import type { GroupDescription, GroupMetadata } from './group.js'
import { installDefaultLogger } from './logs.js'
import { Batches, Records } from './loops.js'
import { checkWait, warnOfExtraArguments, warnOfUnknownFields } from './options.js'
import {
  byPartition,
  offset as checkedOffset,
  offsets,
  type Offset,
  type Offsets,
  type Partition,
  type PartitionStart,
  type Place,
  partitions,
  place,
  places,
  type TopicPartition,
  typeName,
} from './partition.js'
import { Batch, Record } from './records.js'
import type { ConsumerSettings } from './settings.js'
import type { PartitionStatistics, Statistics } from './statistics.js'
import { Taking } from './taking.js'

/**
 * Where a consumer is in its life: `new -> running <-> rebalancing -> closing -> closed`.
 *
 * - `new`: made, and not started: nothing was sent yet.
 * - `running`: it has an assignment, an empty one included.
 * - `rebalancing`: it joins, or its assignment is being replaced.
 * - `closing`: close was called: commits are flushed and the group is left.
 * - `closed`: nothing of it runs any more.
 */
export type State = 'new' | 'running' | 'rebalancing' | 'closing' | 'closed'

/** For how long a call may wait. */
export interface TimeoutOptions {
  /** In milliseconds; 0 doesn't wait. Without it the call waits for ever. */
  readonly timeoutMs?: number | undefined
}

/** For how long a call may wait, and what else ends it. */
export interface WaitOptions extends TimeoutOptions {
  /** Ends the call with the signal's reason. */
  readonly signal?: AbortSignal | undefined
}

/** What a poll is given. */
export interface PollOptions extends WaitOptions {
  /** How many records at most, 1 or more; never more than the setting `maxPollRecords`. */
  readonly maxRecords?: number | undefined
}

/** What a consumer tells of. */
export interface ConsumerEvents {
  /** Partitions were assigned, perhaps none. Awaited: see {@link Consumer}. */
  assigned: [partitions: TopicPartition[]]
  /** Partitions were taken away. Awaited: see {@link Consumer}. */
  revoked: [partitions: TopicPartition[]]
  /** The state is another one. One that passes quickly may be left out. */
  state: [state: State]
}

/** A listener. What one for `assigned` or `revoked` returns is awaited. */
export type ConsumerListener<E extends keyof ConsumerEvents> = (...told: ConsumerEvents[E]) => unknown

/** A commit that was handed over. It is carried out whether anybody asks or not. */
export interface PendingCommit {
  /** Whether its outcome is known. */
  readonly done: boolean
  /**
   * Wait for what comes of it: fails as {@link Consumer.commit} does. With a time-out that ends first it rejects with a
   * `TimedOutError`; the commit goes on, and may be asked again.
   */
  result(options?: WaitOptions): Promise<void>
}

/**
 * A consumer of a topic's partitions: a member of the group that shares them, or one without a group.
 *
 * `brokers` must be given; {@link ConsumerSettings} lists all settings. With a `groupId` the group hands out the
 * partitions, and `topic` may wait for {@link Consumer.subscribe}; without one {@link Consumer.assign} chooses them.
 *
 * Nothing is sent before the first of `start`, `poll`, `assign`, a loop or a question to the brokers. From then on the consumer keeps the
 * process alive, as an open socket does, until it is closed, or forgotten by everybody; {@link Consumer.unref} lets the process end.
 *
 * Listeners for `assigned` and `revoked` are called by `poll` or by a loop's step, one after the other, before any record of the new
 * assignment is returned. What they return is awaited, and what they throw comes out of the poll. So `assigned` is the place to seek and to
 * pause. Any other call may be made from inside, `close` included; only poll and loops reject with `InvalidStateError`. What was read from
 * partitions that are `revoked` can still be committed where {@link Consumer.subscribe} has dropped their topic, and in a subscription group.
 * Otherwise it is too late: another member may read them already. A listener that is added later is called for what happens from then on.
 *
 * A consumer that was closed by an error fails with it from then on, and one that was closed with `ClosedError`.
 */
export class Consumer extends EventEmitter<ConsumerEvents> implements AsyncIterable<Record>, AsyncDisposable {
  readonly #native: native.Consumer
  /** From the first call to the end, and until whoever has called has an answer. */
  readonly #life = new Life()
  readonly #taking = new Taking(this, this.#life, () => {
    this.#begin()
  })
  /** Done once everybody has been told that it is closed. */
  #watched: Promise<void> | undefined

  /** @throws {InvalidSettingError} for a setting that is wrong; the message lists the right ones. */
  constructor(settings: ConsumerSettings) {
    super()
    if (typeof settings !== 'object' || settings === null) {
      throw new TypeError(`settings are an object, not ${typeName(settings)}`)
    }
    installDefaultLogger()
    this.#native = new native.Consumer(readable(settings))
  }

  /** Have a listener called for each of these events, as the class says. */
  override on<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    this.#listen(event)
    return super.on(event, listener as never)
  }

  /** The same for the next one alone. */
  override once<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return super.once(event, listener as never)
  }

  /** As {@link Consumer.on}. */
  override addListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return this.on(event, listener)
  }

  /** As {@link Consumer.on}, before all others. */
  override prependListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    this.#listen(event)
    return super.prependListener(event, listener as never)
  }

  /** As {@link Consumer.once}, before all others. */
  override prependOnceListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this {
    return super.prependOnceListener(event, listener as never)
  }

  /** Rebalances are told from the first one on who listens for them. */
  #listen(event: keyof ConsumerEvents): void {
    if ((event === 'assigned' || event === 'revoked') && !this.#isOver()) this.#native.listen()
  }

  /** Where the consumer is in its life. Readable at any time. */
  get state(): State {
    return this.#native.state as State
  }

  #isOver(): boolean {
    return this.state === 'closing' || this.state === 'closed'
  }

  /** The error that closed the consumer, if one did. Readable at any time. */
  get fatalError(): CursusError | undefined {
    const described = this.#native.fatalError as Described | undefined
    return described && errorOf(described)
  }

  /** From now on it lives: it is told of its states, and the process stays for it. */
  #begin(): void {
    if (this.#watched !== undefined || this.#isOver()) return
    this.#life.hold()
    this.#watched = watch(this.#taking.weak, this.#life)
  }

  /** The promise of its state behind this one, which is `closed` where this is gone. @internal */
  _watch(known: State): number {
    return this.#native.watch(known)
  }

  async #ask(options: WaitOptions, question: (timeoutMs?: number) => number): Promise<unknown> {
    checkWait(options, 'signal')
    const { timeoutMs, signal } = options
    signal?.throwIfAborted()
    const promise = question(timeoutMs)
    this.#begin()
    return this.#life.answer(promise, signal)
  }

  /**
   * Join the group and wait for the first assignment, an empty one included.
   *
   * Rejects with `UnreachableError` where no broker, or no coordinator, could be reached in the time. The consumer goes on trying, and so
   * may you.
   */
  async start(options: WaitOptions = {}): Promise<void> {
    await this.#ask(options, (timeoutMs) => this.#native.start(timeoutMs))
  }

  /**
   * Wait for records and take them, from any of the assigned partitions.
   *
   * The batch is empty where the time is over first; what is more than `maxRecords` is the next poll's. With `enableAutoCommit` this says
   * that what the poll before returned is processed, also where an error came in between: then `seek` back first, or loop, which knows.
   *
   * Rejects with `RebalancingError` once after each rebalance, and with `MaxPollIntervalError` once after `maxPollIntervalMs` without a
   * poll; poll again to go on. Brokers out of reach reject nothing: the batch is empty, and {@link Consumer.stats} says what is wrong and
   * for how long. With `enableAutoCommit` a poll beside another one rejects with `InvalidStateError`, as does a poll without a group before
   * anything was assigned.
   *
   * A listener that is still running at the timeout continues in the background. Later polls return no record until it has finished, and
   * the next one rejects with its error if it fails.
   *
   * A signal that ends it loses no record: they come with the next poll. To leave it behind in a `Promise.race` does, since it goes on.
   */
  async poll(options: PollOptions = {}): Promise<Batch> {
    checkWait(options, 'signal', 'maxRecords')
    const { timeoutMs, maxRecords, signal } = options
    if (maxRecords !== undefined) checkCount(maxRecords)
    signal?.throwIfAborted()
    const steps = this.#native.poll(timeoutMs, maxRecords)
    const deadline = deadlineAfter(timeoutMs)
    if (outOfBreath()) await breathe()
    const found = await this.#taking.next(steps, () => this.#taking.batch(steps), signal, deadline)
    return found.value ?? new Batch([], this.#taking.weak)
  }

  /**
   * Commit a batch, an array of records, everything up to a record, offsets by partition, or all that poll has returned.
   *
   * It is handed over at once, and done when the group's coordinator has taken it. Offsets are the next ones to read; a partition's bare
   * number is enough while there is one topic. All partitions of one call are committed, or none.
   *
   * Rejects with `RebalancingError` where a partition's assignment has ended since it was read, and then nothing was sent;
   * `OffsetRegressionError` for a step back; `InvalidArgumentError` for records of another consumer or an offset that wasn't read;
   * `TimedOutError` where it couldn't be sent in time and was withdrawn; `CommitOutcomeUnknownError` where it was sent and not answered in
   * time.
   */
  async commit(what?: Record | Iterable<Record> | Offsets, options: TimeoutOptions = {}): Promise<void> {
    await this.#life.answer(this.#commit(what, options))
  }

  #commit(what: Record | Iterable<Record> | Offsets | undefined, options: TimeoutOptions): number {
    checkWait(options)
    const promise = this.#handOver(what, options.timeoutMs)
    this.#begin()
    return promise
  }

  #handOver(what: Record | Iterable<Record> | Offsets | undefined, timeoutMs: number | undefined): number {
    if (what === undefined) return this.#native.commitAll(timeoutMs)
    if (what instanceof Record) return this.#native.commitRecords([what._named()], timeoutMs)
    const given = offsets(what)
    if (given !== undefined) return this.#native.commitOffsets(given, timeoutMs)
    const batch = asBatch(what)
    if (batch !== undefined) return this.#native.commitRecords(batch._last(), timeoutMs)
    const hint = what === null ? '. To commit all that poll has returned, give nothing' : ''
    throw new TypeError(
      `a commit is of a Batch, a Record or offsets by partition, or of an array of records, not ${typeName(what)}${hint}`,
    )
  }

  /**
   * Hand a commit over and go on: what `commit` does, for those who don't await it.
   *
   * What can be known at once is thrown at once: a rebalance, records of another consumer, an offset that wasn't read. What fails later
   * is told to who asks for the result, and is no unhandled rejection. `close` waits for it.
   */
  commitAsync(what?: Record | Iterable<Record> | Offsets, options: TimeoutOptions = {}): PendingCommit {
    return pending(this.#life.answer(this.#commit(what, options)) as Promise<void>)
  }

  /**
   * Mark a record, a batch or an array of records as processed, in any order. Never waits.
   *
   * What is acknowledged without a gap is committed every `autoCommitIntervalMs` and at close, so that several workers can share a batch. It
   * is for consumers with `commitMode: 'ack'`.
   *
   * @throws {RebalancingError} where the partition's assignment has ended since the record was read.
   * @throws {InvalidStateError} in the commit modes `auto` and `manual`, and without a group.
   * @throws {InvalidArgumentError} for a record of another consumer.
   */
  ack(records: Record | Iterable<Record>): void {
    if (records instanceof Record) this.#native.ack(records._crossing.index, records._i)
    else this.#native.ackBatch(spansOf(records))
  }

  /**
   * Redeliver a failed record and all later records of its batch, in every partition. Never waits.
   *
   * Stop processing the batch afterwards. Given a batch or an array, this does the same for each of its records. It works in every
   * commit mode. It has no effect on a revoked partition, and cannot undo a commit.
   */
  nack(records: Record | Iterable<Record>): void {
    if (records instanceof Record) this.#native.nack(records._crossing.index, records._i)
    else this.#native.nackBatch(spansOf(records))
  }

  /**
   * Move a partition: the next record that poll returns of it is the first one at or behind this offset.
   *
   * What was fetched and not yet returned is dropped. Below the committed offset nothing is committed by itself until that is passed. A
   * rebalance forgets it.
   *
   * @throws {InvalidStateError} where the partition isn't assigned.
   * @throws {RebalancingError} where a rebalance has just taken it.
   */
  seek(partition: Partition, offset: Offset): void {
    this.#native.seek(place(partition), checkedOffset(offset))
  }

  /**
   * Move these partitions, or all assigned ones, to their earliest retained record.
   *
   * Waits for the assignment if there is none yet, and asks the leaders for the offsets.
   */
  async seekToBeginning(partitions?: Partition | Iterable<Partition>, options: WaitOptions = {}): Promise<void> {
    const named = partitions === undefined ? undefined : places(partitions)
    await this.#ask(options, (timeoutMs) => this.#native.seekToBeginning(named, timeoutMs))
  }

  /**
   * Move these partitions, or all assigned ones, to their end, so that only new records are delivered.
   *
   * Waits for the assignment if there is none yet, and asks the leaders for the offsets.
   */
  async seekToEnd(partitions?: Partition | Iterable<Partition>, options: WaitOptions = {}): Promise<void> {
    const named = partitions === undefined ? undefined : places(partitions)
    await this.#ask(options, (timeoutMs) => this.#native.seekToEnd(named, timeoutMs))
  }

  /** List the partitions of any topic. Rejects with `BrokerResponseError` if the topic does not exist. */
  async partitionsFor(topic: string, options: WaitOptions = {}): Promise<TopicPartition[]> {
    if (typeof topic !== 'string') throw new TypeError(`a topic is named by a string, not ${typeName(topic)}`)
    const found = await this.#ask(options, (timeoutMs) => this.#native.partitionsFor(topic, timeoutMs))
    return partitions(found as [string, number][])
  }

  /**
   * Return nothing of these partitions until they are resumed, and ask for nothing new.
   *
   * The membership goes on, and so must polling, which returns what other partitions have. All of them are paused, or none. A rebalance
   * forgets it. Throws what `seek` throws.
   */
  pause(partitions: Partition | Iterable<Partition>, ...extra: []): void {
    warnOfExtraArguments('pause', extra, 'pass several partitions as an array')
    this.#native.pause(places(partitions))
  }

  /** End a pause. What isn't paused stays as it is. All of them or none; throws what `seek` throws. */
  resume(partitions: Partition | Iterable<Partition>, ...extra: []): void {
    warnOfExtraArguments('resume', extra, 'pass several partitions as an array')
    this.#native.resume(places(partitions))
  }

  /** The partitions that are paused. Readable at any time. */
  paused(): TopicPartition[] {
    return partitions(this.#native.paused())
  }

  /**
   * Read these partitions, without a group: nobody shares them, and nothing is committed. Doesn't wait.
   *
   * Pass start offsets as `[{ topic, partition, offset }]`, or as a `Map` or an object by partition. A partition without one starts
   * according to `autoOffsetReset`. A later call replaces what was read before, and
   * no poll fails for that. `start` waits until it is in place. An empty one reads nothing. A partition that the topic doesn't have is
   * waited for, and `stats` says so.
   *
   * @throws {InvalidStateError} for a consumer that has a group: leave out `groupId` to choose partitions yourself.
   */
  assign(partitions: PartitionStart | Iterable<PartitionStart> | Offsets<Offset | undefined>, ...extra: []): void {
    warnOfExtraArguments('assign', extra, 'pass start offsets as { topic, partition, offset }')
    this.#native.assign(startPositions(partitions))
    this.#begin()
  }

  /**
   * Ask where the logs of these partitions begin: the first offset that is kept. Without any, of those assigned.
   *
   * A partition that doesn't exist is left out.
   */
  async beginOffsets(
    partitions?: Partition | Iterable<Partition>,
    options: WaitOptions = {},
  ): Promise<Map<TopicPartition, bigint>> {
    const asked = partitions === undefined ? undefined : places(partitions)
    return byPartition(await this.#ask(options, (timeoutMs) => this.#native.beginOffsets(asked, timeoutMs)))
  }

  /**
   * Ask where the logs of these partitions end: the offset behind the last. Without any, of those assigned.
   *
   * With `readIsolation: 'read_committed'` that is one past the last offset whose fate is known; where it is a control record, no
   * position ever equals it. A partition that doesn't exist is left out.
   */
  async endOffsets(
    partitions?: Partition | Iterable<Partition>,
    options: WaitOptions = {},
  ): Promise<Map<TopicPartition, bigint>> {
    const asked = partitions === undefined ? undefined : places(partitions)
    return byPartition(await this.#ask(options, (timeoutMs) => this.#native.endOffsets(asked, timeoutMs)))
  }

  /**
   * Ask how many offsets each assigned partition has ahead of its position: 0 where nothing is left to read.
   *
   * Where the position is beyond the end of the log, as after a topic was made anew, it is how far the log has to grow before anything is
   * read, and never 0.
   */
  async lag(options: WaitOptions = {}): Promise<Map<TopicPartition, bigint>> {
    return byPartition(await this.#ask(options, (timeoutMs) => this.#native.lag(timeoutMs)))
  }

  /**
   * Prove with this token who the consumer is, from the next connection on.
   *
   * Connections that there are go on with the one before. Where brokers refuse a token that was good, the consumer tries for 30 seconds before
   * it ends with `AuthenticationError`, so that there is time to exchange it on both sides.
   *
   * @throws {InvalidStateError} without `principal`, and with `authTokenFile`, which is read again anyway.
   */
  setAuthToken(token: string): void {
    if (typeof token !== 'string') throw new TypeError(`a token is a string, not ${typeName(token)}`)
    this.#native.setAuthToken(token)
  }

  /**
   * Read these topics from now on, in a group, and no others. Doesn't wait, and may be called at any time.
   *
   * Once it returns, no record is polled of a topic that isn't among them; topics that stay are read on as they were. What was read of one that
   * goes can be committed until the listeners for `revoked` have returned, for 10 seconds at most. A topic that doesn't exist is waited for, and
   * `stats` says so; only where it is the one topic that a group can read, `UnknownTopicError` ends the consumer.
   *
   * A group reads one topic where the brokers don't offer subscription groups, and no released one does. So several need the setting
   * `groupTemplate`, which says what the group of each is called. Without it the first poll throws `GroupTopicMismatchError`.
   *
   * @throws {InvalidStateError} without a group, and without `groupTemplate` once it is known that it is needed.
   */
  subscribe(topics: string | Iterable<string>, ...extra: []): void {
    warnOfExtraArguments('subscribe', extra, SUBSCRIBE_REMEDY)
    const names = typeof topics === 'string' ? [topics] : [...topics]
    for (const name of names) {
      if (typeof name !== 'string') throw new TypeError(`a topic is named by a string, not ${typeName(name)}`)
    }
    this.#native.subscribe(names)
  }

  /**
   * Read all topics whose whole name matches, those that are made later too.
   *
   * The pattern is a regular expression in a string, without look-around and back references. It never matches a name that begins with `__`.
   * Otherwise this is as {@link subscribe}, and one ends what the other began.
   *
   * @throws {InvalidArgumentError} for what is no pattern.
   */
  subscribePattern(pattern: string, ...extra: []): void {
    warnOfExtraArguments('subscribePattern', extra, SUBSCRIBE_REMEDY)
    if (typeof pattern !== 'string') {
      const hint = (pattern as unknown) instanceof RegExp ? ': give its `source`' : ''
      throw new TypeError(`a pattern is a string, not ${typeName(pattern)}${hint}`)
    }
    this.#native.subscribePattern(pattern)
  }

  /** The topics that this consumer reads. Readable at any time. */
  subscription(): string[] {
    return this.#native.subscription()
  }

  /**
   * Who this consumer is in its group now, for a transaction that commits offsets on its behalf.
   *
   * Where a batch is at hand, its own {@link Batch.groupMetadata} is safer: it is of the assignment that the records were read under,
   * whatever has happened since.
   *
   * @throws {RebalancingError} during a rebalance.
   * @throws {InvalidStateError} before the first assignment and without a group.
   */
  groupMetadata(): GroupMetadata {
    return this.#native.groupMetadata() as GroupMetadata
  }

  /**
   * Ask the coordinator and the leaders for the group's members, their partitions and how far it is.
   *
   * Rejects with `InvalidStateError` without a group.
   */
  async describeGroup(options: WaitOptions = {}): Promise<GroupDescription> {
    const found = await this.#ask(options, (timeoutMs) => this.#native.describeGroup(timeoutMs))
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

  /** Ask the group's coordinator what is committed for a partition; `undefined` where nothing is. */
  async committed(partition: Partition, options: WaitOptions = {}): Promise<bigint | undefined> {
    const asked = place(partition)
    return (await this.#ask(options, (timeoutMs) => this.#native.committed(asked, timeoutMs))) as bigint | undefined
  }

  /** The next offset to poll of a partition; `undefined` where it isn't assigned to this consumer. */
  position(partition: Partition): bigint | undefined {
    return this.#native.position(place(partition))
  }

  /** The partitions that are this consumer's now. Readable at any time. */
  assignment(): TopicPartition[] {
    return partitions(this.#native.assignment())
  }

  /** The records of a batch that may still be committed: see {@link Batch.owned}. */
  owned(batch: Batch): Batch {
    if (!(batch instanceof Batch)) throw new TypeError(`what may be owned is a Batch, not ${typeName(batch)}`)
    const owned = this.#native.owned(batch._last())
    return new Batch(
      batch._parts().filter((_, i) => owned[i]),
      this.#taking.weak,
    )
  }

  /** What the consumer is doing right now. Readable at any time. */
  stats(): Statistics {
    const found = this.#native.stats() as Statistics
    return { ...found, partitions: byPartition<PartitionStatistics>(found.partitions) }
  }

  /**
   * Commit what is waiting and what is proven processed, leave the group, and end everything that runs.
   *
   * Any number of calls are one; each is done once the consumer is closed, after 10 seconds at the latest where no other `timeoutMs` is
   * given. What couldn't be done in the time is in `stats().givenUp`. A poll in progress rejects with `ClosedError`, and a loop ends. Last
   * the listeners for `revoked` are called. One that is still running at the deadline continues in the background.
   */
  async close(options: TimeoutOptions = {}): Promise<void> {
    checkWait(options)
    const { timeoutMs = native.closeTimeoutMs() } = options
    const closing = this.#native.closing(timeoutMs)
    const deadline = deadlineAfter(timeoutMs)
    // Whoever waits for this wants it to happen.
    this.#life.counts = true
    await this.#life.answer(this.#native.close(timeoutMs))
    await this.#watched
    await this.#taking.close(closing, deadline, () => this.#native.closing(Infinity))
  }

  /** Let the process end while this consumer is open, as `unref` of a socket does. */
  unref(): this {
    this.#life.counts = false
    return this
  }

  /** Keep the process alive while this consumer is open, as it does unless {@link Consumer.unref} was called. */
  ref(): this {
    this.#life.counts = true
    return this
  }

  /**
   * Loop batch by batch, until the consumer is closed. A rebalance is a boundary, and not an error.
   *
   * With `enableAutoCommit` asking for the next batch says that the last one is processed. Where the loop is left, by an error or `break`,
   * that isn't: the next loop or poll begins with it. One loop at a time takes records then, and one that another has taken over from
   * rejects with `InvalidStateError`. With `commitMode: 'ack'` the next loop begins with the unacknowledged records. Otherwise it continues
   * after the last record returned, unless you call `nack`.
   *
   * After `maxPollIntervalMs` without a step it rejects with `MaxPollIntervalError` once, and the next loop joins anew.
   */
  batches(...extra: []): AsyncIterableIterator<Batch> {
    warnOfExtraArguments('batches', extra, 'use poll for maxRecords, timeoutMs and signal')
    this.#native.checkOpen()
    return new Batches(this.#taking, this.#native.batches())
  }

  /**
   * Loop record by record, until the consumer is closed. Otherwise as {@link Consumer.batches}.
   *
   * A stream asks for more than it has passed on, which says that it is processed: for `Readable.from(consumer)` and `pipeline` set
   * `commitMode` to `ack`, and acknowledge at the end of the pipeline.
   */
  [Symbol.asyncIterator](): AsyncIterableIterator<Record> {
    this.#native.checkOpen()
    return new Records(this.#taking, this.#native.records())
  }

  /** Closes it at the end of `await using`. */
  async [Symbol.asyncDispose](): Promise<void> {
    await this.close()
  }

  /** @internal */
  [inspect.custom](): string {
    const { topics, group } = this.#native
    return `<Consumer of ${topics} ${group ? `in group ${group}` : 'without a group'}, ${this.state}>`
  }
}

/** Converts a batch or another iterable of records. Returns `undefined` for anything else. */
function asBatch(given: unknown): Batch | undefined {
  if (given instanceof Batch) return given
  if (typeof given !== 'object' || given === null || !(Symbol.iterator in given)) return undefined
  const items = [...(given as Iterable<unknown>)]
  return items.every((item) => item instanceof Record) ? Batch.from(items) : undefined
}

function spansOf(records: unknown): native.Span[] {
  const batch = asBatch(records)
  if (batch === undefined)
    throw new TypeError(`expected a Record, a Batch or an array of records, not ${typeName(records)}`)
  return batch._parts().map(({ crossing, from, to }) => ({ index: crossing.index, from, to }))
}

const SUBSCRIBE_REMEDY = 'pass several topics as an array, and settings such as autoOffsetReset to the constructor'

/** Converts every form of the argument of `assign`. */
function startPositions(given: unknown): Place[] {
  const start = (partition: PartitionStart): Place => {
    warnOfUnknownFields('assign', partition, 'topic', 'partition', 'offset')
    const named = place(partition)
    const offset = typeof partition === 'object' ? (partition.offset ?? undefined) : undefined
    return offset === undefined ? named : { ...named, offset: checkedOffset(offset) }
  }
  if (typeof given === 'object' && given !== null && !('topic' in given)) {
    const byKey = offsets(given, true)
    if (byKey !== undefined) return byKey
    if (Symbol.iterator in given) return Array.from(given as Iterable<PartitionStart>, start)
  }
  return [start(given as PartitionStart)]
}

function checkCount(maxRecords: unknown): void {
  if (typeof maxRecords !== 'number') throw new TypeError(`maxRecords is a number, not ${typeName(maxRecords)}`)
  if (maxRecords >= 1 && (Number.isInteger(maxRecords) || maxRecords === Infinity)) return
  throw new InvalidArgumentError(
    `maxRecords=${maxRecords} is not accepted: it is 1 or more, or left out for as many as maxPollRecords says`,
  )
}

const names = native.settingNames()

/** Settings with those that an object has by its class: the engine looks at its own properties. */
function readable(settings: object): object {
  const inherited = names.filter((name) => name in settings && !Object.hasOwn(settings, name))
  return { ...Object.fromEntries(inherited.map((name) => [name, settings[name as never]])), ...settings }
}

/**
 * Tells of each state, and lets the process end with the last one. It refers to the consumer weakly: one that everybody has forgotten
 * goes, and leaves its group.
 */
async function watch(consumer: WeakRef<Consumer>, life: Life): Promise<void> {
  let state: State = 'new'
  while (state !== 'closed') {
    const next = consumer.deref()?._watch(state)
    if (next === undefined) break
    state = (await answer(next)) as State
    try {
      consumer.deref()?.emit('state', state)
    } catch (error) {
      // As where any other emitter's listener throws: it is nobody's promise that this breaks.
      process.nextTick(() => {
        throw error
      })
    }
  }
  life.release()
}

function pending(outcome: Promise<void>): PendingCommit {
  let done = false
  const note = () => {
    done = true
  }
  outcome.then(note, note)
  return {
    get done() {
      return done
    },
    result: (options) => within(outcome, options, "the commit's outcome isn't known yet. It goes on: ask again"),
  }
}
