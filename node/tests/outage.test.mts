/** The warning after 10 seconds without a usable broker. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { runNode, startCluster } from './support.mjs'

/** Runs a healthy consumer in a worker and an unreachable one in the main thread, until `setup` calls `done`. */
const program = (setup: string) => `
  import { once } from 'node:events'
  import { Worker } from 'node:worker_threads'
  import { Consumer, setLogger } from 'cursus-consumer'
  const [alive, dead] = process.argv.slice(1)
  const reported = new Promise((done) => { ${setup} })
  const consumer = new Consumer({ brokers: dead, topic: 'unreachable' })
  const worker = new Worker(\`
    const { parentPort, workerData } = require('node:worker_threads')
    const healthy = new (require('cursus-consumer').Consumer)({ brokers: workerData, topic: 't', groupId: 'g' + process.pid })
    healthy.start().then(() => parentPort.postMessage('started'))
    parentPort.once('message', () => healthy.close())\`, { eval: true, workerData: alive, execArgv: [] })
  await once(worker, 'message')
  consumer.assign([0])
  await reported
  await consumer.close({ timeoutMs: 100 })
  worker.postMessage('close')`

void test('an outage is one process warning, unless a logger is set', async (t) => {
  const [alive, dead] = [await startCluster(t), await startCluster(t, { brokers: 1 })]
  await dead.killBroker(0)
  const run = (setup: string) => runNode(program(setup), String(alive.brokers), String(dead.brokers))
  const [byDefault, withLogger] = await Promise.all([
    run("process.on('warning', done)"),
    run("setLogger({ ...console, warn: (line) => line.includes('usable') && done(console.log('logged')) }, 'warn')"),
  ])
  assert.equal(byDefault.code, 0, byDefault.out)
  assert.equal(byDefault.out.match(/CursusWarning/g)?.length, 1, byDefault.out)
  assert.match(byDefault.out, /\[CURSUS_OUTAGE\] CursusWarning: .*refused.*topic=unreachable/)
  assert.deepEqual(withLogger, { code: 0, out: 'logged\n' })
})
