/**
 * Records and batches. They come from the engine in pairs of buffers, an index and their bytes, and each record is made when it is
 * looked at. `bindings/node/src/records.rs` writes what is read here.
 *
 * @module
 */

import { isAscii } from 'node:buffer'
import { createHash } from 'node:crypto'
import { inspect, types } from 'node:util'
import { markAsUntransferable } from 'node:worker_threads'

import type { Consumer } from './consumer.js'
import type { RecordDetails } from './details.js'
import { native } from './engine.js'
import { InvalidStateError } from './errors.js'
import type { GroupMetadata } from './group.js'
import { withJson } from './json.js'
import { warnOfUnknownFields } from './options.js'
import { offset as checkedOffset, type Offset, TopicPartition, typeName } from './partition.js'

// Of the index, in numbers of 32 bits where nothing else is said.
const HEAD = 8
const PART = 8
const RECORD = 8
const CONTROL = 2 ** 31

/** The constructor of derived buffers. Unlike `Buffer.from`, it does not inspect its arguments first. */
const BufferView = Reflect.get(Buffer, Symbol.species) as new (
  memory: ArrayBufferLike,
  start: number,
  length: number,
) => Buffer

/** A record as the engine finds it again. @internal */
export interface Named {
  index: Buffer
  record: number
}

/** Records of one topic that have crossed together. @internal */
export class Crossing {
  readonly words: Uint32Array
  readonly longs: BigUint64Array
  readonly length: number
  /** Where the first record stands, in numbers of 32 bits. */
  readonly first: number
  readonly topic: string
  readonly #memory: ArrayBufferLike
  readonly #start: number

  constructor(
    readonly index: Buffer,
    readonly bytes: Buffer,
  ) {
    // Whoever pools its buffers may have put it anywhere.
    if (index.byteOffset % 8 !== 0) this.index = index = Buffer.from(new Uint8Array(index).buffer)
    this.words = new Uint32Array(index.buffer, index.byteOffset, index.length >> 2)
    this.longs = new BigUint64Array(index.buffer, index.byteOffset, index.length >> 3)
    // Transferring one value to another thread would detach all its neighbours. Node itself protects external buffers from
    // that. Marking one again gives it a detach key, and Node 24 and later abort when they detach it at exit.
    const isExternal = (this.words[5]! & 1) === 1
    if (!isExternal) markAsUntransferable(bytes.buffer)
    this.#memory = bytes.buffer
    this.#start = bytes.byteOffset
    this.length = this.words[0]!
    this.first = HEAD + PART * this.words[1]!
    this.topic = this.#text(0, this.words[2]!)
  }

  /** From the pairs of buffers that the engine gives. */
  static all(buffers: readonly Buffer[]): Crossing[] {
    const all: Crossing[] = []
    for (let i = 0; i < buffers.length; i += 2) all.push(new Crossing(buffers[i]!, buffers[i + 1]!))
    return all
  }

  /** A view of some of the bytes. Faster than `subarray`, which looks the underlying buffer up each time. */
  view(from: number, to: number): Buffer {
    return new BufferView(this.#memory, this.#start + from, to - from)
  }

  #text(from: number, length: number): string {
    const names = (this.first + RECORD * this.length) * 4
    return this.index.toString('utf8', names + from, names + from + length)
  }

  /** These bytes as one text, where each byte is a character of it: to cut a text costs a fifth of what making one does. */
  text(from: number, to: number, encoding: BufferEncoding): string | undefined {
    const plain =
      encoding === 'latin1' || (['utf8', 'utf-8', 'ascii'].includes(encoding) && isAscii(this.bytes.subarray(from, to)))
    return plain ? this.bytes.toString('latin1', from, to) : undefined
  }

  /** Where the part stands that record `i` is in, in numbers of 32 bits. */
  part(i: number): number {
    return HEAD + PART * (this.words[this.first + RECORD * i + 5]! % CONTROL)
  }

  member(): GroupMetadata | undefined {
    const [, , topic, group, member] = this.words as unknown as [number, number, number, number, number]
    if (group === 0) return undefined
    return {
      group: this.#text(topic, group),
      topic: this.topic,
      member: this.#text(topic + group, member),
      generation: Number(this.longs[3]),
    }
  }
}

/** What a record may be made of. */
export interface RecordFields {
  /** The topic's name. */
  readonly topic: string
  /** The partition's number, from 0. */
  readonly partition: number
  /** Its position in the partition. */
  readonly offset: Offset
  /** The payload; text is written as UTF-8. */
  readonly value: Uint8Array | string
  /** The key, up to 65,535 bytes; empty where it is left out. */
  readonly key?: Uint8Array | string
}

function payload(name: string, given: unknown): Uint8Array {
  if (typeof given === 'string') return Buffer.from(given)
  if (types.isUint8Array(given)) return given
  throw new TypeError(`the ${name} is a Buffer, a Uint8Array or a string, not ${typeName(given)}`)
}

/**
 * A record. Its key and value are views of the memory that it came in with others. They are yours to write to, and what is written there shows
 * wherever this record is looked at.
 *
 * Compare records with {@link Record.equals} or with a test framework's deep equality. The fields are getters, so a spread or a structured
 * clone is empty: use {@link Record.detach} for a copy, {@link Record.toJSON} for plain data, and {@link Record.pack} for another thread.
 *
 * To test your own code, make one: `new Record({ topic: 'orders', partition: 0, offset: 7n, value: '…' })`. No consumer has read it, so
 * that none can commit it.
 */
export class Record {
  // Private, so that a spread or a structured clone does not carry the neighbouring records along.
  readonly #crossing: Crossing
  readonly #i: number

  /** @throws {InvalidArgumentError} for what the protocol has no room for. */
  constructor(fields: RecordFields)
  /** @internal */
  constructor(crossing: Crossing, i: number)
  constructor(from: Crossing | RecordFields, i = 0) {
    if (from instanceof Crossing) {
      this.#crossing = from
    } else {
      warnOfUnknownFields('new Record', from, 'topic', 'partition', 'offset', 'key', 'value')
      const { topic, partition, offset, key = '', value } = from
      const place = new TopicPartition(topic, partition)
      const buffers = native.newRecord(place, checkedOffset(offset), payload('key', key), payload('value', value))
      this.#crossing = Crossing.all(buffers)[0]!
    }
    this.#i = i
  }

  /** @internal */
  get _crossing(): Crossing {
    return this.#crossing
  }

  /** @internal */
  get _i(): number {
    return this.#i
  }

  /** See {@link contentTag}. @internal */
  get [Symbol.toStringTag](): string {
    return #crossing in this ? contentTag('Record', [this]) : 'Record'
  }

  /** The topic's name. */
  get topic(): string {
    return this.#crossing.topic
  }

  /** The partition's number. */
  get partition(): number {
    return this.#crossing.words[this.#crossing.part(this.#i) + 6]!
  }

  /** Topic and partition together: what everything is keyed by. */
  get topicPartition(): TopicPartition {
    return new TopicPartition(this.topic, this.partition)
  }

  /** Its position in the partition. */
  get offset(): bigint {
    return this.#crossing.longs[(this.#crossing.first + RECORD * this.#i) >> 1]!
  }

  /** The key; empty where there is none, which the protocol doesn't tell apart. */
  get key(): Buffer {
    return this.#bytes(2)
  }

  /** The payload. */
  get value(): Buffer {
    return this.#bytes(3)
  }

  #bytes(from: number): Buffer {
    const { words, first } = this.#crossing
    const at = first + RECORD * this.#i + from
    return this.#crossing.view(words[at]!, words[at + 1]!)
  }

  /** Whether it is a transaction's control record, which only `readIsolation: 'read_uncommitted'` shows. */
  get isControl(): boolean {
    return this.#crossing.words[this.#crossing.first + RECORD * this.#i + 5]! >= CONTROL
  }

  /** Decodes the optional fields: producer, event and transaction data. Invalid UTF-8 in a text field becomes U+FFFD. */
  details(): RecordDetails {
    return withJson({ ...native.recordDetails(this.#crossing.index, this.#i, this.key, this.value) })
  }

  /**
   * Copy it, so that it doesn't keep the memory alive in which the records around it came: up to a MiB, or a larger record's.
   *
   * The copy can be committed like this one.
   */
  detach(): Record {
    return new Record(Crossing.all(native.copyRecord(this.#crossing.index, this.#i, this.key, this.value))[0]!, 0)
  }

  /**
   * Make bytes of it, for another thread or process: {@link Record.unpack} makes the record again. What comes back can be committed like
   * the one that left, and is refused after a rebalance like that one.
   */
  pack(): Buffer {
    return native.packRecord(this.#crossing.index, this.#i, this.key, this.value)
  }

  /** @throws {InvalidArgumentError} for bytes that {@link Record.pack} hasn't made. */
  static unpack(packed: Uint8Array): Record {
    return new Record(Crossing.all(native.unpackRecord(payload('packed record', packed)))[0]!, 0)
  }

  /** Whether it is of the same place as another one, and has the same bytes. */
  equals(other: Record): boolean {
    return (
      this.offset === other.offset &&
      this.topicPartition === other.topicPartition &&
      this.key.equals(other.key) &&
      this.value.equals(other.value)
    )
  }

  /** As plain data: the offset as text, since JSON has no numbers that large, and key and value as UTF-8. */
  toJSON(): { topic: string; partition: number; offset: string; key: string; value: string } {
    const { topic, partition, offset, key, value } = this
    return { topic, partition, offset: String(offset), key: key.toString(), value: value.toString() }
  }

  /** @internal */
  _named(): Named {
    return { index: this.#crossing.index, record: this.#i }
  }

  /** Without its bytes, which are nobody's business in a log. */
  toString(): string {
    return `Record ${this.topic}-${this.partition}@${this.offset}, key of ${this.key.length} bytes, value of ${this.value.length} bytes`
  }

  /** @internal */
  [inspect.custom](): string {
    return `<${this.toString()}>`
  }
}

/**
 * A type tag that is equal exactly for equal records. Deep equality in Jest, Vitest, Chai and `node:assert` compares type tags and own
 * properties. Own properties would have to be filled in for every record; a tag costs nothing until it is compared.
 */
function contentTag(type: string, records: Iterable<Record>): string {
  const hash = createHash('sha256')
  for (const record of records) hash.update(record.toString()).update(record.key).update(record.value)
  return `${type} ${hash.digest('base64url')}`
}

/** Neighbouring records that have crossed together. @internal */
export interface Span {
  readonly crossing: Crossing
  readonly from: number
  readonly to: number
}

/**
 * What one poll returned: records in order per partition, and perhaps none. `[...batch]` is an array of them.
 *
 * It stays readable after a rebalance and after the consumer is gone; what ends is the right to commit it.
 */
export class Batch implements Iterable<Record> {
  /** How many records there are. */
  readonly length: number
  readonly #spans: readonly Span[]
  readonly #consumer: WeakRef<Consumer> | undefined

  /** @internal */
  constructor(spans: readonly Span[], consumer?: WeakRef<Consumer>) {
    // TypeScript doesn't let anybody; JavaScript does, and a batch of nothing would be committed.
    if (!Array.isArray(spans) || spans[0] instanceof Record) {
      throw new TypeError('a batch is put together by Batch.from(records)')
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
  static taken(buffers: readonly Buffer[], consumer: WeakRef<Consumer>): Batch {
    const whole = (crossing: Crossing): Span => ({ crossing, from: 0, to: crossing.length })
    return new Batch(Crossing.all(buffers).map(whole), consumer)
  }

  /**
   * Put one together: of records that one consumer has read, or that you have made for a test.
   *
   * Committing it commits what they allow, each partition up to its furthest record.
   */
  static from(records: Iterable<Record>): Batch {
    const spans: Span[] = []
    for (const record of records) {
      if (!(record instanceof Record)) throw new TypeError(`a batch is made of records, not of ${typeName(record)}`)
      const { _crossing: crossing, _i: i } = record
      const last = spans.at(-1)
      if (last?.crossing === crossing && last.to === i) spans[spans.length - 1] = { ...last, to: i + 1 }
      else spans.push({ crossing, from: i, to: i + 1 })
    }
    return new Batch(spans)
  }

  [Symbol.iterator](): IterableIterator<Record> {
    const spans = this.#spans
    let at = 0
    let i = spans[0]?.from ?? 0
    return {
      next: () => {
        while (at < spans.length && i >= spans[at]!.to) i = spans[++at]?.from ?? 0
        if (at >= spans.length) return { done: true, value: undefined }
        return { done: false, value: new Record(spans[at]!.crossing, i++) }
      },
      [Symbol.iterator]() {
        return this
      },
    }
  }

  /** The record at an index, from the end where that is negative; `undefined` where there is none. */
  at(index: number): Record | undefined {
    let i = Math.trunc(index) || 0
    if (i < 0) i += this.length
    if (i < 0) return undefined
    for (const { crossing, from, to } of this.#spans) {
      if (i < to - from) return new Record(crossing, from + i)
      i -= to - from
    }
    return undefined
  }

  /** The records between two indices, as `Array.prototype.slice` has them. It is a batch too, and can be committed. */
  slice(start = 0, end = this.length): Batch {
    const place = (index: number) => Math.min(Math.max(index < 0 ? index + this.length : index, 0), this.length)
    let [skip, left] = [place(start), place(end) - place(start)]
    const spans: Span[] = []
    for (const { crossing, from, to } of this.#spans) {
      const begin = Math.min(from + skip, to)
      const finish = Math.min(begin + Math.max(left, 0), to)
      if (finish > begin) spans.push({ crossing, from: begin, to: finish })
      skip -= begin - from
      left -= finish - begin
    }
    return new Batch(spans, this.#consumer)
  }

  /** The same records, divided where they were read at different times or places. @internal */
  _parts(): Span[] {
    return this.#spans.flatMap(({ crossing, from, to }) => {
      const parts: Span[] = []
      for (let i = from; i < to;) {
        // Each part says where it ends.
        const end = Math.min(crossing.words[crossing.part(i) + 7]!, to)
        parts.push({ crossing, from: i, to: end })
        i = end
      }
      return parts
    })
  }

  /**
   * Every record's value, in order, or text made of it: `batch.values('utf8').map((text) => JSON.parse(text))`.
   *
   * As text they cost a fraction of what they cost as buffers, where all of it is ASCII. They are cut out of one text then, and each
   * keeps all of it: where you keep a few for long, take those of the records, `record.value.toString()`.
   */
  values(): Buffer[]
  values(encoding: BufferEncoding): string[]
  values(encoding?: BufferEncoding): (Buffer | string)[] {
    return this.#fields(3, encoding)
  }

  /** Every record's key, in order; empty where there is none. What is said of the values' text holds for that of keys. */
  keys(): Buffer[]
  keys(encoding: BufferEncoding): string[]
  keys(encoding?: BufferEncoding): (Buffer | string)[] {
    return this.#fields(2, encoding)
  }

  #fields(field: number, encoding: BufferEncoding | undefined): (Buffer | string)[] {
    if (encoding !== undefined && !Buffer.isEncoding(encoding)) {
      throw new TypeError(`${String(encoding)} is no encoding that Node knows, as 'utf8' is`)
    }
    const all = new Array<Buffer | string>(this.length)
    let i = 0
    for (const { crossing, from, to } of this.#spans) {
      const { words, bytes, first } = crossing
      // Key and value lie side by side, record by record.
      const begin = words[first + RECORD * from + 2]!
      const text = encoding && crossing.text(begin, words[first + RECORD * (to - 1) + 4]!, encoding)
      for (let at = first + RECORD * from + field; at < first + RECORD * to; at += RECORD) {
        const [start, end] = [words[at]!, words[at + 1]!]
        if (text !== undefined) all[i++] = text.slice(start - begin, end - begin)
        else all[i++] = encoding === undefined ? crossing.view(start, end) : bytes.toString(encoding, start, end)
      }
    }
    return all
  }

  /** Every record's offset, in order. Where the batch is of several partitions, ask those of {@link Batch.byPartition}. */
  offsets(): BigUint64Array {
    const all = new BigUint64Array(this.length)
    // In halves: no number is made for each.
    const halves = new Uint32Array(all.buffer)
    let i = 0
    for (const { crossing, from, to } of this.#spans) {
      const { words, first } = crossing
      for (let at = first + RECORD * from; at < first + RECORD * to; at += RECORD) {
        halves[i++] = words[at]!
        halves[i++] = words[at + 1]!
      }
    }
    return all
  }

  /** The same records, each partition's by itself: batches that can be committed one by one. */
  byPartition(): Map<TopicPartition, Batch> {
    const all = new Map<TopicPartition, Span[]>()
    for (const part of this._parts()) {
      const { topicPartition } = new Record(part.crossing, part.from)
      const spans = all.get(topicPartition)
      if (spans === undefined) all.set(topicPartition, [part])
      else spans.push(part)
    }
    return withJson(new Map([...all].map(([partition, spans]) => [partition, new Batch(spans, this.#consumer)])))
  }

  /** The last record of each part: all that a commit needs. @internal */
  _last(): Named[] {
    return this._parts().map(({ crossing, to }) => ({ index: crossing.index, record: to - 1 }))
  }

  /** What committing this batch commits: partition by partition, the offset after the last record. */
  nextOffsets(): Map<TopicPartition, bigint> {
    const next = new Map<TopicPartition, bigint>()
    for (const { crossing, to } of this._parts()) {
      const { topicPartition, offset } = new Record(crossing, to - 1)
      if (offset >= (next.get(topicPartition) ?? 0n)) next.set(topicPartition, offset + 1n)
    }
    return withJson(next)
  }

  /**
   * Who read these records: what a transaction that commits their offsets has to name.
   *
   * The broker refuses it once a rebalance has come, as it refuses a commit. `undefined` for an empty batch, for one that was read
   * without a group, and for one that was put together: ask the batch that `poll` returned.
   */
  groupMetadata(): GroupMetadata | undefined {
    return this.#consumer && this.#spans[0]?.crossing.member()
  }

  /**
   * The records that may still be committed: of partitions whose assignment hasn't ended since.
   *
   * @throws {InvalidStateError} for a batch that was put together, which doesn't know its consumer: ask {@link Consumer.owned}.
   */
  owned(): Batch {
    if (this.#consumer === undefined) {
      throw new InvalidStateError(
        "this batch was put together and doesn't know its consumer: ask consumer.owned(batch)",
      )
    }
    // Where it is gone nobody is left who could commit anything.
    return this.#consumer.deref()?.owned(this) ?? new Batch([])
  }

  /** As plain data: see {@link Record.toJSON}. */
  toJSON(): ReturnType<Record['toJSON']>[] {
    return Array.from(this, (record) => record.toJSON())
  }

  /** Its size and where it is from. */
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
