/** `Consumer.stream`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { type Record, UnknownTopicError } from 'cursus-consumer'

import { committed, consume, range, startCluster, TIMEOUT } from './support.mjs'

const ACK = { commitMode: 'ack', heartbeatIntervalMs: 50 } as const

void test('a stream continues after a rebalance, without records of the old assignment', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, ACK)
  const [stream, acks] = [consumer.stream(), [] as string[]]
  for await (const record of stream) {
    if (acks.length === 0) {
      await cluster.expireMember('g', consumer.groupMetadata().member)
      await cluster.waitForMembers('g', 1, TIMEOUT)
    }
    stream.ack(record)
    acks.push(String(record.offset))
    if (record.offset === 2n) break
  }
  assert.deepEqual(acks, ['0', '0', '1', '2'])
  await consumer.close()
  assert.equal(await committed(cluster), 3)
})

void test('a stop lets a collecting stage flush, then runs the listeners and closes', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster, ACK)
  consumer.on('revoked', () => Promise.reject(new Error('listener failed')))
  const [stream, collected] = [consumer.stream(), [] as Record[]]
  for await (const record of stream) if (collected.push(record) === 7) consumer.stop({ timeoutMs: 2 * TIMEOUT })
  stream.ack(collected)
  await cluster.waitFor(() => consumer.state === 'closed', { timeoutMs: TIMEOUT })
  assert.equal(await committed(cluster), 7)
  stream.ack(collected)
  await assert.rejects(consumer.close(), /listener failed/)
})

void test('a listener that fails between a stop and the end of the stream does not destroy it', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster, ACK)
  consumer.on('revoked', () => Promise.reject(new Error('listener failed')))
  const stream = consumer.stream()
  for await (const record of stream) {
    stream.ack(record)
    consumer.stop({ timeoutMs: 2 * TIMEOUT })
    // Block the event loop and request the next record, so that the listener usually runs before the stream ends.
    stream.read(0)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
  }
  await cluster.waitFor(() => consumer.state === 'closed', { timeoutMs: TIMEOUT })
  await assert.rejects(consumer.close(), /listener failed/)
  assert.equal(await committed(cluster), 1)
})

void test('close ends a stream, and a fatal error destroys it', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster, ACK)
  const records = consumer.stream().toArray()
  await consumer.start()
  await consumer.close()
  assert.deepEqual(await records, [])
  const missing = consume(cluster, { ...ACK, groupId: 'other', topic: 'missing', topicMissingTimeoutMs: 50 })
  await assert.rejects(missing.stream().toArray(), UnknownTopicError)
})

void test('a stream requires ack mode only in a group', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  assert.throws(() => consume(cluster, { enableAutoCommit: undefined }).stream(), /set commitMode to ack/)
  const consumer = consume(cluster, { groupId: null, valueDeserializer: Number })
  consumer.assign([0])
  const [stream, values] = [consumer.stream(), [] as number[]]
  for await (const record of stream) {
    stream.ack(record)
    if (values.push(record.value) === 3) break
  }
  assert.deepEqual(values, range(0, 3))
})
