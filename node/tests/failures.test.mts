/** What becomes of a handler's errors. The shared cases cover the policy; these tests cover JavaScript's values. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'
import { runInNewContext } from 'node:vm'

import * as cursus from 'cursus-consumer'

import { committed, consume, deferred, failureOf, range, runNode, startCluster } from './support.mjs'

const AUTO = { enableAutoCommit: true }

void test('whatever a handler throws is described in the statistics', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  class QuotaError extends Error {}
  const cyclic = new Error('again')
  cyclic.cause = cyclic
  const thrown: [unknown, string][] = [
    [new QuotaError('used up'), 'QuotaError: used up'],
    [new TypeError('fetch failed', { cause: new Error('refused') }), 'fetch failed; caused by Error: refused'],
    [Object.assign(new AggregateError([]), { code: 'ECONNREFUSED' }), 'AggregateError: ECONNREFUSED'],
    [runInNewContext('new RangeError("another realm")'), 'RangeError: another realm'],
    [cyclic, 'Error: again'],
    ['only text', 'only text'],
    [Symbol('odd'), 'Symbol(odd)'],
    [undefined, 'undefined'],
    [Object.assign(Object.create(null), { password: 'hunter2' }), 'an instance of no class'],
    [Object.defineProperty({}, 'message', { get: () => assert.fail() }), 'cannot be described'],
  ]
  for (const [error, expected] of thrown) {
    const { cause } = await failureOf(
      consumer.run(() => {
        throw error
      }),
    )
    assert.ok(cause === error)
    const { lastError } = consumer.stats()
    assert.ok(lastError?.includes(expected), `${expected}: ${lastError}`)
  }
})

void test('a subclass classifies a failure too, and an invalid delay is rejected', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  class BadOrder extends cursus.PermanentError {}
  class Throttled extends cursus.RetryAfterError {}
  const run = consumer.run(
    (_, { attempt }) => [Promise.reject(attempt < 3 ? new Throttled(0) : new BadOrder('no amount'))],
    { maxRetries: 5, retryBackoffMs: 600_000 },
  )
  assert.equal((await failureOf(run)).attempts, 3)
  assert.match(consumer.health().reason!, /BadOrder: no amount/)
  assert.throws(() => new Throttled(-1), /InvalidArgumentError: delayMs=-1/)
  assert.throws(() => new Throttled(NaN), /InvalidArgumentError: delayMs=NaN/)
  for (const delay of ['5', undefined]) assert.throws(() => new Throttled(delay as never), /TypeError: delayMs/)
})

void test('if onFailure fails too, the error has both causes', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  const [first, second] = [new Error('bad order'), new Error('no database')]
  const onFailure = () => Promise.reject(second)
  const both = await failureOf(consumer.run(() => Promise.reject(first), { onFailure }))
  assert.deepEqual([both.handlerError, both.cause], [first, second])
  assert.match(both.message, /bad order/)
  const late = consumer.runBatches((_, { signal }) => once(signal, 'abort'), { onFailure, handlerTimeoutMs: 50 })
  assert.ok((await failureOf(late)).handlerError instanceof cursus.TimedOutError)
  assert.equal((await failureOf(consumer.run(() => Promise.reject(first)))).handlerError, undefined)
})

void test('closing a database pool right after stop dead-letters nothing', async (t) => {
  const cluster = await startCluster(t)
  // With key ordering, the slow key's records queue up below the other key's, so a stop still has to start them.
  await cluster.produce(
    't',
    range(0, 300).map((i) => ({ key: i === 299 ? 'fast' : 'slow', value: String(i) })),
  )
  const consumer = consume(cluster, AUTO)
  const [stopped, reported] = [deferred(), [] as bigint[]]
  let [isOpen, refused] = [true, 0]
  await consumer.run(
    async ({ offset }) => {
      if (!isOpen) throw new Error(`the pool is closed (${++refused})`)
      if (offset === 0n) await stopped.promise
      if (offset !== 299n) return
      consumer.stop()
      isOpen = false
      stopped.resolve()
    },
    { ordering: 'key', onFailure: ({ offset }) => reported.push(offset) },
  )
  assert.ok(refused > 0)
  assert.deepEqual([reported, await committed(cluster)], [[], 1])
})

void test('a run that ends early says so to the calls that it aborts', async (t) => {
  const consumer = consume(await startCluster(t, { records: 2 }), AUTO)
  let reason: unknown
  const run = consumer.run(
    async ({ offset }, { signal }) => {
      if (offset === 1n) return (function* () {})()
      signal.addEventListener('abort', () => (reason = (signal.reason as Error).cause))
      return once(signal, 'abort')
    },
    { ordering: 'none' },
  )
  await assert.rejects(run, TypeError)
  assert.ok(reason instanceof cursus.InvalidStateError, String(reason))
})

void test('without a logger, a failure is a process warning that omits the value', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce('t', ['card 4111'])
  const program = `import { Consumer } from 'cursus-consumer'
    const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
    process.once('warning', () => consumer.stop())
    await consumer.run(({ value }) => Promise.reject(new Error('declined ' + value)), { onFailure() {} })`
  const { code, out } = await runNode(program, String(cluster.brokers))
  assert.equal(code, 0, out)
  assert.match(out, /CURSUS_HANDLERS.*Error: declined <value>/)
})
