/**
 * Records and batches. The addon delivers them in chunks, each an index buffer and a data buffer, and `Record` objects
 * are created on access. `bindings/node/src/records.rs` documents the layout.
 *
 * @module
 */

import { isAscii, isUtf8 } from 'node:buffer'
import { createHash } from 'node:crypto'
import { inspect, types } from 'node:util'
import { markAsUntransferable } from 'node:worker_threads'

import { InvalidStateError } from '../base/errors.js'
import { type GroupMetadata, withRedaction } from '../base/group.js'
import { withJson } from '../base/json.js'
import { checkObject, warnOfUnknownFields } from '../base/options.js'
import { offset as checkedOffset, type Offset, TopicPartition, typeName } from '../base/partition.js'
import { native } from '../engine/engine.js'
import type { RecordDetails } from '../generated/details.js'
import { type Deserializers, deserializersOf } from './deserializers.js'

// The sizes, in 32-bit words, of the index buffer's header, of one part entry and of one record entry. `CONTROL` is the
// bit that marks a control record in its entry.
const HEAD = 8
const PART = 8
const RECORD = 8
const CONTROL = 2 ** 31

/** The class that `Buffer` uses for views such as `subarray`. Faster than `Buffer.from`, which checks its arguments. */
const BufferView = Reflect.get(Buffer, Symbol.species) as new (
  memory: ArrayBufferLike,
  start: number,
  length: number,
) => Buffer

/**
 * A group of records of one topic, as copied from the addon: an index buffer with their metadata, and a data buffer
 * with their keys and values.
 *
 * @internal
 */
export class Chunk {
  readonly words: Uint32Array
  readonly longs: BigUint64Array
  readonly length: number
  /** The position of the first record's entry in `words`, which is the index buffer as 32-bit words. */
  readonly first: number
  readonly topic: string
  readonly #memory: ArrayBufferLike
  readonly #start: number

  constructor(
    readonly index: Buffer,
    readonly bytes: Buffer,
    readonly deserializers: Deserializers<unknown, unknown> | undefined,
  ) {
    this.words = new Uint32Array(index.buffer, index.byteOffset, index.length >> 2)
    this.longs = new BigUint64Array(index.buffer, index.byteOffset, index.length >> 3)
    // Transferring one value's `ArrayBuffer` to another thread would empty the other records that share it, so mark it
    // as untransferable.
    markAsUntransferable(bytes.buffer)
    this.#memory = bytes.buffer
    this.#start = bytes.byteOffset
    this.length = this.words[0]!
    this.first = HEAD + PART * this.words[1]!
    this.topic = this.#text(0, this.words[2]!)
  }

  /** Wraps the alternating index and data buffers that the addon returns. */
  static all(buffers: readonly Buffer[], deserializers: Deserializers<unknown, unknown> | undefined): Chunk[] {
    const all: Chunk[] = []
    for (let i = 0; i < buffers.length; i += 2) all.push(new Chunk(buffers[i]!, buffers[i + 1]!, deserializers))
    return all
  }

  get wireVersion(): number {
    return this.words[5]!
  }

  /** A view of a range of the data buffer. Faster than `subarray`, which looks the underlying buffer up each time. */
  view(from: number, to: number): Buffer {
    return new BufferView(this.#memory, this.#start + from, to - from)
  }

  #text(from: number, length: number): string {
    const names = (this.first + RECORD * this.length) * 4
    return this.index.toString('utf8', names + from, names + from + length)
  }

  /**
   * Decodes a range of the data buffer as one string, or returns `undefined` unless each byte is one character. Slicing
   * that string is five times as fast as decoding each value.
   */
  text(from: number, to: number, encoding: BufferEncoding): string | undefined {
    const plain =
      encoding === 'latin1' || (['utf8', 'utf-8', 'ascii'].includes(encoding) && isAscii(this.bytes.subarray(from, to)))
    return plain ? this.bytes.toString('latin1', from, to) : undefined
  }

  /** The position in `words` of the entry for record `i`'s part: the consecutive records from one fetch response. */
  part(i: number): number {
    return HEAD + PART * (this.words[this.first + RECORD * i + 5]! % CONTROL)
  }

  member(): GroupMetadata | undefined {
    const [, , topic, group, member] = this.words as unknown as [number, number, number, number, number]
    if (group === 0) return undefined
    const [id, ownership] = this.#text(topic + group, member).split('\n') as [string, string?]
    return withRedaction({
      group: this.#text(topic, group),
      topic: this.topic,
      member: id,
      ...(ownership !== undefined && { ownership }),
      generation: Number(this.longs[3]),
    })
  }
}

/** The fields of a record constructed by the application. */
export type RecordFields<K = Buffer, V = Buffer> = Deserializers<K, V> & {
  /** The topic's name. */
  readonly topic: string
  /** The partition's number, from 0. */
  readonly partition: number
  /** The record's offset in its partition. */
  readonly offset: Offset
  /** The payload; text is written as UTF-8. */
  readonly value: Uint8Array | string
  /** The key, up to 65,535 bytes. Empty by default. */
  readonly key?: Uint8Array | string
  /** The optional fields, such as `{ eventType: 'OrderPlaced' }`. */
  readonly details?: RecordDetails | undefined
}

/**
 * Where a dead letter came from and how it failed, from {@link Record.deadLetter}.
 *
 * A letter that fails again keeps its first origin and group. The attempts, cause, location and time are those of the
 * latest failure.
 */
export interface DeadLetter<K = Buffer, V = Buffer> {
  /** The original's topic. */
  readonly topic: string
  /** The original's partition. */
  readonly partition: number
  /** The original's offset. */
  readonly offset: bigint
  /** The `groupId` of the consumer that gave up on the original, if it had one. */
  readonly group?: string
  /** The number of attempts that were made. */
  readonly attempts: number
  /** The handler's error. */
  readonly cause: string
  /** Where the handler threw the error, if that is known. */
  readonly location?: string
  /** When the letter was written. Letters from version 0.2.0 have no time. */
  readonly time?: Date
  /** The original's metadata. */
  readonly metadata?: Buffer
  /** True if the original's metadata, producer and transaction fields were too large for the letter. */
  readonly detailsOmitted: boolean
  /** True if the original's key or value was too large for the letter. The record must then be read from its topic. */
  readonly incomplete: boolean
  /**
   * The record as the handler first received it. It cannot be committed; commit the letter instead.
   *
   * @throws {InvalidStateError} if the letter is {@link DeadLetter.incomplete}.
   */
  readonly original: Record<K, V>
}

/** Converts a key or a value to bytes. @internal */
export function payload(name: string, input: unknown): Uint8Array {
  if (typeof input === 'string') return Buffer.from(input)
  if (types.isUint8Array(input)) return input
  throw new TypeError(`the ${name} must be a Buffer, a Uint8Array or a string, not ${typeName(input)}`)
}

/** Converts optional fields for the addon, which takes numbers as digits and checks the names and ranges. */
function detailEntries(details: RecordDetails): [string, Buffer][] {
  checkObject('details', details)
  const entries: [string, Buffer][] = []
  for (const [name, value] of Object.entries(details) as [string, unknown][]) {
    if (value === undefined) continue
    const isNumber = typeof value === 'number' || typeof value === 'bigint'
    if (!isNumber && typeof value !== 'string' && !types.isUint8Array(value)) {
      throw new TypeError(`details.${name} must be a string, a Buffer or a number, not ${typeName(value)}`)
    }
    entries.push([name, Buffer.from(isNumber ? String(value) : value)])
  }
  return entries
}

const detailNames = native.detailNames()

/** Builds a record's details from alternating values: a field's position in `detailNames`, and that field's value. */
function buildDetails(...fields: unknown[]): RecordDetails {
  const details: { [name: string]: unknown } = {}
  for (let i = 0; i < fields.length; i += 2) details[detailNames[fields[i] as number]!] = fields[i + 1]
  return withJson(details)
}

function chunkOf(fields: RecordFields<unknown, unknown>): Chunk {
  const names = ['topic', 'partition', 'offset', 'key', 'value', 'keyDeserializer', 'valueDeserializer', 'details']
  warnOfUnknownFields('new Record', fields, ...names)
  const { topic, partition, offset, key = '', value, details = {} } = fields
  const topicPartition = new TopicPartition(topic, partition)
  const buffers = native.newRecord(
    topicPartition,
    checkedOffset(offset),
    payload('key', key),
    payload('value', value),
    detailEntries(details),
  )
  return Chunk.all(buffers, deserializersOf(fields))[0]!
}

/**
 * A consumed record. Without {@link Deserializers}, its key and value are views into a buffer shared with neighbouring
 * records. You may modify them, and the change is visible through every reference to this record.
 *
 * Compare records with {@link Record.equals} or with a test framework's deep equality. The fields are getters, so a
 * spread or a structured clone of a record is empty: use {@link Record.detach} for a copy, {@link Record.toJSON} for
 * plain data, and {@link Record.pack} for another thread.
 *
 * For tests, construct one with `new Record({ topic: 'orders', partition: 0, offset: 7n, value: '…' })`. Such a record
 * cannot be committed.
 */
export class Record<K = Buffer, V = Buffer> {
  // Private, so that a spread or a structured clone does not copy the whole chunk, which holds other records too.
  readonly #chunk: Chunk
  readonly #i: number
  #deserialized: { key?: unknown; value?: unknown } | undefined

  /** @throws {InvalidArgumentError} if a field exceeds the protocol's limits. */
  constructor(fields: RecordFields<K, V>)
  /** @internal */
  constructor(chunk: Chunk, i: number)
  constructor(from: Chunk | RecordFields<K, V>, i = 0) {
    this.#chunk = from instanceof Chunk ? from : chunkOf(from)
    this.#i = i
  }

  /** @internal */
  get _chunk(): Chunk {
    return this.#chunk
  }

  /** @internal */
  get _i(): number {
    return this.#i
  }

  /** See {@link contentTag}. @internal */
  get [Symbol.toStringTag](): string {
    return #chunk in this ? contentTag('Record', [this]) : 'Record'
  }

  /** The topic's name. */
  get topic(): string {
    return this.#chunk.topic
  }

  /** The partition's number. */
  get partition(): number {
    return this.#chunk.words[this.#chunk.part(this.#i) + 6]!
  }

  /** The topic and partition as a {@link TopicPartition}. */
  get topicPartition(): TopicPartition {
    return new TopicPartition(this.topic, this.partition)
  }

  /** The record's offset in its partition. */
  get offset(): bigint {
    return this.#chunk.longs[(this.#chunk.first + RECORD * this.#i) >> 1]!
  }

  /** The key, or the result of `keyDeserializer`. The protocol does not distinguish an empty key from a missing one. */
  get key(): K {
    const deserialize = this.#chunk.deserializers?.keyDeserializer
    if (deserialize === undefined) return this.#bytes(2) as K
    const cache = (this.#deserialized ??= {})
    return ('key' in cache ? cache.key : (cache.key = deserialize(this.#bytes(2)))) as K
  }

  /** The payload, or the result of `valueDeserializer`. */
  get value(): V {
    const deserialize = this.#chunk.deserializers?.valueDeserializer
    if (deserialize === undefined) return this.#bytes(3) as V
    const cache = (this.#deserialized ??= {})
    return ('value' in cache ? cache.value : (cache.value = deserialize(this.#bytes(3)))) as V
  }

  /** The raw key, without deserialization. */
  get keyBytes(): Buffer {
    return this.#bytes(2)
  }

  /** The raw value, without deserialization. */
  get valueBytes(): Buffer {
    return this.#bytes(3)
  }

  #bytes(from: number): Buffer {
    const { words, first } = this.#chunk
    const at = first + RECORD * this.#i + from
    return this.#chunk.view(words[at]!, words[at + 1]!)
  }

  /** True for a transaction control record. These are delivered only with `readIsolation: 'read_uncommitted'`. */
  get isControl(): boolean {
    return this.#chunk.words[this.#chunk.first + RECORD * this.#i + 5]! >= CONTROL
  }

  /** Decodes the optional fields: producer, event and transaction data. Invalid UTF-8 in a text field becomes U+FFFD. */
  details(): RecordDetails {
    return native.recordDetails(this.#chunk.index, this.#i, buildDetails)
  }

  /** Returns the origin and the failure of a dead letter, or `undefined` for any other record. */
  deadLetter(): DeadLetter<K, V> | undefined {
    const letter = native.recordDeadLetter(this.#chunk.index, this.#i, this.keyBytes, this.valueBytes)
    if (letter === null) return undefined
    const { original: buffers, problem, timeMs, ...fields } = letter
    const time = timeMs === undefined ? {} : { time: new Date(timeMs) }
    if (problem === undefined) {
      const original = new Record<K, V>(Chunk.all(buffers, this.#chunk.deserializers)[0]!, 0)
      return withJson({ ...fields, ...time, incomplete: false, original })
    }
    const incomplete = {
      ...fields,
      ...time,
      incomplete: true,
      get original(): never {
        throw new InvalidStateError(problem)
      },
    }
    // Printing, spreading or serializing the letter must not call the getter.
    return withJson(Object.defineProperty(incomplete, 'original', { enumerable: false }))
  }

  /**
   * Return a copy that does not keep the neighbouring records, about 1 MiB, in memory.
   * That memory appears in `process.memoryUsage().external`, and not in the statistic `heldBytes`.
   *
   * The copy can be committed like the original. The memory of retained records appears in
   * `process.memoryUsage().external`, whereas `stats().heldBytes` counts only the engine's share.
   */
  detach(): Record<K, V> {
    const buffers = native.copyRecord(this.#chunk.index, this.#i, this.keyBytes, this.valueBytes)
    return new Record(Chunk.all(buffers, this.#chunk.deserializers)[0]!, 0)
  }

  /**
   * Serialize the record for another thread or process. The consumer that read it can commit the result of
   * {@link Record.unpack}, until its partition is revoked.
   */
  pack(): Buffer {
    return native.packRecord(this.#chunk.index, this.#i, this.keyBytes, this.valueBytes)
  }

  /**
   * Restore a packed record. Deserializers are not packed, so pass them again.
   *
   * @throws {InvalidArgumentError} if the bytes are not the output of {@link Record.pack}.
   */
  static unpack(packed: Uint8Array): Record
  static unpack<K = Buffer, V = Buffer>(packed: Uint8Array, deserializers: Deserializers<K, V>): Record<K, V>
  static unpack<K, V>(packed: Uint8Array, deserializers: Deserializers<unknown, unknown> = {}): Record<K, V> {
    const buffers = native.unpackRecord(payload('packed record', packed))
    return new Record(Chunk.all(buffers, deserializersOf(deserializers))[0]!, 0)
  }

  /** True if both records have the same partition, offset, key and value. */
  equals(other: Record<unknown, unknown>): boolean {
    return (
      this.offset === other.offset &&
      this.topicPartition === other.topicPartition &&
      this.keyBytes.equals(other.keyBytes) &&
      this.valueBytes.equals(other.valueBytes)
    )
  }

  /**
   * Convert to plain data. The offset is a string, to keep its precision, and the raw key and value are read as UTF-8.
   * A key or value that is not valid UTF-8 is given in Base64, as `keyBase64` or `valueBase64` instead.
   */
  toJSON(): {
    topic: string
    partition: number
    offset: string
    key?: string
    keyBase64?: string
    value?: string
    valueBase64?: string
  } {
    const { topic, partition, offset, keyBytes, valueBytes } = this
    const key = isUtf8(keyBytes) ? { key: keyBytes.toString() } : { keyBase64: keyBytes.toString('base64') }
    const value = isUtf8(valueBytes) ? { value: valueBytes.toString() } : { valueBase64: valueBytes.toString('base64') }
    return { topic, partition, offset: String(offset), ...key, ...value }
  }

  /** Describe the record without its contents, which may be sensitive. */
  toString(): string {
    return `Record ${this.topic}-${this.partition}@${this.offset}, key of ${this.keyBytes.length} bytes, value of ${this.valueBytes.length} bytes`
  }

  /** @internal */
  [inspect.custom](): string {
    return `<${this.toString()}>`
  }
}

/**
 * Returns a `Symbol.toStringTag` value with a hash of the records, so that deep equality compares their contents. Jest,
 * Vitest, Chai and `node:assert` compare that tag and own properties. Own properties would have to be filled in for
 * every record, whereas the tag costs nothing until it is read.
 */
function contentTag(type: string, records: Iterable<Record<unknown, unknown>>): string {
  const hash = createHash('sha256')
  for (const record of records) hash.update(record.toString()).update(record.keyBytes).update(record.valueBytes)
  return `${type} ${hash.digest('base64url')}`
}

/** The part of `Consumer` that `Batch.owned` calls. @internal */
export interface BatchOwner {
  owned(batch: Batch<unknown, unknown>): Batch<unknown, unknown>
}

/** A range of consecutive records in a chunk. @internal */
export interface Span {
  readonly chunk: Chunk
  readonly from: number
  readonly to: number
}

function startsOf(spans: readonly Span[]): number[] {
  const starts: number[] = []
  let start = 0
  for (const { from, to } of spans) {
    starts.push(start)
    start += to - from
  }
  return starts
}

/**
 * The result of a poll: records ordered within each partition. It may be empty. `[...batch]` converts it to an array.
 *
 * Each pass over a batch creates new records, which run the deserializers again. A change to a deserialized value
 * therefore affects neither the next pass nor `values()`. To keep such changes, keep the records: `[...batch]`.
 *
 * A batch stays readable after one of its partitions is revoked or the consumer closes, but can then no longer be
 * committed.
 */
export class Batch<K = Buffer, V = Buffer> implements Iterable<Record<K, V>> {
  /** The number of records. */
  readonly length: number
  readonly #spans: readonly Span[]
  readonly #consumer: WeakRef<BatchOwner> | undefined
  /** The index in the batch of each span's first record. `at` computes it on first use. */
  #starts: number[] | undefined

  /** @internal */
  constructor(spans: readonly Span[], consumer?: WeakRef<BatchOwner>) {
    // Plain JavaScript can call `new Batch(records)`, which would silently produce an empty batch.
    if (!Array.isArray(spans) || spans[0] instanceof Record) {
      throw new TypeError('use Batch.from(records) to create a batch')
    }
    this.#spans = spans
    this.#consumer = consumer
    let length = 0
    for (const { from, to } of spans) length += to - from
    this.length = length
  }

  /** See {@link contentTag}. @internal */
  get [Symbol.toStringTag](): string {
    return #spans in this ? contentTag('Batch', this) : 'Batch'
  }

  /** @internal */
  static fromChunks<K, V>(chunks: readonly Chunk[], consumer: WeakRef<BatchOwner>): Batch<K, V> {
    const whole = (chunk: Chunk): Span => ({ chunk, from: 0, to: chunk.length })
    return new Batch(chunks.map(whole), consumer)
  }

  /** Build a batch from the records of one consumer, or from records constructed for a test. */
  static from<K = Buffer, V = Buffer>(records: Iterable<Record<K, V>>): Batch<K, V> {
    const spans: Span[] = []
    for (const record of records) {
      if (!(record instanceof Record)) throw new TypeError(`a batch can contain only records, not ${typeName(record)}`)
      const { _chunk: chunk, _i: i } = record
      const last = spans.at(-1)
      if (last?.chunk === chunk && last.to === i) spans[spans.length - 1] = { ...last, to: i + 1 }
      else spans.push({ chunk, from: i, to: i + 1 })
    }
    return new Batch(spans)
  }

  [Symbol.iterator](): IterableIterator<Record<K, V>> {
    const spans = this.#spans
    let at = 0
    let i = spans[0]?.from ?? 0
    return {
      next: () => {
        while (at < spans.length && i >= spans[at]!.to) i = spans[++at]?.from ?? 0
        if (at >= spans.length) return { done: true, value: undefined }
        return { done: false, value: new Record(spans[at]!.chunk, i++) }
      },
      [Symbol.iterator]() {
        return this
      },
    }
  }

  /** The record at an index, or `undefined` if it is out of range. A negative index counts from the end. */
  at(index: number): Record<K, V> | undefined {
    let i = Math.trunc(index) || 0
    if (i < 0) i += this.length
    if (i < 0 || i >= this.length) return undefined
    // A reordered batch has a span for each record, so bisect for the last one that starts at or before `i`.
    const starts = (this.#starts ??= startsOf(this.#spans))
    let low = 0
    let high = starts.length - 1
    while (low < high) {
      const middle = Math.ceil((low + high) / 2)
      if (starts[middle]! <= i) low = middle
      else high = middle - 1
    }
    const { chunk, from } = this.#spans[low]!
    return new Record(chunk, from + i - starts[low]!)
  }

  /** Like `Array.prototype.slice`. The result is a batch and can be committed. */
  slice(start = 0, end = this.length): Batch<K, V> {
    const clamp = (index: number) => Math.min(Math.max(index < 0 ? index + this.length : index, 0), this.length)
    let [skip, left] = [clamp(start), clamp(end) - clamp(start)]
    const spans: Span[] = []
    for (const { chunk, from, to } of this.#spans) {
      const begin = Math.min(from + skip, to)
      const finish = Math.min(begin + Math.max(left, 0), to)
      if (finish > begin) spans.push({ chunk, from: begin, to: finish })
      skip -= begin - from
      left -= finish - begin
    }
    return new Batch(spans, this.#consumer)
  }

  /**
   * Splits the batch into parts: ranges of consecutive records that come from the same fetch of the same partition.
   * @internal
   */
  _parts(): Span[] {
    const parts: Span[] = []
    for (const { chunk, from, to } of this.#spans) {
      for (let i = from; i < to;) {
        // Word 7 of a part's entry in the index buffer is its end: the index of its last record in the chunk, plus one.
        const end = Math.min(chunk.words[chunk.part(i) + 7]!, to)
        parts.push({ chunk, from: i, to: end })
        i = end
      }
    }
    return parts
  }

  /**
   * Every record's value, in order, as buffers or decoded strings: `batch.values('utf8').map((text) =>
   * JSON.parse(text))`. A deserializer applies unless you pass an encoding.
   *
   * For ASCII data, strings are much faster than buffers. The strings are then slices of one large string and keep all
   * of it in memory, so use `record.value.toString()` for values that you retain.
   */
  values(): V[]
  values(encoding: BufferEncoding): string[]
  values(encoding?: BufferEncoding): unknown[] {
    if (encoding === undefined && this.#hasDeserializers()) return Array.from(this, (record) => record.value)
    return this.#fields(3, encoding)
  }

  /** Every record's key, in order, like {@link Batch.values}. A record without a key has an empty one. */
  keys(): K[]
  keys(encoding: BufferEncoding): string[]
  keys(encoding?: BufferEncoding): unknown[] {
    if (encoding === undefined && this.#hasDeserializers()) return Array.from(this, (record) => record.key)
    return this.#fields(2, encoding)
  }

  #hasDeserializers(): boolean {
    return this.#spans.some(({ chunk }) => chunk.deserializers !== undefined)
  }

  #fields(field: number, encoding: BufferEncoding | undefined): (Buffer | string)[] {
    if (encoding !== undefined && !Buffer.isEncoding(encoding)) {
      throw new TypeError(`unknown encoding ${String(encoding)}: use a Buffer encoding such as 'utf8'`)
    }
    const all = new Array<Buffer | string>(this.length)
    let i = 0
    for (const { chunk, from, to } of this.#spans) {
      const { words, bytes, first } = chunk
      // Keys and values are stored contiguously, in record order.
      const begin = words[first + RECORD * from + 2]!
      const text = encoding && chunk.text(begin, words[first + RECORD * (to - 1) + 4]!, encoding)
      for (let at = first + RECORD * from + field; at < first + RECORD * to; at += RECORD) {
        const [start, end] = [words[at]!, words[at + 1]!]
        if (text !== undefined) all[i++] = text.slice(start - begin, end - begin)
        else all[i++] = encoding === undefined ? chunk.view(start, end) : bytes.toString(encoding, start, end)
      }
    }
    return all
  }

  /** Every record's offset, in order. For the offsets of one partition, use {@link Batch.byPartition} first. */
  offsets(): BigUint64Array {
    const all = new BigUint64Array(this.length)
    // Copy 32-bit halves, to avoid allocating a bigint per record.
    const halves = new Uint32Array(all.buffer)
    let i = 0
    for (const { chunk, from, to } of this.#spans) {
      const { words, first } = chunk
      for (let at = first + RECORD * from; at < first + RECORD * to; at += RECORD) {
        halves[i++] = words[at]!
        halves[i++] = words[at + 1]!
      }
    }
    return all
  }

  /** Split the batch into one batch per partition. Each can be committed separately. */
  byPartition(): Map<TopicPartition, Batch<K, V>> {
    const all = new Map<TopicPartition, Span[]>()
    for (const part of this._parts()) {
      const { topicPartition } = new Record(part.chunk, part.from)
      const spans = all.get(topicPartition)
      if (spans === undefined) all.set(topicPartition, [part])
      else spans.push(part)
    }
    return withJson(new Map([...all].map(([partition, spans]) => [partition, new Batch(spans, this.#consumer)])))
  }

  /** The offsets that committing this batch would commit: the last offset plus one, per partition. */
  nextOffsets(): Map<TopicPartition, bigint> {
    const next = new Map<TopicPartition, bigint>()
    for (const { chunk, to } of this._parts()) {
      const { topicPartition, offset } = new Record(chunk, to - 1)
      if (offset >= (next.get(topicPartition) ?? 0n)) next.set(topicPartition, offset + 1n)
    }
    return withJson(next)
  }

  /**
   * The group membership under which these records were read, for a transactional offset commit.
   *
   * After a rebalance, the broker rejects a commit that uses this membership. The result is `undefined` if the batch is
   * empty, was read without a group, or was built with {@link Batch.from}. For a batch of several topics, its `topic` is
   * empty.
   *
   * @throws {InvalidStateError} if one transaction cannot cover the batch's topics. Commit each part of
   *   {@link Batch.byPartition} in its own transaction then.
   */
  groupMetadata(): GroupMetadata | undefined {
    const first = this.#spans[0]?.chunk
    if (this.#consumer === undefined || first === undefined) return undefined
    if (this.#spans.every(({ chunk }) => chunk.topic === first.topic)) return first.member()

    const chunks = new Map(this.#spans.map(({ chunk }) => [chunk.topic, chunk]))
    const members = [...chunks.keys()].sort().map((topic) => chunks.get(topic)!.member())
    if (!members.every((member) => member !== undefined)) return undefined
    return native.jointMetadata(members, first.wireVersion) as GroupMetadata
  }

  /**
   * The records that can still be committed, because their partitions have not been revoked.
   *
   * @throws {InvalidStateError} for a batch built with {@link Batch.from}. Use {@link Consumer.owned} for those.
   */
  owned(): Batch<K, V> {
    if (this.#consumer === undefined) {
      throw new InvalidStateError('a batch built with Batch.from has no consumer: use consumer.owned(batch)')
    }
    // If the consumer was garbage collected, nothing can be committed.
    return (this.#consumer.deref()?.owned(this) as Batch<K, V> | undefined) ?? new Batch([])
  }

  /** Convert to plain data: see {@link Record.toJSON}. */
  toJSON(): ReturnType<Record['toJSON']>[] {
    return Array.from(this, (record) => record.toJSON())
  }

  /** Describe the batch by its size and partitions. */
  toString(): string {
    const partitions = [...this.nextOffsets().keys()].join(', ')
    if (this.length === 0) return 'Batch, empty'
    return `Batch of ${this.length} ${this.length === 1 ? 'record' : 'records'} from ${partitions}`
  }

  /** @internal */
  [inspect.custom](): string {
    return `<${this.toString()}>`
  }
}
