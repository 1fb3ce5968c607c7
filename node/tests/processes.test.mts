/** Process exit, worker threads and garbage collection. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'

import { committed, killBrokers, runNode, startCluster } from './support.mjs'

const BEGIN = `
  import { Consumer } from 'cursus-consumer'
  const [brokers, ...given] = process.argv.slice(1)
  const consumer = new Consumer({ brokers, topic: 't', groupId: 'g' })
`

void test('a process ends by itself once its consumer is closed, and no earlier', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `${BEGIN}
    consumer.ack(await consumer.poll())
    // Only the consumer keeps the process alive during this wait.
    const polled = consumer.poll().catch((error) => error.code)
    setTimeout(async () => {
      await consumer.close()
      // Ignore the garbage collector's short-lived immediates.
      const left = process.getActiveResourcesInfo().filter((it) => it !== 'PipeWrap' && it !== 'Immediate')
      console.log(await polled, consumer.state, left)
    }, 300).unref()`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'ERR_CLOSED closed []\n' })
})

void test('code after a loop runs when close ends the loop', async (t) => {
  const cluster = await startCluster(t)
  const ended = await runNode(
    `import { Consumer } from 'cursus-consumer'
    const [brokers] = process.argv.slice(1)
    for (let i = 0; i < 100; i++) {
      const consumer = new Consumer({ brokers, topic: 't', groupId: 'g' + i })
      consumer.on('state', (state) => state === 'running' && void consumer.close())
      for await (const _ of consumer);
    }
    await new Consumer({ brokers, topic: 't' }).commit(null).catch(() => {})
    console.log('all')`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'all\n' })
})

void test('reloading the modules does not affect pending calls', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `import { createRequire } from 'node:module'
    const require = createRequire(process.cwd() + '/x.js')
    const [brokers] = process.argv.slice(1)
    const load = () => {
      for (const file of Object.keys(require.cache)) delete require.cache[file]
      return require('cursus-consumer')
    }
    const made = () => new (load().Consumer)({ brokers, topic: 't', groupId: 'g' })
    const [one, other] = [made(), made()]
    const batch = await one.poll()
    console.log(batch.length)
    one.ack(batch)
    await one.close()
    await other.start()
    await other.close()
    console.log(other.state)`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: '3\nclosed\n' })
})

void test('unref lets the process exit with an open consumer', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `${BEGIN}
    consumer.unref()
    const busy = setInterval(() => {}, 1000)
    const batch = await consumer.poll()
    console.log(batch.length)
    consumer.ack(batch)
    clearInterval(busy)
    void consumer.poll()`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: '3\n' })
})

void test('process.exit works in any broker state', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  for (const state of ['up', 'paused', 'down']) {
    if (state === 'paused') for (const broker of cluster.brokers.keys()) await cluster.pauseBroker(broker)
    if (state === 'down') await killBrokers(cluster)
    const ended = await runNode(
      `${BEGIN}
      void consumer.commitAsync([])
      void consumer.poll()
      void consumer.start()
      setTimeout(() => process.exit(7), 50)`,
      String(cluster.brokers),
    )
    assert.deepEqual(ended, { code: 7, out: '' }, `with brokers ${state}`)
  }
})

void test('a garbage-collected consumer leaves its group', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `import { Consumer } from 'cursus-consumer'
    const [brokers] = process.argv.slice(1)
    await (async () => {
      const consumer = new Consumer({ brokers, topic: 't', groupId: 'g', heartbeatIntervalMs: 50 })
      const batch = await consumer.poll()
      await consumer.commit(batch)
      console.log(batch.length)
    })()
    // The process exits only if the consumer's keep-alive timer is released too.
    const collect = setInterval(() => gc(), 20).unref()`,
    '--expose-gc',
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: '3\n' })
  await cluster.waitForMembers('g', 0)
})

void test('a timer that a listener has started does not keep its consumer from being collected', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `import { setTimeout as sleep } from 'node:timers/promises'
    import { Consumer } from 'cursus-consumer'
    const tick = () => {}
    const startTimer = () => void setInterval(tick, 1000)
    async function read() {
      const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
      const batch = await consumer.on('assigned', startTimer).poll()
      await consumer.commit(batch)
      return new WeakRef(consumer)
    }
    const weak = await read()
    for (let round = 0; round < 200 && weak.deref() !== undefined; round++) {
      await sleep(10)
      gc()
    }
    console.log(weak.deref() === undefined ? 'collected' : 'kept')
    process.exit()`,
    '--expose-gc',
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'collected\n' })
})

void test('worker threads consume concurrently and can be terminated', async (t) => {
  const cluster = await startCluster(t, { partitions: 4, records: 400 })
  const source = `
    const { parentPort, workerData } = require('node:worker_threads')
    const { Consumer } = require('cursus-consumer')
    const consumer = new Consumer({ ...workerData, topic: 't' })
    consumer.on('assigned', () => parentPort.postMessage('assigned'));
    (async () => {
      for await (const record of consumer) {
        parentPort.postMessage(record.value.toString())
        consumer.ack(record)
      }
    })()`
  const begin = (groupId: string) => {
    const worker = new Worker(source, { eval: true, workerData: { brokers: cluster.brokers, groupId } })
    const seen = new Set<string>()
    worker.on('message', (value: string) => seen.add(value))
    worker.on('error', (error) => {
      seen.add(String(error))
    })
    return { worker, seen }
  }
  const workers = ['a', 'b', 'c', 'd'].map(begin)
  await cluster.waitFor(() => workers.every(({ seen }) => seen.size === 401))
  await Promise.all(workers.map(({ worker }) => worker.terminate()))
  // Terminate workers at arbitrary points.
  for (let i = 0; i < 20; i++) {
    const { worker } = begin(`e${i}`)
    await new Promise((resolve) => setTimeout(resolve, 5 * i))
    await worker.terminate()
  }
  const { worker, seen } = begin('f')
  await cluster.waitFor(() => seen.size === 401)
  await worker.terminate()
})

for (const [name, program] of Object.entries({
  loop: 'for await (const record of consumer) { await work(record); consumer.ack(record) }',
  run: 'await consumer.run(work)',
})) {
  void test(`a terminated worker's ${name} commits its finished records and leaves the group`, async (t) => {
    const cluster = await startCluster(t, { records: 5 })
    const source = `
      const { parentPort, workerData } = require('node:worker_threads')
      const { Consumer } = require('cursus-consumer')
      const consumer = new Consumer({ brokers: workerData, topic: 't', groupId: 'g', autoCommitIntervalMs: 600_000 })
      consumer.on('revoked', () => {})
      const work = ({ offset }) => offset < 3n || new Promise(() => parentPort.postMessage('stuck'));
      (async () => { ${program} })()`
    const worker = new Worker(source, { eval: true, workerData: cluster.brokers })
    await once(worker, 'message')
    await worker.terminate()
    await cluster.waitForMembers('g', 0)
    assert.equal(await committed(cluster), 3)
  })
}

void test('record memory is collected even if the JavaScript heap is small', async (t) => {
  const cluster = await startCluster(t)
  await cluster.fill('t', 200, 1 << 20)
  const ended = await runNode(
    `import { Consumer } from 'cursus-consumer'
    const [brokers] = process.argv.slice(1)
    let most = 0
    for (let round = 0; round < 5; round++) {
      const consumer = new Consumer({ brokers, topic: 't', groupId: 'g' + round, enableAutoCommit: false })
      for (let left = 200; left > 0; ) {
        const batch = await consumer.poll()
        for (const record of batch) if (record.value.length !== 1 << 20) throw new Error(String(record))
        left -= batch.length
        most = Math.max(most, process.memoryUsage().rss)
      }
      await consumer.close()
    }
    console.log(most < 600e6 ? 'bounded' : most)`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'bounded\n' })
})

void test('buffer views outlive their batch and consumer', async (t) => {
  const cluster = await startCluster(t, { records: 1000 })
  const ended = await runNode(
    `${BEGIN}
    const values = await (async () => {
      const values = []
      while (values.length < 1000) {
        const batch = await consumer.poll()
        for (const record of batch) values.push(record.value)
        consumer.ack(batch)
      }
      return values
    })()
    await consumer.close()
    for (let i = 0; i < 5; i++) {
      gc()
      await new Promise((resolve) => setImmediate(resolve))
      Buffer.alloc(1 << 20, 7)
    }
    console.log(values.every((value, i) => value.toString() === String(i)))`,
    '--expose-gc',
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'true\n' })
})

void test('an open consumer does not keep the records of a loop that has ended', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const ended = await runNode(
    `${BEGIN}
    const memory = await (async () => {
      for await (const record of consumer) return new WeakRef(record.value.buffer)
    })()
    await new Promise((resolve) => setImmediate(resolve))
    gc()
    console.log(memory.deref() === undefined)
    await consumer.close()`,
    '--expose-gc',
    // The record stays unfinished, which causes a warning.
    '--disable-warning=CURSUS_STALLED',
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 0, out: 'true\n' })
})

void test('the consumer does not use the libuv thread pool', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  process.env.UV_THREADPOOL_SIZE = '1'
  t.after(() => {
    delete process.env.UV_THREADPOOL_SIZE
  })
  const ended = await runNode(
    `${BEGIN}
    import { pbkdf2 } from 'node:crypto'
    // Occupy the pool's only thread.
    pbkdf2('a', 'b', 1e9, 64, 'sha512', () => {})
    const batch = await consumer.poll({ timeoutMs: 20_000 })
    console.log(batch.length)
    await consumer.commit(batch)
    await consumer.close()
    // A normal exit would wait for that thread.
    process.kill(process.pid, 'SIGKILL')`,
    String(cluster.brokers),
  )
  assert.deepEqual(ended, { code: 'SIGKILL', out: '3\n' })
})
