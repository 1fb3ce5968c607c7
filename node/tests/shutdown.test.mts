/** `close` after `stop`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { committed, consume, deferred, startCluster, TIMEOUT } from './support.mjs'

void test('close lets the calls of a stopped run finish', async (t) => {
  const cluster = await startCluster(t, { records: 16 })
  const [consumer, closing] = [consume(cluster), deferred()]
  let calls = 0
  const run = consumer.run(
    async (_, { signal }) => {
      calls += 1
      await closing.promise
      await sleep(100, undefined, { signal })
    },
    { ordering: 'none', concurrency: 16 },
  )
  await cluster.waitFor(() => calls === 16)
  consumer.stop()
  closing.resolve()
  await consumer.close()
  assert.equal(await committed(cluster), 16)
  await run
})

for (const commitMode of ['auto', 'manual', 'ack'] as const) {
  void test(`close waits for the body of a stopped loop in mode ${commitMode}`, async (t) => {
    const cluster = await startCluster(t, { records: 2 })
    const consumer = consume(cluster, { commitMode, enableAutoCommit: undefined })
    for await (const record of consumer) {
      consumer.stop()
      await Promise.race([consumer.close(), sleep(100)])
      if (commitMode === 'manual') await consumer.commit(record)
      if (commitMode === 'ack') consumer.ack(record)
    }
    assert.equal(await committed(cluster), 1)
  })
}

void test('close stops waiting for a loop that ends early', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 2 })
  const consumer = consume(cluster)
  const records = consumer.records()
  await records.next()
  consumer.stop({ timeoutMs: Infinity })
  const closed = consumer.close({ timeoutMs: Infinity })
  await records.return?.()
  await closed
  assert.equal(await committed(cluster), 0)
})
