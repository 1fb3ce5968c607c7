/** Long waits for commits, overlapping polls, and the last commit of a job. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { MaxPollIntervalError, type Record } from 'cursus-consumer'

import { committed, consume, startCluster, TIMEOUT } from './support.mjs'

for (const call of ['commit', 'result']) {
  void test(`a wait in ${call} does not count towards the poll interval`, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, { maxPollIntervalMs: 3000 })
    await cluster.loseReply('BATCH_COMMIT', 1_000_000)
    const batch = await consumer.poll()
    const waiting = call === 'commit' ? consumer.commit(batch) : consumer.commitAsync(batch).result()
    await Promise.all([waiting, sleep(4000).then(() => cluster.clearFaults())])
    assert.equal((await consumer.poll({ timeoutMs: 0 })).length, 0)
  })

  void test(`a wait in ${call} does not keep a blocked event loop live once the commit has ended`, async (t) => {
    const consumer = consume(await startCluster(t, { records: 1 }), { maxPollIntervalMs: 2000 })
    const batch = await consumer.poll()
    const waiting = call === 'commit' ? consumer.commit(batch) : consumer.commitAsync(batch).result()
    const deadline = performance.now() + TIMEOUT / 2
    const cell = new Int32Array(new SharedArrayBuffer(4))
    while (consumer.health().live && performance.now() < deadline) Atomics.wait(cell, 0, 0, 20)
    assert.equal(consumer.health().live, false)
    await waiting
  })
}

void test('a commit that is no longer awaited does not hide a stuck program', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster, { maxPollIntervalMs: 2000 })
  await cluster.loseReply('BATCH_COMMIT', 1_000_000)
  await assert.rejects(consumer.commitAsync(await consumer.poll()).result({ timeoutMs: 1 }))
  while (consumer.assignment().length > 0) await sleep(10)
  await assert.rejects(consumer.poll(), MaxPollIntervalError)
})

void test('a poll after a lost race advises a timeout or signal', async (t) => {
  const consumer = consume(await startCluster(t), { enableAutoCommit: undefined })
  await Promise.race([consumer.poll(), consumer.start()])
  await assert.rejects(consumer.poll(), { code: 'ERR_INVALID_STATE', message: /timeoutMs or signal/ })
})

void test("a job's revoked listener can commit after a wait", async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const job = consume(cluster, { commitMode: 'manual', stopAtEnd: true })
  const chunk: Record[] = []
  job.on('revoked', () => sleep(1).then(() => job.commit(chunk)))
  for await (const record of job) chunk.push(record)
  await assert.rejects(job.commit(chunk), { code: 'ERR_CLOSED', message: /maxWaitMs.*'revoked' listener/ })
  assert.deepEqual([job.reachedEnd, await committed(cluster)], [true, 5])
})
