/** The context of handler calls. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { MessageChannel, receiveMessageOnPort } from 'node:worker_threads'

import type { HandlerContext } from 'cursus-consumer'

import { consume, failureOf, runNode, startCluster } from './support.mjs'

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
  const options = { concurrency: 16, maxRetries: 1, retryBackoffMs: 1, maxFailuresPerMinute: 40, onFailure, ${method === 'run' ? '' : 'maxRecords: 1'} }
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

void test('a timeout aborts the signal of a copied context', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }))
  let copy: HandlerContext | undefined
  const handler = (_: unknown, context: HandlerContext) => {
    copy = { ...Object.freeze(context) }
    return once(copy.signal, 'abort')
  }
  await failureOf(consumer.run(handler, { handlerTimeoutMs: 50 }))
  assert.deepEqual([copy?.attempt, copy?.signal.aborted], [1, true])
})

void test('a context can be cloned and posted', async (t) => {
  const { port1, port2 } = new MessageChannel()
  const attempts: number[] = []
  await consume(await startCluster(t, { records: 1 }), { stopAtEnd: true }).run((_, context) => {
    context.signal.addEventListener('abort', () => {})
    port1.postMessage(context)
    attempts.push(structuredClone(context).attempt, (receiveMessageOnPort(port2)!.message as HandlerContext).attempt)
  })
  port1.close()
  assert.deepEqual(attempts, [1, 1])
})
