/** The cluster that tests are written with. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { EmbeddedCluster, TransactionalWriter, type WriterOptions } from 'cursus-consumer/testing'

import { startCluster } from './support.mjs'

void test('subscription groups are there where they are asked for', async (t) => {
  const today = await startCluster(t, { brokers: 1 })
  assert.doesNotMatch(await today.send(0, 'PROTOCOL_INFO'), /subscription_groups_v1/)
  assert.equal(await today.subscriptionGroup('g'), undefined)
  const cluster = await startCluster(t, { brokers: 1, partitions: 2, subscriptionGroups: true })
  assert.match(await cluster.send(0, 'PROTOCOL_INFO'), /subscription_groups_v1/)
  assert.equal(await cluster.subscriptionGroup('g'), undefined)
  // It joins, and then asks what it may read.
  for (const epoch of [0, 1]) {
    const subscribe = `SUBSCRIBE group=g member=m epoch=${epoch} heartbeat=${epoch + 1} topics=t owned=-`
    assert.match(await cluster.send(0, subscribe), /"status":"OK"/)
  }
  const member = { epoch: 2, state: 'Stable', assigned: { t: [0, 1] }, pendingRevocation: {} }
  assert.deepEqual(await cluster.subscriptionGroup('g'), { epoch: 2, targetEpoch: 2, members: { m: member } })
})

void test('news travel slowly in a realistic cluster only', async (t) => {
  const [quick, realistic] = [await startCluster(t), await startCluster(t, { realistic: true })]
  await quick.createTopic('new', 1)
  assert.match(await quick.send(1, 'METADATA topic=new'), /^OK/)
  const began = performance.now()
  await realistic.createTopic('new', 1)
  while (!(await realistic.send(1, 'METADATA topic=new')).startsWith('OK'));
  assert.ok(performance.now() - began >= 100)
})

void test('a condition that nobody answers ends in time, too', async (t) => {
  const cluster = await startCluster(t)
  const never = new Promise(() => {})
  await assert.rejects(
    cluster.waitFor(() => never, { timeoutMs: 10 }),
    /^TimedOutError: the condition did not come true in 10 ms/,
  )
  await assert.rejects(
    cluster.waitFor(() => false, { timeoutMs: NaN }),
    /^InvalidArgumentError/,
  )
})

void test('what the cluster and the writer are not told right is refused', async (t) => {
  const cluster = await startCluster(t)
  await assert.rejects(cluster.cutConnections(NaN), /broker NaN is not accepted/)
  const misspelt = { timeout: 5 } as object
  await assert.rejects(
    cluster.waitFor(() => true, misspelt),
    /no option timeout here: there is timeoutMs/,
  )
  await assert.rejects(EmbeddedCluster.start({ brokers: -1 }), /brokers -1 is not accepted/)
  await assert.rejects(EmbeddedCluster.start({ sessionTimeoutMs: 1.5 }), /sessionTimeoutMs 1.5 is not accepted/)
  await assert.rejects(EmbeddedCluster.start({ port: 70_000 }), /port 70000 is not accepted.* 65535/)
  await assert.rejects(EmbeddedCluster.start({ brokers: 2 ** 32 + 1 }), /brokers 4294967297 is not accepted/)
  await assert.rejects(
    EmbeddedCluster.start({ brokers: '3' } as never),
    /^TypeError: brokers is a number, not a string/,
  )
  await assert.rejects(EmbeddedCluster.start({ realistic: 1 } as never), /realistic is a boolean, not a number/)
  await assert.rejects(EmbeddedCluster.start({ advertised: '' }), /advertised is an object, not a string/)
  const first = { first: 'proxy:9000' } as Record<string, string>
  await assert.rejects(EmbeddedCluster.start({ advertised: first }), /"first": brokers are numbers/)
  const { brokers } = cluster
  const transactionalId = 'x'
  assert.throws(() => new TransactionalWriter({ brokers, transactionalId, ...misspelt }), /no option timeout here/)
  assert.throws(() => new TransactionalWriter({ brokers } as unknown as WriterOptions), /transactionalId is a string/)
  const writer = new TransactionalWriter({ brokers, transactionalId })
  await assert.rejects(writer.publish('t', 'x', { partitions: 1 } as object), /no option partitions here/)
})
