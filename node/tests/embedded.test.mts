/** The embedded test cluster: its commands and their errors. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { EmbeddedCluster, TransactionalWriter, type WriterOptions } from 'cursus-consumer/testing'

import { consume, runNode, startCluster, TIMEOUT } from './support.mjs'

void test('subscription groups are opt-in', async (t) => {
  const today = await startCluster(t, { wireVersion: 1, brokers: 1 })
  assert.doesNotMatch(await today.send(0, 'PROTOCOL_INFO'), /subscription_groups_v1/)
  assert.equal(await today.subscriptionGroup('g'), undefined)
  const cluster = await startCluster(t, { wireVersion: 1, brokers: 1, partitions: 2, subscriptionGroups: true })
  assert.match(await cluster.send(0, 'PROTOCOL_INFO'), /subscription_groups_v1/)
  assert.equal(await cluster.subscriptionGroup('g'), undefined)
  // The first request joins, and the second gets the assignment.
  for (const epoch of [0, 1]) {
    const subscribe = `SUBSCRIBE group=g member=m epoch=${epoch} heartbeat=${epoch + 1} topics=t owned=-`
    assert.match(await cluster.send(0, subscribe), /"status":"OK"/)
  }
  const member = { epoch: 2, state: 'Stable', assigned: { t: [0, 1] }, pendingRevocation: {} }
  assert.deepEqual(await cluster.subscriptionGroup('g'), { epoch: 2, targetEpoch: 2, members: { m: member } })
})

void test('a cluster survives garbage collection until it is stopped, and does not keep the process alive', async () => {
  const program = `
    import { setTimeout } from 'node:timers/promises'
    import { Consumer } from 'cursus-consumer'
    import { EmbeddedCluster } from 'cursus-consumer/testing'

    async function start(isStopped) {
      const cluster = await EmbeddedCluster.start({ brokers: 1 })
      await cluster.createTopic('t', 1)
      await cluster.produce('t', ['kept'])
      if (isStopped) await cluster.stop()
      return { brokers: cluster.brokers, reference: new WeakRef(cluster) }
    }
    const [running, stopped] = [await start(false), await start(true)]
    do {
      await setTimeout(10)
      gc()
    } while (stopped.reference.deref() !== undefined)
    const consumer = new Consumer({ brokers: running.brokers, topic: 't', groupId: 'g' })
    const batch = await consumer.poll({ timeoutMs: ${TIMEOUT} })
    for (const record of batch) console.log(String(record.value))
    consumer.ack(batch)
    await consumer.close()`
  assert.deepEqual(await runNode(program, '--expose-gc'), { code: 0, out: 'kept\n' })
})

void test('only a realistic cluster has propagation delays', async (t) => {
  const [quick, realistic] = [await startCluster(t), await startCluster(t, { realistic: true })]
  await quick.createTopic('new', 1)
  assert.match(await quick.send(1, 'METADATA topic=new'), /^OK/)
  const began = performance.now()
  await realistic.createTopic('new', 1)
  while (!(await realistic.send(1, 'METADATA topic=new')).startsWith('OK'));
  assert.ok(performance.now() - began >= 100)
})

void test('waitFor times out if its condition never settles', async (t) => {
  const cluster = await startCluster(t)
  const never = new Promise(() => {})
  await assert.rejects(
    cluster.waitFor(() => never, { timeoutMs: 10 }),
    /^TimedOutError: timed out after 10 ms/,
  )
  await assert.rejects(
    cluster.waitFor(() => false, { timeoutMs: NaN }),
    /^InvalidArgumentError/,
  )
})

void test('the cluster and the writer reject invalid arguments', async (t) => {
  const cluster = await startCluster(t)
  await assert.rejects(cluster.cutConnections(NaN), /broker NaN is not accepted/)
  const misspelt = { timeout: 5 } as object
  await assert.rejects(
    cluster.waitFor(() => true, misspelt),
    /unknown option timeout: choose from timeoutMs/,
  )
  await assert.rejects(EmbeddedCluster.start({ brokers: -1 }), /brokers -1 is not accepted/)
  await assert.rejects(EmbeddedCluster.start({ sessionTimeoutMs: 1.5 }), /sessionTimeoutMs 1.5 is not accepted/)
  await assert.rejects(EmbeddedCluster.start({ subscriptionGroups: true }), /use wire_version 1/)
  await assert.rejects(EmbeddedCluster.start({ port: 70_000 }), /port 70000 is not accepted.* 65535/)
  await assert.rejects(EmbeddedCluster.start({ brokers: 2 ** 32 + 1 }), /brokers 4294967297 is not accepted/)
  await assert.rejects(
    EmbeddedCluster.start({ brokers: '3' } as never),
    /^TypeError: brokers must be a number, not a string/,
  )
  await assert.rejects(EmbeddedCluster.start({ realistic: 1 } as never), /realistic must be a boolean, not a number/)
  await assert.rejects(EmbeddedCluster.start({ advertised: '' }), /advertised must be an object, not a string/)
  const first = { first: 'proxy:9000' } as Record<string, string>
  await assert.rejects(EmbeddedCluster.start({ advertised: first }), /"first" in advertised: use a broker index/)
  const { brokers } = cluster
  const transactionalId = 'x'
  assert.throws(() => new TransactionalWriter({ brokers, transactionalId, ...misspelt }), /unknown option timeout/)
  assert.throws(
    () => new TransactionalWriter({ brokers } as unknown as WriterOptions),
    /transactionalId must be a string/,
  )
  const writer = new TransactionalWriter({ brokers, transactionalId })
  await assert.rejects(writer.publish('t', 'x', { partitions: 1 } as object), /unknown option partitions/)
})

void test('the writer sends where acks=all is refused', async (t) => {
  const cluster = await startCluster(t, { brokers: 1, minInSyncReplicas: 2 })
  assert.match(await cluster.send(0, 'PUBLISH topic=t acks=all producerId=p message=x'), /insufficient_in_sync/)
  await new TransactionalWriter({ brokers: cluster.brokers, transactionalId: 'x' }).send('t', 'value')
  assert.equal((await cluster.endOffsets('t')).get(0), 1n)
})

void test('addressMap replaces advertised addresses', async (t) => {
  const advertised = { 0: 'first.invalid:1', 1: 'second.invalid:1' }
  const cluster = await startCluster(t, { brokers: 2, advertised, records: 1 })
  const addressMap = Object.values(advertised).map((address, i) => `${address}=${cluster.brokers[i]}`)
  assert.equal((await consume(cluster, { addressMap }).poll({ timeoutMs: TIMEOUT })).length, 1)
  assert.throws(() => consume(cluster, { addressMap: advertised as never }), /addressMap=.* advertised=reachable/)
})

void test('a call that needs a list rejects anything else', async (t) => {
  const cluster = await startCluster(t)
  const single = [{ key: 'k', value: 'v' }, 'v', Buffer.from('v'), 5, Promise.resolve(['v']), () => ['v'], undefined]
  for (const given of single as never[]) {
    await assert.rejects(cluster.produce('t', given), /^TypeError: records must be a list/)
    await assert.rejects(cluster.appendAborted('t', given, 0), /^TypeError: records must be a list/)
    assert.throws(() => new TransactionalWriter({ brokers: given, transactionalId: 'w' }), /brokers must be a list/)
  }
  assert.equal((await cluster.produce('t', new Set(['a', 'b']).values())).get(0), 2n)
})
