/** The async context of handler calls. `AsyncLocalStorage` differs between Node versions, so these run on several. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { runNode, startCluster } from './support.mjs'

/** Prints the number of calls, and the stores with which they began. Each call leaves another store behind. */
const program = (method: string, caller: string) => `import { AsyncLocalStorage } from 'node:async_hooks'
  import { setImmediate as nextTurn } from 'node:timers/promises'
  import { Consumer } from 'cursus-consumer'
  const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
  const tenant = new AsyncLocalStorage()
  const seen = []
  function visit() {
    seen.push(tenant.getStore())
    if (seen.length % 2 === 1) return Promise.resolve().then(() => tenant.enterWith('later'))
    tenant.enterWith('at once')
    if (seen.length % 10 === 0) return nextTurn()
  }
  async function handler() {
    await visit()
    throw new Error('failed')
  }
  let reported = 0
  function onFailure() {
    if (++reported === 40) consumer.stop()
    return visit()
  }
  const options = { maxRetries: 1, retryBackoffMs: 1, onFailure, ${method === 'run' ? '' : 'maxRecords: 1'} }
  const start = () => consumer.${method}(handler, options)
  await ${caller}
  console.log(seen.length, new Set(seen))`

const CALLERS: [name: string, code: string, store: string][] = [
  ['no store', 'start()', 'undefined'],
  ['a store', "tenant.run('caller', start)", "'caller'"],
  [
    'a listener that enters another store',
    "tenant.run('caller', () => (consumer.on('assigned', () => tenant.enterWith('listener')), start()))",
    "'caller'",
  ],
]

for (const method of ['run', 'runBatches']) {
  for (const [name, caller, store] of CALLERS) {
    void test(`each call of ${method} starts from the context of a caller with ${name}`, async (t) => {
      const cluster = await startCluster(t, { partitions: 2, records: 40 })
      const ended = await runNode(program(method, caller), '--no-warnings', String(cluster.brokers))
      assert.deepEqual(ended, { code: 0, out: `120 Set(1) { ${store} }\n` })
    })
  }
}
