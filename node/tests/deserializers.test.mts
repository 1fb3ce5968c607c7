/** Key and value deserializers. The annotations check the inferred types. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { Batch, Consumer, Record } from 'cursus-consumer'

import { committed, consume, startCluster } from './support.mjs'

const DESERIALIZERS = {
  keyDeserializer: String,
  valueDeserializer: (value: Buffer) => JSON.parse(value.toString()) as { id: number },
}

void test('polls, loops and handlers deserialize their records', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce(
    't',
    [0, 1, 2].map((id) => ({ key: `k${id}`, value: JSON.stringify({ id }) })),
  )
  const consumer: Consumer<string, { id: number }> = consume(cluster, DESERIALIZERS)
  const batch = await consumer.poll({ maxRecords: 1 })
  const [record] = [...batch] as [Record<string, { id: number }>]
  const copies = [record.detach(), Record.unpack(record.pack(), DESERIALIZERS)].map((copy) => Batch.from([copy]))
  for (const derived of [batch, batch.slice(), batch.owned(), ...batch.byPartition().values(), ...copies]) {
    assert.deepEqual([derived.keys(), derived.values(), derived.values('utf8')], [['k0'], [{ id: 0 }], ['{"id":0}']])
  }
  const ids: number[] = []
  for await (const { value } of consumer) if (ids.push(value.id) === 1) break
  await consumer.commit({ 0: 2 })
  await consumer.run(({ value }) => {
    ids.push(value.id)
    if (value.id === 2) consumer.stop()
  })
  assert.deepEqual(ids, [1, 2])
})

void test('a record that cannot be deserialized can still be read, printed and committed', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce('t', ['{', '{"id":1}'])
  const consumer = consume(cluster, DESERIALIZERS)
  const batch = await consumer.poll()
  const bad = batch.at(0)!
  assert.throws(() => bad.value, SyntaxError)
  assert.equal(batch.at(1)!.value.id, 1)
  assert.deepEqual([bad.valueBytes, bad.toJSON().value], [Buffer.from('{'), '{'])
  assert.match(String(bad), /value of 1 bytes/)
  assert.deepEqual(bad.detach(), bad)
  await consumer.commit(bad)
  assert.equal(await committed(cluster), 1)
})

void test('a deserializer runs once, on first access', (t) => {
  const valueDeserializer = t.mock.fn(() => undefined)
  const record = new Record({ topic: 't', partition: 0, offset: 0, key: 'k', value: 'v', valueDeserializer })
  assert.deepEqual([record.key, valueDeserializer.mock.callCount()], [Buffer.from('k'), 0])
  assert.deepEqual([record.value, record.value, valueDeserializer.mock.callCount()], [undefined, undefined, 1])
})

void test('a deserializer must be a function', async (t) => {
  const { brokers } = await startCluster(t)
  assert.throws(
    () => new Consumer({ brokers, valueDeserializer: 'json' as never }),
    /valueDeserializer must be a function/,
  )
})
