/** Ownership of record memory. CI also runs this file on the oldest and the newest supported Node. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { consume, runNode, startCluster } from './support.mjs'

/** Reads `count` records, keeps them until the thread ends, and prints their total size. */
const READ = `
  const { Consumer } = await import('cursus-consumer')
  const [brokers, count] = process.argv.slice(-2)
  const consumer = new Consumer({ brokers, topic: 't' })
  consumer.assign({ 0: 0 })
  const kept = (globalThis.kept = [])
  while (kept.length < Number(count)) kept.push(...(await consumer.poll()))
  globalThis.detached = kept[0].detach()
  await consumer.close()
  console.log(kept.reduce((sum, record) => sum + record.value.length, 0))
`
const IN_WORKER = `
  import { Worker } from 'node:worker_threads'
  new Worker(${JSON.stringify(`(async () => { ${READ} })()`)}, { eval: true, argv: process.argv.slice(-2), execArgv: [] })
`

for (const [count, size] of [
  [3, 10],
  [2000, 1024],
  [3, 2 ** 21],
] as const) {
  void test(`a process and a worker exit cleanly holding ${count} records of ${size} bytes`, async (t) => {
    const cluster = await startCluster(t)
    await cluster.fill('t', count, size)
    for (const program of [READ, IN_WORKER]) {
      const ended = await runNode(program, String(cluster.brokers), String(count))
      assert.deepEqual(ended, { code: 0, out: `${count * size}\n` })
    }
  })

  void test(`transferring a value of ${size} bytes detaches no record`, async (t) => {
    const cluster = await startCluster(t)
    await cluster.fill('t', count, size)
    const consumer = consume(cluster)
    for (let read = 0; read < count;) {
      const batch = await consumer.poll()
      const { value } = batch.at(0)!
      const transfer = [value.buffer as ArrayBuffer]
      assert.throws(() => structuredClone(value, { transfer }), { name: 'DataCloneError' })
      for (const record of batch) assert.equal(record.value.length, size)
      read += batch.length
    }
  })
}

void test('a process and a worker exit cleanly in the middle of a loop and a run', async (t) => {
  const cluster = await startCluster(t)
  await cluster.fill('t', 1000, 1024)
  const program = `(async () => {
    const { Consumer } = await import('cursus-consumer')
    const [looping, running] = [0, 1].map(() => new Consumer({ brokers: '${cluster.brokers}', topic: 't' }))
    for (const consumer of [looping, running]) consumer.assign([0])
    for await (const record of looping) {
      if (record.offset === 300n) await running.run(({ offset }) => offset === 300n && process.exit())
    }
  })()`
  const inWorker = `import { Worker } from 'node:worker_threads'
    new Worker(${JSON.stringify(program)}, { eval: true, execArgv: [] })`
  for (const source of [program, inWorker]) assert.deepEqual(await runNode(source), { code: 0, out: '' })
})
