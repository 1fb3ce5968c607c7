/** Ordinary programs that leave records unfinished. None of them may commit a record that it has not processed. */

import assert from 'node:assert/strict'
import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { test, type TestContext } from 'node:test'

import { type ConsumerSettings, RebalancingError, type Record, TimedOutError } from 'cursus-consumer'

import { committed, consume, produce, range, startCluster } from './support.mjs'

async function start(t: TestContext, records: number, settings: Partial<ConsumerSettings> = {}) {
  const cluster = await startCluster(t, { records })
  return { cluster, consumer: consume(cluster, { enableAutoCommit: undefined, ...settings }) }
}

function unfinished(offset: number) {
  return { code: 'ERR_INVALID_STATE', fatal: true, message: new RegExp(`offset ${offset} of t-0 was unfinished`) }
}

void test('a job that collects its records into a list fails at the second one', async (t) => {
  const { cluster, consumer } = await start(t, 2000, { stopAtEnd: true })
  const list: Record[] = []
  await assert.rejects(async () => {
    for await (const record of consumer) list.push(record)
  }, unfinished(0))
  assert.deepEqual(
    [list.length, consumer.state, consumer.reachedEnd, await committed(cluster)],
    [1, 'closed', false, 0],
  )
})

void test('a fast loop that misses one ack commits only the records before it', async (t) => {
  const { cluster, consumer } = await start(t, 1000)
  await assert.rejects(async () => {
    for await (const record of consumer) if (record.offset !== 700n) consumer.ack(record)
  }, unfinished(700))
  assert.equal(await committed(cluster), 700)
})

void test('a pipeline that reads ahead of a busy sink fails', async (t) => {
  const { cluster, consumer } = await start(t, 1000)
  const busy = new Writable({ objectMode: true, write() {} })
  await assert.rejects(pipeline(Readable.from(consumer), busy), unfinished(0))
  assert.equal(await committed(cluster), 0)
})

void test('a poll loop that swallows an error of its own fails at the next poll', async (t) => {
  const { cluster, consumer } = await start(t, 500)
  await consumer.commit(await consumer.poll({ maxRecords: 1 }))
  await consumer.poll()
  await assert.rejects(consumer.poll(), unfinished(1))
  assert.equal(await committed(cluster), 1)
})

void test('the batch of a poll that has lost a race is not committed', async (t) => {
  const { cluster, consumer } = await start(t, 0)
  const loser = consumer.poll()
  await Promise.race([loser, consumer.start()])
  await produce(cluster, 5)
  await loser
  await assert.rejects(consumer.poll(), unfinished(0))
  assert.equal(await committed(cluster), 0)
})

void test('a commit without arguments, as in a finally block or a timer, sends only finished records', async (t) => {
  const { cluster, consumer } = await start(t, 40)
  const batch = await consumer.poll()
  consumer.ack(batch.slice(0, 3))
  await consumer.commit()
  assert.equal(await committed(cluster), 3)
  await consumer.close()
  assert.equal(await committed(cluster), 3)
})

void test('a program that continues after a failed commit of a record receives the rest again', async (t) => {
  const { cluster, consumer } = await start(t, 10, { heartbeatIntervalMs: 50 })
  const batch = await consumer.poll()
  await consumer.commit(batch.at(0)!)
  await cluster.expireMember('g', consumer.groupMetadata().member)
  await cluster.waitFor(() => batch.owned().length === 0)
  await assert.rejects(consumer.commit(batch.at(1)!), RebalancingError)
  assert.equal(((await consumer.records().next()).value as Record).offset, 1n)
})

void test('the next poll starts with the unfinished records after a result has timed out', async (t) => {
  const { cluster, consumer } = await start(t, 10)
  const hold = await cluster.hold('BATCH_COMMIT')
  const pending = consumer.commitAsync(await consumer.poll({ maxRecords: 1 }))
  await consumer.poll()
  await assert.rejects(pending.result({ timeoutMs: 1 }), TimedOutError)
  assert.equal((await consumer.poll()).at(0)!.offset, 1n)
  await hold.release()
  await consumer.close()
  assert.equal(await committed(cluster), 1)
})

void test('aborted polls, timed-out polls and left loops leave nothing unfinished', async (t) => {
  const { cluster, consumer } = await start(t, 0)
  await consumer.start()
  await assert.rejects(consumer.poll({ signal: AbortSignal.timeout(5) }), { name: 'TimeoutError' })
  assert.equal((await consumer.poll({ timeoutMs: 5 })).length, 0)

  await produce(cluster, 600)
  const processed: number[] = []
  for (const end of [300n, 599n]) {
    for await (const record of consumer) {
      if (record.offset === end) break
      processed.push(Number(record.offset))
      consumer.ack(record)
    }
  }
  assert.deepEqual(processed, range(0, 599))
  await consumer.commit(await consumer.poll())
  assert.equal(await committed(cluster), 600)
})
