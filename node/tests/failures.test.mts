/** What becomes of a handler's errors. The shared cases cover the policy; these tests cover JavaScript's values. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { runInNewContext } from 'node:vm'

import * as cursus from 'cursus-consumer'

import {
  committed,
  consume,
  deferred,
  failureOf,
  range,
  runNode,
  SHORT_TIMEOUT,
  startCluster,
  TIMEOUT,
} from './support.mjs'

const AUTO = { enableAutoCommit: true }

function captureWarnings(t: TestContext): string[] {
  const warnings: string[] = []
  const listener = ({ message }: Error) => warnings.push(message)
  process.on('warning', listener)
  t.after(() => process.off('warning', listener))
  return warnings
}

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
    [new AggregateError([new Error('no IPv6'), 'no IPv4']), 'AggregateError [Error: no IPv6; no IPv4]'],
    [new AggregateError(range(0, 8), 'all failed'), 'all failed [0; 1; 2; 3; 4; and 3 more]'],
    [{ status: 503, code: 'BUSY', token: 'hunter2' }, 'an instance of Object (status: 503, code: BUSY)'],
    [Object.assign(new Error('refused'), { statusCode: 429 }), 'Error: refused (statusCode: 429)'],
    [Object.assign(new Error('bad order'), { issues: [{ message: 'empty' }] }), 'Error: bad order [empty]'],
    [Object.assign(new Error('order 7 is empty'), { issues: [{ message: 'empty' }] }), 'order 7 is empty [empty]'],
    [
      Object.assign(new Error('too low'), { issues: [{ message: 'too low', path: [{ key: 'items' }, { key: 0 }] }] }),
      'Error: items.0: too low',
    ],
    [Object.assign(new Error('not synced'), { issues: [17, 18] }), 'Error: not synced'],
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

void test('both errors count if a transaction fails and so does its rollback', async (t) => {
  async function transact(failure: Error, rollback: Error): Promise<never> {
    await using transaction = { failure, [Symbol.asyncDispose]: () => Promise.reject(rollback) }
    throw transaction.failure
  }
  const consumer = consume(await startCluster(t, { records: 1 }), { ...AUTO, stopAtEnd: true })
  await failureOf(consumer.run(() => transact(new RangeError('no amount'), new Error('no rollback'))))
  assert.match(consumer.stats().lastError!, /SuppressedError.*\[RangeError: no amount; Error: no rollback\]/)

  const reset = Object.assign(new Error('reset'), { code: 'ECONNRESET' })
  const outages: [Error, Error][] = [
    [reset, new Error('no rollback')],
    [new TypeError('no result'), reset],
    [new cursus.UnavailableError('down'), new Error('no rollback')],
  ]
  const handler = () => (outages.length > 0 ? transact(...outages.pop()!) : undefined)
  await consumer.run(handler, { unavailableOn: cursus.isNetworkError, retryBackoffMs: 1 })
  assert.equal(outages.length, 0)
})

void test('a subclass classifies a failure too', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  class BadOrder extends cursus.PermanentError {}
  class Throttled extends cursus.RetryAfterError {}
  const run = consumer.run(
    (_, { attempt }) => [Promise.reject(attempt < 3 ? new Throttled(0) : new BadOrder('no amount'))],
    { maxRetries: 5, retryBackoffMs: 600_000 },
  )
  assert.equal((await failureOf(run)).attempts, 3)
  assert.match(consumer.health().reason!, /BadOrder: no amount/)
})

void test('an unusable delay keeps the kind of failure, with the normal backoff', async (t) => {
  const delays = [-1, Infinity, NaN, null, undefined, '120' as never]
  const cluster = await startCluster(t, { records: delays.length })
  const [consumer, warnings] = [consume(cluster, { ...AUTO, stopAtEnd: true }), captureWarnings(t)]
  const attempts = delays.map((): number[] => [])
  await consumer.run(
    ({ offset }, { attempt }) => {
      const [delayMs, call] = [delays[Number(offset)], attempts[Number(offset)]!.push(attempt)]
      if (call === 1) throw new cursus.UnavailableError('busy', { delayMs })
      if (call === 2) throw new cursus.RetryAfterError(delayMs, 'early')
    },
    { maxRetries: 1, retryBackoffMs: 1, permanentOn: () => true },
  )
  assert.deepEqual(
    attempts,
    delays.map(() => [1, 1, 2]),
  )
  assert.equal(warnings.filter((line) => line.includes('delayMs is ignored')).length, 1)
  assert.equal(new cursus.UnavailableError('busy', null as never).delayMs, undefined)
})

for (const method of ['run', 'runBatches'] as const) {
  void test(`a handler of ${method} can give up on a record that has waited`, { timeout: TIMEOUT }, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const waits: number[] = []
    const onFailure = t.mock.fn()
    const handler = (_: unknown, { waitedMs }: cursus.HandlerContext) => {
      waits.push(waitedMs!)
      throw new (waitedMs! < 50 ? cursus.UnavailableError : cursus.PermanentError)('down')
    }
    await consume(cluster, { ...AUTO, stopAtEnd: true })[method](handler, { retryBackoffMs: 10, onFailure })
    assert.deepEqual([waits[0], onFailure.mock.callCount(), await committed(cluster)], [0, 1, 1])
    assert.ok(waits.at(-1)! >= 50, String(waits))
  })
}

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

void test('a record that waits for its turn to be given up keeps its error', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster, AUTO)
  const errors = range(0, 100).map((offset) => new Error(String(offset)))
  const reported: number[] = []
  const run = consumer.run(
    async ({ offset }) => {
      if (offset === 0n) await cluster.waitFor(() => consumer.stats().handlerFailures === 99)
      throw errors[Number(offset)]!
    },
    {
      ordering: 'none',
      maxRetries: 0,
      maxConsecutiveFailures: 50,
      onFailure: (_, cause) => reported.push(errors.indexOf(cause as Error)),
    },
  )
  assert.equal((await failureOf(run)).cause, errors[50])
  assert.deepEqual(reported, range(0, 50))
})

void test('each retry in an outage gets an unmodified record, and earlier errors are freed', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const program = `import { Consumer, UnavailableError } from 'cursus-consumer'
    const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
    const errors = []
    await consumer.run(({ value }, { attempt }) => {
      if (errors.length < 5) {
        value.fill('x')
        errors.push(new WeakRef(new UnavailableError('down', { delayMs: 1 })))
        throw errors.at(-1).deref()
      }
      gc()
      console.log('result', String(value), attempt, errors.filter((error) => error.deref()).length)
      consumer.stop()
    })`
  assert.match((await runNode(program, '--expose-gc', String(cluster.brokers))).out, /result 0 1 0/)
  assert.equal(new cursus.UnavailableError('down', { cause: 7 }).cause, 7)
})

void test('a faulty predicate ends the run and gives up on nothing', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  const onFailure = t.mock.fn()
  const faults: [unknown, RegExp][] = [
    [[Error], /On must be a function/],
    [TypeError, /use \(error\) => error instanceof TypeError/],
    [async () => false, /remove the async/],
    [() => Promise.resolve(false), /must return a boolean, not a promise/],
    [(error: Error) => assert.fail(`cannot classify ${error.message}`), /cannot classify down/],
  ]
  for (const name of ['unavailableOn', 'permanentOn']) {
    for (const [predicate, expected] of faults) {
      const options = { [name]: predicate, onFailure }
      await assert.rejects(
        consumer.run(() => Promise.reject(new Error('down')), options),
        expected,
      )
    }
  }
  assert.deepEqual([onFailure.mock.callCount(), (await consumer.poll()).at(0)?.offset], [0, 0n])
})

void test('each kind of failure is logged with its stack, and a letter has its location', async (t) => {
  const cluster = await startCluster(t, { records: 7 })
  await cluster.createTopic('dead', 1)
  const [consumer, warnings] = [consume(cluster, AUTO), captureWarnings(t)]
  function work({ offset }: cursus.Record, { attempt }: cursus.HandlerContext) {
    if (offset === 6n) consumer.stop()
    else if (offset > 0n) Buffer.alloc(-1)
    else if (attempt === 1) throw new Error('reset\n    at quoted (other.js:1:1)')
  }
  await consumer.run(work, { maxRetries: 1, retryBackoffMs: 1, deadLetterTopic: 'dead' })
  await cluster.waitFor(() => warnings.some((line) => line.includes('"dead" in the last 10s: 5')))
  const log = warnings.join('\n\n')
  assert.match(log, /Error: reset.*\n +at work \(.*\)\n\n/)
  assert.equal(log.match(/RangeError.*(\n +at .*)*\n +at work /g)?.length, 1, log)
  assert.match(log, /unlogged failed calls in the last 10s: 9/)
  const letter = (await consume(cluster, { topic: 'dead', groupId: 'reader' }).poll()).at(0)!
  assert.match(String(letter.details().metadata), /"location":"failures\.test\.mjs:\d+ in work"/)
})

void test('a traceback has the frames of the causes, without the value', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce('t', ['card 4111'])
  const [consumer, warnings] = [consume(cluster, { ...AUTO, stopAtEnd: true }), captureWarnings(t)]
  const charge = (value: Buffer) => new Error(`declined ${value}`)
  function bill({ value }: cursus.Record) {
    throw new cursus.PermanentError('not billed', { cause: new AggregateError([charge(value)]) })
  }
  await consumer.run(bill, { onFailure() {} })
  await cluster.waitFor(() => warnings.some((line) => line.includes('at bill')))
  assert.match(warnings.join('\n'), /\n +at bill .*\n +caused by:\n +at bill .*\n +caused by:\n +at charge /)
  assert.doesNotMatch(warnings.join('\n'), /card 4111/)
})

void test('an error that quotes a large batch is cut and redacted', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce(
    't',
    range(1000, 4000).map((number) => `secret\n${number}`),
  )
  const consumer = consume(cluster, AUTO)
  const run = consumer.runBatches(
    (batch) => Promise.reject(new Error(JSON.stringify([...batch].map(({ value }) => String(value))))),
    { maxRecords: 3000, maxWaitMs: TIMEOUT },
  )
  assert.equal((await failureOf(run)).batch?.length, 3000)
  const lastError = consumer.stats().lastError!
  assert.ok(lastError.includes('["<value>",') && !lastError.includes('secret') && lastError.length < 1500, lastError)
})

void test('a blocked event loop is named, and only a call that hangs times out', async (t) => {
  const cluster = await startCluster(t, { records: 17 })
  const [consumer, warnings, unblocked] = [consume(cluster, AUTO), captureWarnings(t), deferred()]
  const run = consumer.run(
    async ({ offset }, { signal }) => {
      if (offset === 15n) {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, SHORT_TIMEOUT + 100)
        unblocked.resolve()
      }
      await unblocked.promise
      await sleep(offset === 16n ? TIMEOUT : 30, undefined, { signal })
    },
    {
      ordering: 'none',
      handlerTimeoutMs: SHORT_TIMEOUT,
      unavailableOn: () => assert.fail('asked about a cancelled call'),
    },
  )
  assert.deepEqual([(await failureOf(run)).record?.offset, consumer.stats().handlerTimeouts], [16n, 1])
  await cluster.waitFor(() => warnings.some((line) => /blocked for a total of .* lower the concurrency/.test(line)))
})

void test('a hung call times out while a backlog of synchronous work keeps the event loop busy', async (t) => {
  const [workMs, handlerTimeoutMs] = [20, SHORT_TIMEOUT]
  const consumer = consume(await startCluster(t, { records: 400 }), AUTO)
  // A slow machine finishes fewer calls in the same time, so their number is a safe clock.
  let [finished, finishedAtTimeout] = [0, Infinity]
  const run = consumer.run(
    async ({ offset }, { signal }) => {
      if (offset === 0n) {
        await once(signal, 'abort')
        finishedAtTimeout = finished
      } else {
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, workMs)
        finished += 1
      }
    },
    { ordering: 'none', handlerTimeoutMs },
  )
  assert.deepEqual([(await failureOf(run)).record?.offset, consumer.stats().handlerTimeouts], [0n, 1])
  assert.ok(finishedAtTimeout * workMs <= 2 * handlerTimeoutMs, `${finishedAtTimeout} calls finished first`)
})
