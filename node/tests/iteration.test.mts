/** The fast path of record loops, and batches by size or time. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { committed, consume, produce, range, startCluster } from './support.mjs'

void test('the position is exact within a chunk, and reading it does not copy the chunk again', async (t) => {
  const cluster = await startCluster(t, { records: 1000 })
  const consumer = consume(cluster, { enableAutoCommit: true })
  const [buffers, seen] = [new Set<ArrayBufferLike>(), [] as number[]]
  for await (const record of consumer) {
    buffers.add(record.value.buffer)
    if (seen.push(Number(record.value)) % 7 === 0) assert.equal(consumer.position(0), record.offset + 1n)
    if (seen.length === 900) break
  }
  assert.deepEqual(seen, range(0, 900))
  const copied = [...buffers].reduce((sum, buffer) => sum + buffer.byteLength, 0)
  assert.ok(copied <= range(0, 1000).join('').length, `${copied} bytes were copied`)
  await consumer.close()
  assert.equal(await committed(cluster), 899)
})

void test('seek, pause and close take effect at the next record', async (t) => {
  const consumer = consume(await startCluster(t, { partitions: 2, records: 200 }))
  await consumer.start()
  consumer.pause(1)
  const seen: string[] = []
  for await (const { partition, offset } of consumer) {
    seen.push(`${partition}@${offset}`)
    if (seen.length === 3) consumer.seek(0, 50)
    if (seen.length === 6) {
      consumer.pause(0)
      consumer.resume(1)
    }
    if (seen.length === 9) await consumer.close()
  }
  assert.equal(seen.join(' '), '0@0 0@1 0@2 0@50 0@51 0@52 1@0 1@1 1@2')
})

void test('two loops share the records without gaps or duplicates', async (t) => {
  const consumer = consume(await startCluster(t, { records: 600 }))
  const loops = [consumer.records(), consumer.records()]
  for (const i of range(0, 600)) {
    const next = await loops[i % 5 < 3 ? 0 : 1]!.next()
    assert.equal(next.done !== true && Number(next.value.value), i)
  }
})

void test('batches wait until they are full or their time is up', async (t) => {
  const cluster = await startCluster(t, { records: 6 })
  const consumer = consume(cluster)
  const sizes: number[] = []
  for await (const batch of consumer.batches({ maxRecords: 4, maxWaitMs: Infinity })) {
    if (sizes.push(batch.length) === 2) break
    void produce(cluster, 3)
  }
  for await (const batch of consumer.batches({ maxWaitMs: 20 })) if (sizes.push(batch.length) === 3) break
  assert.deepEqual(sizes, [4, 4, 1])
  assert.throws(() => consumer.batches({ maxRecords: 0 }), /maxRecords=0/)
})

void test('a stop passes on the batch that is filling', async (t) => {
  const cluster = await startCluster(t, { records: 6 })
  const consumer = consume(cluster)
  const stop = new AbortController()
  const sizes: number[] = []
  for await (const batch of consumer.batches({ maxRecords: 4, maxWaitMs: Infinity, signal: stop.signal })) {
    await consumer.commit(batch)
    // By the time of this timer, the loop waits for its next batch.
    if (sizes.push(batch.length) === 1) setTimeout(() => stop.abort(), 50)
  }
  assert.deepEqual([sizes, await committed(cluster)], [[4, 2], 6])
})
