/** Records and batches. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { inspect, isDeepStrictEqual } from 'node:util'

import { Batch, InvalidArgumentError, InvalidStateError, Record, TopicPartition } from 'cursus-consumer'

import { consume, produce, startCluster } from './support.mjs'

const made = (fields: Partial<ConstructorParameters<typeof Record>[0]> = {}) =>
  new Record({ topic: 't', partition: 0, offset: 7, value: 'v', ...fields })

void test('a record preserves arbitrary bytes', async (t) => {
  const cluster = await startCluster(t, { partitions: 2 })
  const bytes = Buffer.from(Array.from({ length: 256 }, (_, i) => i))
  await cluster.produce('t', [{ key: bytes, value: bytes }, new Uint8Array(0), { value: 'ü' }], 1)
  const [first, empty, text] = await consume(cluster).poll()
  assert.ok(first!.key.equals(bytes) && first!.value.equals(bytes))
  assert.deepEqual([empty!.key.length, empty!.value.length, empty!.isControl], [0, 0, false])
  assert.equal(text!.value.toString(), 'ü')
  assert.deepEqual([text!.topic, text!.partition, text!.offset], ['t', 1, 2n])
  assert.equal(text!.topicPartition, new TopicPartition('t', 1))
  assert.equal(inspect(first), '<Record t-1@0, key of 256 bytes, value of 256 bytes>')
  assert.equal(JSON.stringify(text), '{"topic":"t","partition":1,"offset":"2","key":"","value":"ü"}')
})

void test('JSON has a binary key or value in Base64', () => {
  const place = { topic: 't', partition: 0, offset: '7' }
  const records = ['00000080', '00000081'].map((key) => made({ key: Buffer.from(key, 'hex') }))
  records.push(made({ key: '\uFFFD', value: Buffer.from([0xff]) }))
  assert.deepEqual(JSON.parse(JSON.stringify(Batch.from(records))), [
    { ...place, keyBase64: 'AAAAgA==', value: 'v' },
    { ...place, keyBase64: 'AAAAgQ==', value: 'v' },
    { ...place, key: '\uFFFD', valueBase64: '/w==' },
  ])
})

void test('large offsets are exact', () => {
  const record = made({ offset: 2n ** 63n + 1n, key: 'k' })
  assert.equal(record.offset, 9223372036854775809n)
  assert.equal(Record.unpack(record.pack()).offset, record.offset)
  assert.deepEqual([...Batch.from([record]).nextOffsets()], [[new TopicPartition('t', 0), 9223372036854775810n]])
  for (const offset of [-1, 1.5, 2 ** 53, 2n ** 64n, 2n ** 64n - 1n]) {
    assert.throws(() => made({ offset }), InvalidArgumentError, String(offset))
  }
  assert.throws(() => made({ offset: '7.0' }), TypeError)
})

void test('a batch and its slices are sequences of records', async (t) => {
  const cluster = await startCluster(t, { partitions: 3, records: 30 })
  const consumer = consume(cluster)
  let batch = await consumer.poll()
  while (batch.length < 30) batch = Batch.from([...batch, ...(await consumer.poll())])
  const all = [...batch]
  const places = (records: Iterable<Record>) => Array.from(records, (record) => `${record.partition}@${record.offset}`)
  assert.equal(new Set(places(all)).size, 30)
  for (const [start, end] of [[], [3], [3, 12], [-4], [-4, -1], [5, 2], [0, 99], [29, 30]] as [number?, number?][]) {
    const part = batch.slice(start, end)
    assert.deepEqual(places(part), places(all.slice(start, end)), `${start} to ${end}`)
    assert.equal(part.length, all.slice(start, end).length)
  }
  assert.deepEqual(places([batch.at(0)!, batch.at(-1)!, batch.at(17)!]), places([all[0]!, all[29]!, all[17]!]))
  assert.deepEqual([batch.at(30), batch.at(-31)], [undefined, undefined])
  assert.deepEqual(
    new Map([...batch.nextOffsets()].sort()),
    new Map([0, 1, 2].map((partition) => [new TopicPartition('t', partition), 10n])),
  )
  assert.match(inspect(batch), /^<Batch of 30 records from t-/)
  assert.equal(inspect(batch.slice(0, 0)), '<Batch, empty>')
  assert.equal(JSON.stringify(batch), JSON.stringify(all))
  // Committing a subset commits only up to its records.
  await consumer.commit(Batch.from(all.filter((record) => record.offset < 4n)))
  assert.deepEqual([...(await cluster.committed('g', 't')).values()], [4n, 4n, 4n])
})

void test('transferring a value to another thread does not detach the others', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  await cluster.produce('t', ['one', 'two', 'three'], 0)
  let batch = await consumer.poll()
  while (batch.length < 3) batch = Batch.from([...batch, ...(await consumer.poll())])
  const alone = [...batch].map((record) => record.detach())
  for (const value of [batch.values()[0]!, alone[0]!.value]) {
    // Depending on the version, Node copies the buffer or throws.
    try {
      structuredClone(value, { transfer: [value.buffer as ArrayBuffer] })
    } catch (error) {
      assert.equal((error as Error).name, 'DataCloneError')
    }
    assert.deepEqual(batch.values('utf8'), ['one', 'two', 'three'])
    assert.deepEqual(
      alone.map((record) => record.value.toString()),
      ['one', 'two', 'three'],
    )
  }
})

void test('bulk access matches the records', async (t) => {
  const cluster = await startCluster(t, { partitions: 3 })
  const consumer = consume(cluster)
  for (const partition of [0, 1, 2]) {
    await cluster.produce(
      't',
      Array.from({ length: 20 }, (_, i) => ({ key: 'k'.repeat(i), value: 'ü'.repeat(i) })),
      partition,
    )
  }
  let batch = await consumer.poll()
  while (batch.length < 60) batch = Batch.from([...batch, ...(await consumer.poll())])
  for (const part of [batch, batch.slice(3, -5), batch.slice(0, 0)]) {
    const all = [...part]
    assert.deepEqual(
      part.values(),
      all.map((record) => record.value),
    )
    assert.deepEqual(
      part.keys('latin1'),
      all.map((record) => record.key.toString()),
    )
    assert.deepEqual(
      part.values('utf8'),
      all.map((record) => record.value.toString()),
    )
    assert.deepEqual(
      [...part.offsets()],
      all.map((record) => record.offset),
    )
  }
  assert.equal(Batch.from([made({ offset: 2n ** 63n + 1n })]).offsets()[0], 2n ** 63n + 1n)
  assert.throws(() => batch.values('utf9' as BufferEncoding), /unknown encoding utf9/)
  const byPartition = batch.byPartition()
  assert.equal(byPartition.size, 3)
  for (const [partition, part] of byPartition) {
    assert.deepEqual(
      [...part].map(String),
      [...batch].filter((record) => record.topicPartition === partition).map(String),
    )
  }
  await consumer.commit(byPartition.get(new TopicPartition('t', 1))!)
  assert.deepEqual([await consumer.committed(1), await consumer.committed(2)], [20n, undefined])
})

void test('a batch has its group metadata and its owned records', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 2 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  const { member, ...group } = batch.groupMetadata()!
  assert.deepEqual(group, { group: 'g', topic: 't', generation: 1 })
  assert.equal(member, consumer.stats().member)
  assert.equal(batch.slice(0, 1).groupMetadata()?.member, member)
  assert.equal(Batch.from(batch).groupMetadata(), undefined)
  assert.equal(batch.owned().length, batch.length)
  assert.throws(() => Batch.from(batch).owned(), InvalidStateError)
  assert.equal(consumer.owned(Batch.from(batch)).length, batch.length)
  await consumer.close()
  assert.throws(() => batch.owned(), { code: 'ERR_CLOSED' })
})

void test('a record that was packed is committed like the one that was read', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const consumer = consume(cluster)
  const record = (await consumer.poll()).at(2)!
  for (const copy of [record.detach(), Record.unpack(record.pack())]) {
    assert.ok(copy.equals(record) && !copy.equals(made()))
    assert.ok(copy.value.buffer.byteLength <= 8, 'it keeps nothing but its own bytes')
  }
  await consumer.commit({ 0: 2 })
  await consumer.commit(Record.unpack(structuredClone(record.pack())))
  assert.deepEqual([...(await cluster.committed('g', 't')).values()], [3n])
  assert.throws(() => Record.unpack(record.pack().subarray(1)), InvalidArgumentError)
  await assert.rejects(consumer.commit(made()), /constructed by the application|another consumer/)
})

void test('different records are never deeply equal', async (t) => {
  assert.ok(!isDeepStrictEqual(made(), made({ value: 'w' })))
  assert.ok(made().equals(made()))
  assert.equal(Batch.from(new Array<Record<unknown, unknown>>(200_000).fill(made())).length, 200_000)
  const cluster = await startCluster(t)
  await produce(cluster, 2)
  const [a, b] = await consume(cluster).poll()
  assert.ok(!isDeepStrictEqual(a, b))
})

void test('invalid record fields are rejected by name', () => {
  assert.throws(
    () => made({ value: 5 as unknown as string }),
    /the value must be a Buffer, a Uint8Array or a string, not a number/,
  )
  assert.throws(() => made({ partition: -1 }), /whole number from 0/)
  for (const partition of ['map', 'length', '0'] as never[])
    assert.throws(() => new TopicPartition('t', partition), TypeError)
  for (const packed of [null, new ArrayBuffer(8), new Float64Array(8)] as never[]) {
    assert.throws(() => Record.unpack(packed), /the packed record must be a Buffer/)
  }
  assert.throws(() => made({ topic: 'no topic' }), InvalidArgumentError)
  assert.throws(() => made({ key: 'k'.repeat(70_000) }), /70000/)
  assert.throws(() => Batch.from('x' as never), /a batch can contain only records, not a string/)
})

void test('a batch of several topics keeps the topic of each record and commits them', async (t) => {
  const cluster = await startCluster(t, { partitions: 1, records: 3 })
  await cluster.createTopic('u', 1)
  await cluster.produce('u', ['of u'], 0)
  const consumer = consume(cluster, { groupTemplate: '{group}.{topic}' })
  consumer.subscribe(['t', 'u'])
  await consumer.start()
  let all = Batch.from([])
  while (all.length < 4) all = Batch.from([...all, ...(await consumer.poll())])
  assert.deepEqual(Array.from(all, (record) => record.topic).sort(), ['t', 't', 't', 'u'])
  assert.equal([...all].find((record) => `${record.value}` === 'of u')!.topic, 'u')
  await consumer.commit(all)
  for (const [topic, committed] of [
    ['t', 3n],
    ['u', 1n],
  ] as const) {
    assert.equal(await consumer.committed(new TopicPartition(topic, 0)), committed, topic)
  }
})

void test('a record packed by the first release is unpacked', () => {
  const packed =
    '029a1a326d2b3500a37886098c224cb31600000000000000000200000000000000000000005fba7c00066f7264657273000000010131' +
    '000000000000000000000000000000000000000001000000000000000100000000000000000008656d626564646564000000000000000000' +
    '0000000002ff0000000000000000000000000000000000'
  const record = Record.unpack(Buffer.from(packed, 'hex'))
  assert.deepEqual(record, new Record({ topic: 'orders', partition: 1, offset: 1, value: Buffer.of(255, 0) }))
  assert.equal(record.details().producerId, 'embedded')
})

void test('a constructed record keeps its details, and invalid ones are named', () => {
  const details = { eventId: 'é', schemaVersion: 2, aggregateVersion: 2n ** 64n - 1n, metadata: Buffer.of(255) }
  assert.deepEqual(Record.unpack(made({ details }).detach().pack()).details(), details)
  assert.throws(() => made({ details: { schemaVersion: 1.5 } }), /schemaVersion=1.5 .* whole number/)
  assert.throws(() => made({ details: { event_type: 'placed' } as never }), /no detail "event_type".* eventType/)
  assert.throws(() => made({ details: { metadata: {} as never } }), /details.metadata must be/)
})

void test('a dead letter has a date, a JSON form and an original with the deserializers', () => {
  const origin = { topic: 'orders', partition: 2, offset: 17, group: null, attempts: 4, cause: 'bad' }
  const metadata = Buffer.from(JSON.stringify({ ...origin, time_ms: 1001, details: { metadata_base64: '/w==' } }))
  const letter = made({ details: { metadata }, valueDeserializer: String }).deadLetter()!
  assert.deepEqual([letter.offset, letter.group, letter.time], [17n, undefined, new Date(1001)])
  assert.deepEqual([letter.original.value, letter.original.details()], ['v', { metadata: Buffer.of(255) }])
  assert.match(JSON.stringify(letter), /"offset":"17".*"time":"1970-01-01T00:00:01.001Z"/)
})

void test('an incomplete dead letter can be printed, and only its original throws', () => {
  const origin = { topic: 'orders', partition: 2, offset: 17, group: null, attempts: 4, cause: 'bad' }
  const metadata = Buffer.from(JSON.stringify({ ...origin, base64: ['value'], omitted: ['value'] }))
  const letter = made({ value: '*', details: { metadata } }).deadLetter()!
  assert.deepEqual([letter.incomplete, letter.topic, letter.partition, letter.offset], [true, 'orders', 2, 17n])
  assert.match(JSON.stringify(letter), /"cause":"bad".*"incomplete":true/)
  assert.throws(() => letter.original, { name: 'InvalidStateError', message: /orders --from 2:17 --count 1/ })
})

void test('at finds every record of a reordered batch', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster)
  const records: Record[] = []
  while (records.length < 100) records.push(...(await consumer.poll()))
  const reordered = [...records.slice(60), ...records.slice(20, 60).reverse(), ...records.slice(0, 20)]
  const batch = Batch.from(reordered)
  assert.equal(batch.length, 100)
  for (let index = -101; index <= 100; index++) assert.equal(batch.at(index)?.offset, reordered.at(index)?.offset)
  assert.equal(Batch.from([]).at(0), undefined)
})
