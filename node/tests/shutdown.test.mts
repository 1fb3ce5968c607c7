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

const HOUR = { timeoutMs: 3_600_000 }

for (const [method, commitMode] of [
  ['records', 'auto'],
  ['records', 'manual'],
  ['records', 'ack'],
  ['stream', 'ack'],
] as const) {
  void test(`close does not wait for a loop over ${method} in mode ${commitMode}`, { timeout: TIMEOUT }, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, { commitMode, enableAutoCommit: undefined })
    for await (const record of consumer[method]()) {
      assert.equal(record.offset, 0n)
      consumer.stop(HOUR)
      await consumer.close(HOUR)
    }
    assert.deepEqual([consumer.state, await committed(cluster)], ['closed', 0])
  })
}

void test('close in a handler still revokes first in a cooperative group', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1, cooperativeGroups: true })
  const consumer = consume(cluster, { groupProtocol: 'cooperative' })
  const states: string[] = []
  consumer.on('revoked', () => states.push(consumer.state))
  await consumer.run(async () => {
    consumer.stop(HOUR)
    await consumer.close(HOUR)
  })
  assert.deepEqual(states, ['running'])
})

void test('a handler that stops and closes after an await is cancelled in time', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  await consumer.run(async ({ offset }) => {
    if (offset < 2n) return
    await sleep(1)
    consumer.stop(HOUR)
    await consumer.close({ timeoutMs: 8000 })
  })
  assert.deepEqual([consumer.state, await committed(cluster)], ['closed', 2])
})

void test('a handler that stops and closes another consumer lets its calls finish', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const [other, started, closing] = [consume(cluster), deferred(), deferred()]
  const run = other.run(async (_, { signal }) => {
    started.resolve()
    await closing.promise
    await sleep(100, undefined, { signal })
  })
  await started.promise
  await consume(cluster, { groupId: 'control', stopAtEnd: true }).run(async () => {
    other.stop()
    closing.resolve()
    await other.close()
  })
  await run
  assert.equal(await committed(cluster), 1)
})
