/** Acknowledgements in a record loop, which take no lock while they are in order. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { Batch, InvalidArgumentError, InvalidStateError, type Record } from 'cursus-consumer'

import { committed, consume, range, startCluster } from './support.mjs'

const ACK = { commitMode: 'ack', enableAutoCommit: null } as const

void test('a commit and a close include every acknowledged record, and no other', async (t) => {
  const cluster = await startCluster(t, { records: 1000 })
  const consumer = consume(cluster, ACK)
  for await (const record of consumer) {
    if (record.offset !== 700n) consumer.ack(record)
    if (record.offset % 100n === 50n) {
      await consumer.commit()
      assert.equal(await committed(cluster), Math.min(Number(record.offset) + 1, 700))
    }
    if (record.offset === 900n) break
  }
  for await (const record of consumer) {
    consumer.ack(record)
    if (record.offset === 990n) await consumer.close()
  }
  assert.equal(await committed(cluster), 991)
})

void test('acknowledging a record of an earlier chunk does not acknowledge the current one', async (t) => {
  const cluster = await startCluster(t, { records: 600 })
  const consumer = consume(cluster, ACK)
  const seen: Record[] = []
  for await (const record of consumer) {
    if (seen.push(record) <= 300) consumer.ack(record)
    else {
      // This one has the same position in its chunk of 256 records.
      consumer.ack(seen[300 - 256]!)
      break
    }
  }
  await consumer.close()
  assert.equal(await committed(cluster), 300)
})

void test('a stop commits the acknowledged records of every partition', async (t) => {
  const cluster = await startCluster(t, { partitions: 30, records: 9000 })
  const consumer = consume(cluster, ACK)
  const counts = range(0, 30).fill(0)
  let total = 0
  for await (const record of consumer) {
    consumer.ack(record)
    counts[record.partition]! += 1
    if (++total === 5000) consumer.stop()
  }
  assert.deepEqual(await Promise.all(range(0, 30).map((partition) => committed(cluster, partition))), counts)
})

void test('a record from before a nack cannot be acknowledged in place of its redelivery', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster, ACK)
  let failed: Record | undefined
  for await (const record of consumer) {
    if (record.offset !== 50n) consumer.ack(record)
    else if (failed === undefined) consumer.nack((failed = record))
    else {
      consumer.ack(failed)
      break
    }
  }
  await consumer.close()
  assert.equal(await committed(cluster), 50)
})

void test('the next record in order fails for another consumer, and is ignored after a rebalance or close', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const [consumer, stranger] = [consume(cluster, ACK), consume(cluster, { ...ACK, groupId: 'other' })]
  let rebalanced = false
  for await (const record of consumer) {
    if (record.offset === 10n) assert.throws(() => stranger.ack(record), InvalidArgumentError)
    if (record.offset === 20n && !rebalanced) {
      rebalanced = true
      await cluster.expireMember('g', consumer.groupMetadata().member)
      await cluster.waitFor(() => consumer.owned(Batch.from([record])).length === 0)
      consumer.ack(record)
    } else if (record.offset === 30n) {
      await consumer.close()
      consumer.ack(record)
    } else consumer.ack(record)
  }
  assert.equal(await committed(cluster), 30)
})

for (const commitMode of ['auto', 'manual'] as const) {
  void test(`every acknowledgement fails in ${commitMode} mode`, async (t) => {
    const consumer = consume(await startCluster(t, { records: 10 }), { ...ACK, commitMode })
    for await (const record of consumer) {
      assert.throws(() => consumer.ack(record), InvalidStateError)
      if (record.offset === 5n) break
    }
  })
}
