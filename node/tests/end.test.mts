/** `stopAtEnd` in loops and streams, which the shared cases do not have. */

import assert from 'node:assert/strict'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'

import type { Record } from 'cursus-consumer'

import { committed, consume, killBrokers, startCluster, TIMEOUT } from './support.mjs'

void test(
  'a job that is stopped while the brokers are down has not reached its end',
  { timeout: TIMEOUT },
  async (t) => {
    const cluster = await startCluster(t, { records: 3 })
    await killBrokers(cluster)
    const consumer = consume(cluster, { stopAtEnd: true })
    const run = consumer.run(() => {})
    await cluster.waitFor(() => consumer.stats().lastError !== undefined)
    consumer.stop({ timeoutMs: 100 })
    await run
    assert.equal(consumer.reachedEnd, false)
  },
)

for (const style of ['loop', 'run']) {
  void test(`a ${style} whose final flush rejects has not reached its end`, { timeout: TIMEOUT }, async (t) => {
    const cluster = await startCluster(t, { records: 3 })
    const consumer = consume(cluster, { stopAtEnd: true })
    consumer.on('revoked', () => Promise.reject(new Error('the sink is down')))
    const chunk: Record[] = []
    await assert.rejects(async () => {
      if (style === 'run') await consumer.run((record) => void chunk.push(record))
      else for await (const record of consumer) chunk.push(record)
    }, /the sink is down/)
    await consumer.close()
    assert.deepEqual([chunk.length, consumer.reachedEnd], [3, false])
  })
}

void test('the last batch does not wait to fill', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, { stopAtEnd: true, enableAutoCommit: true })
  const sizes = []
  for await (const batch of consumer.batches({ maxRecords: 7, maxWaitMs: 2 * TIMEOUT })) sizes.push(batch.length)
  assert.deepEqual([sizes, await committed(cluster)], [[7, 3], 10])
})

void test('a stream ends for a stage that acknowledges only then', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, { stopAtEnd: true, commitMode: 'ack' })
  const stream = consumer.stream()
  await pipeline(stream, async (source: AsyncIterable<Record>) => {
    const records = []
    for await (const record of source) records.push(record)
    stream.ack(records)
  })
  await consumer.close()
  assert.equal(await committed(cluster), 10)
})

void test('a stream without a group ends', { timeout: TIMEOUT }, async (t) => {
  const consumer = consume(await startCluster(t, { records: 10 }), { stopAtEnd: true, groupId: undefined })
  consumer.assign({ 0: 4n })
  assert.equal((await consumer.stream().toArray()).length, 6)
})

void test('a broker error is fatal only if it closes the consumer', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster, { stopAtEnd: true, enableAutoCommit: true })
  const batch = await consumer.poll()
  await cluster.failNext('BATCH_COMMIT', 1000, 'coordinator_error')
  await assert.rejects(consumer.commit(batch), { code: 'ERR_BROKER', fatal: false })
  await assert.rejects(consumer.poll(), { code: 'ERR_BROKER', fatal: true })
  assert.equal(consumer.fatalError?.fatal, true)
})
