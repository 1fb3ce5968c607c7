/** Cooperative and multi-topic groups. */

import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { inspect } from 'node:util'

import {
  type BrokerResponseError,
  type Consumer,
  InvalidStateError,
  RebalancingError,
  type Record,
} from 'cursus-consumer'
import { type EmbeddedCluster, TransactionalWriter } from 'cursus-consumer/testing'

import { committed, consume, startCluster, TIMEOUT } from './support.mjs'

const COOPERATIVE = { groupProtocol: 'cooperative', heartbeatIntervalMs: 50 } as const

async function start(t: TestContext) {
  return startCluster(t, { cooperativeGroups: true, partitions: 2, records: 10 })
}

async function pollUntil(consumer: Consumer, done: (count: number) => boolean): Promise<Record[]> {
  const records: Record[] = []
  const signal = AbortSignal.timeout(TIMEOUT)
  while (!done(records.length)) {
    try {
      records.push(...(await consumer.poll({ timeoutMs: 50, signal })))
    } catch (error) {
      if (!(error instanceof RebalancingError)) throw error
    }
  }
  return records
}

void test('the new owner starts at the commit from a revoked listener', async (t) => {
  const cluster = await start(t)
  const [first, second] = [consume(cluster, COOPERATIVE), consume(cluster, COOPERATIVE)]
  first.on('lost', () => {})
  first.once('revoked', (partitions) => first.commit(new Map(partitions.map((partition) => [partition, 3]))))
  await pollUntil(first, (count) => count === 10)
  await second.start({ timeoutMs: TIMEOUT })
  await pollUntil(first, () => second.assignment().length > 0)
  const records = await pollUntil(second, (count) => count >= 2)
  assert.deepEqual(
    records.map((record) => record.offset),
    [3n, 4n],
  )
})

for (const expected of ['lost', 'revoked'] as const) {
  void test(`an expired session reaches only the ${expected} listener`, async (t) => {
    const cluster = await start(t)
    const consumer = consume(cluster, COOPERATIVE)
    const events: string[] = []
    for (const name of new Set(['revoked', expected] as const)) {
      consumer.on(name, (partitions) => events.push(`${name} ${partitions}`))
    }
    await pollUntil(consumer, (count) => count === 10)
    await cluster.expireMember('g', consumer.groupMetadata().member)
    await pollUntil(consumer, () => events.length > 0)
    assert.deepEqual(events, [`${expected} t-0,t-1`])
  })
}

void test('a transaction commits with the ownership tokens', async (t) => {
  const cluster = await start(t)
  const consumer = consume(cluster, COOPERATIVE)
  const batch = await consumer.poll({ timeoutMs: TIMEOUT, maxRecords: 1 })
  const metadata = batch.groupMetadata()!
  assert.ok(metadata.ownership)
  assert.deepEqual(metadata, consumer.groupMetadata())
  assert.ok(batch.at(0)!.detach().equals(batch.at(0)!))
  const writer = new TransactionalWriter({ brokers: cluster.brokers, transactionalId: 'writer' })
  await writer.transaction(() => writer.sendOffsets(metadata, batch.nextOffsets()))
  assert.equal((await cluster.committed('g', 't')).get(batch.at(0)!.partition), 1n)
})

for (const form of ['quoted', 'wrapped twice']) {
  void test(`a ${form} fencing error at a transaction's commit names the newer generation`, async (t) => {
    const cluster = await start(t)
    await cluster.moveCoordinator('g', 0)
    await cluster.moveCoordinator('txn:writer', 1)
    const batch = await consume(cluster).poll({ timeoutMs: TIMEOUT })
    const metadata = batch.groupMetadata()!
    const writer = new TransactionalWriter({ brokers: cluster.brokers, transactionalId: 'writer' })
    const refused = writer.transaction(async () => {
      await writer.sendOffsets(metadata, batch.nextOffsets())
      await writer.publish('t', 'result', { key: 'k' })
      await consume(cluster).start()
      if (form === 'wrapped twice') {
        const code = 'transaction_offset_prepare_failed'
        const reply = `ERROR: ${code} retryable=true reason="ERROR: GEN_MISMATCH current=3"`
        await cluster.failNext('END_TXN', 1, `${code} state=open reason=${JSON.stringify(reply)}`)
      }
    })
    await assert.rejects(refused, ({ broker }: BrokerResponseError) => {
      return broker?.code === 'GEN_MISMATCH' && Number(broker.fields?.current) > metadata.generation
    })
    assert.equal(await committed(cluster), 0)
    // The refused transaction was aborted, so the writer can begin another.
    await writer.begin()
    await writer.abort()
  })
}

/** Polls a batch that has all the records of the topics `t` and `u`. */
async function mixedBatch(cluster: EmbeddedCluster, consumer: Consumer) {
  await cluster.createTopic('u', 1)
  await cluster.produce('u', ['a', 'b'])
  consumer.subscribe(['t', 'u'])
  await consumer.start()
  const fetched = () => [...consumer.stats().partitions.values()].filter(({ bufferedBytes }) => bufferedBytes > 0)
  await cluster.waitFor(() => fetched().length === 3, { timeoutMs: TIMEOUT })
  return consumer.poll()
}

void test('one transaction commits a batch of several topics', async (t) => {
  const cluster = await start(t)
  const batch = await mixedBatch(cluster, consume(cluster, { topic: undefined, groupProtocol: 'multi_topic' }))
  const metadata = batch.groupMetadata()!
  assert.equal(metadata.topic, '')
  const writer = new TransactionalWriter({ brokers: cluster.brokers, transactionalId: 'writer' })
  await writer.transaction(() => writer.sendOffsets(metadata, batch.nextOffsets()))
  assert.deepEqual([...(await cluster.committed('g', 't')).values()], [5n, 5n])
  assert.deepEqual([...(await cluster.committed('g', 'u')).values()], [2n])
})

void test('a batch of several groups must be split for a transaction', async (t) => {
  const cluster = await start(t)
  const batch = await mixedBatch(cluster, consume(cluster, { topic: undefined, groupTemplate: '{group}.{topic}' }))
  assert.throws(() => batch.groupMetadata(), InvalidStateError)
  for (const [{ topic }, part] of batch.byPartition()) assert.equal(part.groupMetadata()?.group, `g.${topic}`)
})

void test('a multi-topic group commits every topic', async (t) => {
  const cluster = await start(t)
  await cluster.createTopic('u', 1)
  await cluster.produce('u', ['a', 'b'])
  const consumer = consume(cluster, { topic: undefined, groupProtocol: 'multi_topic' })
  consumer.subscribe(['t', 'u'])
  await consumer.commit(await pollUntil(consumer, (count) => count === 12))
  assert.deepEqual([...(await cluster.committed('g', 't')).values()], [5n, 5n])
  assert.deepEqual([...(await cluster.committed('g', 'u')).values()], [2n])
  const group = await consumer.describeGroup()
  assert.deepEqual([group.topic, group.members[0]!.partitions], ['t,u', consumer.assignment()])
})

void test('inspecting group metadata does not show the ownership tokens', async (t) => {
  const consumer = consume(await start(t), COOPERATIVE)
  const metadata = (await consumer.poll()).groupMetadata()!
  for (const copy of [metadata, { ...metadata }, consumer.groupMetadata()]) {
    const text = inspect({ copy }, { showHidden: true })
    assert.ok(text.includes("ownership: '<redacted>'") && text.includes(metadata.member), text)
    assert.ok(!text.includes(metadata.ownership!))
    assert.equal(structuredClone(copy).ownership, metadata.ownership)
  }
})

void test('a revoked listener can commit during a cooperative close', async (t) => {
  const cluster = await start(t)
  const consumer = consume(cluster, COOPERATIVE)
  consumer.on('revoked', () => consumer.commit({ 0: 3, 1: 4 }))
  await pollUntil(consumer, (count) => count === 10)
  await Promise.all([consumer.close(), consumer.close()])
  assert.deepEqual([await committed(cluster, 0), await committed(cluster, 1)], [3, 4])
})

void test('a revoked listener can commit when a cooperative close ends an idle loop', async (t) => {
  const cluster = await start(t)
  const consumer = consume(cluster, COOPERATIVE)
  consumer.on('revoked', () => consumer.commit({ 0: 5, 1: 5 }))
  await pollUntil(consumer, (count) => count === 10)
  await consumer.poll({ timeoutMs: 0 })
  const [next] = await Promise.all([consumer.records().next(), consumer.close()])
  assert.equal(next.done, true)
  assert.equal(await committed(cluster), 5)
})

void test('a cooperative close completes if its revoked listener fails, hangs or closes', async (t) => {
  const cluster = await start(t)
  const member = async (groupId: string, listener: () => unknown) => {
    const consumer = consume(cluster, { ...COOPERATIVE, groupId }).on('revoked', listener)
    await pollUntil(consumer, (count) => count > 0)
    return consumer
  }
  const failing = await member('failing', () => Promise.reject(new Error('listener failed')))
  await assert.rejects(failing.close(), /listener failed/)
  const hanging = await member('hanging', () => new Promise(() => {}))
  await hanging.close({ timeoutMs: 100 })
  const closing: Consumer = await member('closing', () => closing.close())
  await closing.close()
  assert.deepEqual([failing.state, hanging.state, closing.state], ['closed', 'closed', 'closed'])
})
