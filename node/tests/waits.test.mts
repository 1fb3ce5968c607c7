/** The wait for records, when the event loop is blocked or ends. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'

import type { EmbeddedCluster } from 'cursus-consumer/testing'

import { produce, runNode, startCluster } from './support.mjs'

const LOOPS = {
  poll: 'for (;;) consumer.ack(await consumer.poll({ timeoutMs: 600_000 }))',
  'record loop': 'for await (const record of consumer) consumer.ack(record)',
  'batch loop': 'for await (const batch of consumer.batches()) consumer.ack(batch)',
}
const WAYS = { ...LOOPS, run: 'await consumer.run(() => {})' }

/** Starts a worker that consumes, and that runs `afterwards` once it waits for records. */
async function startWaiting(cluster: EmbeddedCluster, program: string, afterwards = ''): Promise<Worker> {
  const source = `
    const { parentPort, workerData } = require('node:worker_threads')
    const { Consumer } = require('cursus-consumer')
    const consumer = new Consumer({ brokers: workerData, topic: 't', groupId: 'g', maxPollIntervalMs: 2000 })
    consumer.start().then(async () => {
      setTimeout(() => { parentPort.postMessage('waiting'); ${afterwards} }, 50)
      ${program}
    })`
  const worker = new Worker(source, { eval: true, workerData: cluster.brokers })
  await once(worker, 'message')
  return worker
}

for (const [name, program] of Object.entries(LOOPS)) {
  void test(`a waiting ${name} whose event loop is blocked loses its partitions`, async (t) => {
    const cluster = await startCluster(t)
    const worker = await startWaiting(cluster, program, 'Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)')
    t.after(() => worker.terminate())
    await produce(cluster, 1)
    await cluster.waitForMembers('g', 0)
  })
}

for (const [name, program] of Object.entries(WAYS)) {
  void test(`a worker that is terminated as its ${name} is woken leaves the group`, async (t) => {
    const cluster = await startCluster(t)
    const worker = await startWaiting(cluster, program)
    await Promise.all([produce(cluster, 1), worker.terminate()])
    await cluster.waitForMembers('g', 0)
  })

  void test(`a process exits silently as its ${name} is woken`, async () => {
    const ended = await runNode(`
      import { Consumer } from 'cursus-consumer'
      import { EmbeddedCluster } from 'cursus-consumer/testing'
      const cluster = await EmbeddedCluster.start()
      await cluster.createTopic('t', 1)
      const consumer = new Consumer({ brokers: cluster.brokers, topic: 't', groupId: 'g', mode: 'streaming' })
      await consumer.start()
      setTimeout(() => cluster.produce('t', ['order']).then(() => process.exit(0)), 50)
      ${program}`)
    assert.deepEqual(ended, { code: 0, out: '' })
  })
}
