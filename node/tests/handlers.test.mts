/** `run` and `runBatches`. The shared cases cover scheduling; these tests cover promises, signals and record memory. */

import assert from 'node:assert/strict'
import { getEventListeners, once } from 'node:events'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'

import { ClosedError, type HandlerContext, InvalidStateError, RebalancingError, TimedOutError } from 'cursus-consumer'
import { instrument } from 'cursus-consumer/opentelemetry'

import { committed, consume, deferred, failureOf, range, runNode, startCluster, TIMEOUT } from './support.mjs'

const AUTO = { enableAutoCommit: true }

for (const ordering of ['partition', 'key', 'none'] as const) {
  void test(`ordering by ${ordering} delivers each record intact, and copies it once`, async (t) => {
    const cluster = await startCluster(t, { partitions: 3 })
    const value = (partition: number, offset: number) => `${partition}/${offset}`.padEnd(20)
    const key = (offset: number) => (offset % 3 === 0 ? 'hot' : String(offset % 101).padStart(3, '0'))
    for (const partition of range(0, 3)) {
      await cluster.produce(
        't',
        range(0, 2000).map((i) => ({ key: key(i), value: value(partition, i) })),
        partition,
      )
    }
    const consumer = consume(cluster, { ...AUTO, fetchBatchSize: 700 })
    const [seen, buffers, last] = [new Set<string>(), new Set<ArrayBufferLike>(), new Map<string, number>()]
    const [limit, full] = [ordering === 'partition' ? 3 : 8, deferred()]
    let [running, peak] = [0, 0]
    await consumer.run(
      async (record) => {
        peak = Math.max(peak, ++running)
        // The first calls wait for each other. A slow machine starts only a few in each turn of the event loop.
        if (running === limit) full.resolve()
        else if (peak < limit) await full.promise
        const offset = Number(record.offset)
        if (offset % 7 === 0) await nextTurn()
        assert.equal(`${record.key}${record.value}`, key(offset) + value(record.partition, offset))
        const sequence = `${record.partition} ${{ partition: '', key: key(offset), none: offset }[ordering]}`
        assert.ok(offset > (last.get(sequence) ?? -1))
        last.set(sequence, offset)
        buffers.add(record.value.buffer)
        running -= 1
        if (seen.add(`${record.value}`).size === 6000) consumer.stop()
      },
      { ordering, concurrency: 8 },
    )
    assert.equal(peak, limit)
    assert.deepEqual([...(await cluster.committed('g', 't')).values()], [2000n, 2000n, 2000n])
    const copied = [...buffers].reduce((sum, buffer) => sum + buffer.byteLength, 0)
    assert.ok(copied < 2 * 6000 * 23 && buffers.size < 100, `${copied} bytes in ${buffers.size} chunks`)
  })
}

void test('records of very different sizes arrive intact', async (t) => {
  const cluster = await startCluster(t)
  const values = range(0, 600).map((i) => Buffer.alloc([3, 4, 300].includes(i) ? 2 ** 20 : i % 3, i))
  await cluster.produce('t', values)
  const consumer = consume(cluster, AUTO)
  const seen: Buffer[] = []
  await consumer.run((record) => {
    if (seen.push(record.value) === values.length) consumer.stop()
  })
  assert.ok(values.every((value, i) => value.equals(seen[i]!)))
})

void test('the last failure rejects the run with its record and cause, and a new run resumes there', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const consumer = consume(cluster, AUTO)
  const [cause, calls, { signal }] = [new Error('bad record'), [] as string[], new AbortController()]
  const run = consumer.run(
    (record, { attempt }) => {
      calls.push(`${record.value}#${attempt}`)
      record.value.fill('x')
      if (record.offset === 2n) throw cause
    },
    { maxRetries: 2, retryBackoffMs: 1, signal },
  )
  const error = await failureOf(run)
  assert.deepEqual(calls, ['0#1', '1#1', '2#1', '2#2', '2#3'])
  assert.deepEqual([`${error.record?.valueBytes}`, error.batch, error.attempts], ['2', undefined, 3])
  assert.equal(error.cause, cause)
  assert.doesNotMatch(JSON.stringify(error), /value/)
  assert.equal(getEventListeners(signal, 'abort').length, 0)
  await consumer.run((record) => {
    assert.equal(record.offset, 2n)
    consumer.stop()
  })
  assert.equal(await committed(cluster), 3)
})

void test('a record is committed only if its failure callback resolves', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const consumer = consume(cluster, AUTO)
  const reported: string[] = []
  const run = consumer.run((record) => Promise.reject(new Error(`bad ${record.value}`)), {
    async onFailure(record, cause) {
      await nextTurn()
      if (reported.push(`${record.offset} ${String(cause)}`) === 2) throw new Error('no dead-letter topic')
    },
  })
  assert.match(String((await failureOf(run)).cause), /no dead-letter topic/)
  assert.deepEqual(reported, ['0 Error: bad 0', '1 Error: bad 1'])
  await consumer.close()
  assert.equal(await committed(cluster), 1)
})

void test('a timeout aborts each attempt, and becomes the cause', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  const signals = new Set<AbortSignal>()
  const hang = async (_: unknown, { signal }: HandlerContext) => {
    await once(signal, 'abort')
    signals.add(signal)
  }
  const error = await failureOf(consumer.run(hang, { handlerTimeoutMs: 200, maxRetries: 1, retryBackoffMs: 1 }))
  assert.ok(error.cause instanceof TimedOutError)
  assert.deepEqual([signals.size, error.attempts], [2, 2])
  for (const { reason } of signals) assert.ok((reason as Error).cause instanceof TimedOutError, String(reason))
  const onFailure = (_: unknown, cause: unknown) => Promise.reject(new Error('callback failed', { cause }))
  const { cause } = await failureOf(consumer.run(hang, { handlerTimeoutMs: 200, onFailure }))
  assert.ok(cause instanceof Error && cause.cause instanceof TimedOutError)
})

void test('losing a partition aborts only the call in progress, and the run continues', async (t) => {
  const cluster = await startCluster(t, { records: 2 })
  const consumer = consume(cluster, { ...AUTO, heartbeatIntervalMs: 50 })
  const [contexts, events] = [[] as HandlerContext[], [] as string[]]
  for (const name of ['assigned', 'lost'] as const) consumer.on(name, () => events.push(name))
  await consumer.run(async (record, context) => {
    if (contexts.push(context) === 2) {
      await Promise.all([once(context.signal, 'abort'), cluster.expireMember('g', consumer.groupMetadata().member)])
    } else if (record.offset === 1n) consumer.stop()
  })
  assert.deepEqual(
    contexts.slice(0, 3).map(({ signal }) => signal.aborted),
    [false, true, false],
  )
  assert.ok((contexts[1]!.signal.reason as Error).cause instanceof RebalancingError)
  assert.deepEqual(events.slice(0, 3), ['assigned', 'lost', 'assigned'])
  assert.equal(await committed(cluster), 2)
})

void test('close abandons a stuck handler, whose signal is aborted on first use', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, AUTO)
  const [started, release, contexts] = [deferred(), deferred(), [] as HandlerContext[]]
  const run = consumer.run(async (_, context) => {
    if (contexts.push(context) === 1) return
    started.resolve()
    await release.promise
  })
  await started.promise
  await Promise.all([consumer.close(), run])
  const reason = contexts[1]!.signal.reason as unknown
  assert.ok(reason instanceof DOMException && reason.name === 'AbortError')
  assert.ok(reason.cause instanceof ClosedError)
  release.resolve()
  assert.equal(await committed(cluster), 1)
  assert.equal(contexts.length, 2)
  await assert.rejects(
    consumer.run(() => {}),
    ClosedError,
  )
})

void test('a stuck handler does not keep a stopped process alive', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const program = `import { Consumer } from 'cursus-consumer'
    const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
    const stop = new AbortController()
    await consumer.run(() => new Promise(() => stop.abort()), { signal: stop.signal, stopTimeoutMs: 100 })
    console.log(consumer.state)`
  const { code, out } = await runNode(program, String(cluster.brokers))
  assert.equal(code, 0, out)
  assert.match(out, /^closed$/m)
  assert.equal(await committed(cluster), 0)
})

void test("a listener's error rejects the run, and a listener cannot start one", async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  consumer.once('assigned', () => consumer.run(() => {}))
  await assert.rejects(
    consumer.run(() => {}),
    InvalidStateError,
  )
  assert.equal((await consumer.poll()).length, 1)
})

void test('a stop ends the run while a listener hangs, and close reports its later error', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  const release = deferred()
  consumer.on('revoked', () => release.promise.then(() => Promise.reject(new Error('listener failed'))))
  await consumer.run(() => consumer.stop({ timeoutMs: 500 }))
  release.resolve()
  await assert.rejects(consumer.close(), /listener failed/)
})

void test('handlers that block for a whole time slice yield to the event loop after each call', async (t) => {
  const consumer = consume(await startCluster(t, { records: 60 }), AUTO)
  let [calls, sinceTurn, longest] = [0, 0, 0]
  await consumer.run(
    () => {
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3)
      longest = Math.max(longest, ++sinceTurn)
      setImmediate(() => (sinceTurn = 0))
      if (++calls === 60) consumer.stop()
    },
    { ordering: 'none', concurrency: 30 },
  )
  assert.ok(longest <= 10, `${longest} calls in one turn of the event loop`)
})

void test('runBatches limits its batches, and reports a failed one', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, { ...AUTO, valueDeserializer: Number })
  const seen: number[][] = []
  const run = consumer.runBatches(
    (batch) => {
      if (seen.push(batch.values()) === 3) throw new Error('bad batch')
    },
    { maxRecords: 4, maxWaitMs: 20 },
  )
  const error = await failureOf(run)
  assert.deepEqual(seen, [range(0, 4), range(4, 8), [8, 9]])
  assert.deepEqual(error.batch?.values(), [8, 9])
  await consumer.close()
  assert.equal(await committed(cluster), 8)
})

void test('invalid options are rejected by name, and unlimited ones are accepted', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), AUTO)
  const stop = () => consumer.stop()
  const invalid: [object, RegExp][] = [
    [{ concurency: 1 }, /TypeError: unknown option concurency/],
    [{ concurrency: 0 }, /InvalidArgumentError: concurrency=0/],
    [{ maxPending: 1.5 }, /maxPending=1.5 .* whole number/],
    [{ maxRetries: '3' }, /TypeError: maxRetries must be a number/],
    [{ ordering: 'keys' }, /InvalidArgumentError: .*keys.*partition/],
    [{ handlerTimeoutMs: NaN }, /handlerTimeoutMs=NaN/],
    [{ maxWaitMs: -1 }, /maxWaitMs=-1/],
    [{ deadLetterTopic: 5 }, /TypeError: deadLetterTopic must be a string/],
    [{ deadLetterTopic: '' }, /InvalidArgumentError: .*deadLetterTopic/],
    [{ deadLetterTopic: 't' }, /InvalidArgumentError: .*deadLetterTopic/],
    [{ maxConsecutiveFailures: -1 }, /maxConsecutiveFailures=-1/],
    [{ splitOnFailure: 'yes' }, /TypeError: splitOnFailure must be a boolean/],
    [{ onFailure: true }, /onFailure must be a function/],
    [{ signal: new AbortController() }, /signal must be an AbortSignal/],
  ]
  for (const [options, message] of invalid) await assert.rejects(consumer.runBatches(stop, options), message)
  await assert.rejects(consumer.run({ eachMessage: stop } as never), /the handler must be a function/)
  await assert.rejects(consumer.run(stop, { splitOnFailure: true } as never), /unknown option splitOnFailure/)
  const names = [
    'concurrency',
    'maxConsecutiveFailures',
    'maxRetries',
    'maxRetryBackoffMs',
    'handlerTimeoutMs',
    'maxRecords',
  ]
  await consumer.runBatches(stop, Object.fromEntries(names.map((name) => [name, Infinity])))
})

void test('waiting for other synchronous calls does not count towards the timeout', async (t) => {
  const cluster = await startCluster(t, { partitions: 1 })
  await cluster.fill('t', 80, 1)
  const consumer = consume(cluster, AUTO)
  let calls = 0
  const block = () => {
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 50)
    if (++calls === 80) consumer.stop()
  }
  await consumer.run(block, { ordering: 'none', concurrency: 80, handlerTimeoutMs: 2500 })
  assert.equal(calls, 80)
})

void test('work that a handler returns without finishing it is not committed', async (t) => {
  const cluster = await startCluster(t, { partitions: 1 })
  await cluster.fill('t', 3, 1)
  const consumer = consume(cluster, AUTO)
  await assert.rejects(
    consumer.run(function* () {}),
    /generator function/,
  )
  await assert.rejects(
    consumer.run(() => {}, { handlerTimeoutMs: 600_000 }),
    /maxPollIntervalMs/,
  )
  const failure = await failureOf(consumer.run(() => [Promise.reject(new Error('late'))]))
  assert.equal(failure.record?.offset, 0n)
})

void test('no handler starts after an assigned listener has thrown', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, AUTO)
  consumer.on('assigned', () => {
    throw new Error('listener failed')
  })
  await consumer.start()
  await cluster.waitFor(() => consumer.stats().bufferedBytes > 0, { timeoutMs: TIMEOUT })
  let calls = 0
  await assert.rejects(
    consumer.run(() => calls++),
    /listener failed/,
  )
  assert.equal(calls, 0)
})

function* generator() {}
async function* asyncGenerator() {}
/** Has the two methods by which libraries recognise each other's observables. */
function observable() {
  return { subscribe() {}, '@@observable': observable }
}

void test('a listener that returns a generator or an observable rejects the poll', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  for (const lazy of [generator, observable, () => Promise.resolve(observable())]) {
    const consumer = consume(cluster).on('assigned', lazy)
    await assert.rejects(consumer.poll(), /TypeError: a listener for assigned returned/)
    await consumer.close()
  }
})

for (const spans of [false, true]) {
  void test(`a returned generator or observable ends the run without a commit, with spans: ${spans}`, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, AUTO)
    instrument(consumer, { spans })
    const expected = { name: 'TypeError', message: /unfinished generator.*lastValueFrom/ }
    const onFailure = () => consumer.stop()
    const nested = [() => [generator()], () => [Promise.resolve(generator())], () => [observable()]]
    for (const lazy of [generator, asyncGenerator, observable, ...nested]) {
      const handler = () => lazy()
      await assert.rejects(consumer.run(handler, { onFailure }), expected)
      await assert.rejects(consumer.runBatches(handler, { onFailure }), expected)
      await assert.rejects(
        consumer.run(() => assert.fail(), { onFailure: handler }),
        expected,
      )
    }
    assert.equal((await consumer.poll()).at(0)?.offset, 0n)
    assert.ok(!(await committed(cluster)))
  })

  void test(`a returned error or rejection fails the call, with spans: ${spans}`, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, AUTO)
    instrument(consumer, { spans })
    const cause = new Error('returned')
    const fail = () => Promise.reject(cause)
    const caught = () => fail().catch((error: unknown) => error)
    for (const handler of [
      () => cause,
      caught,
      () => Promise.allSettled([Promise.resolve(), fail()]),
      () => Promise.allSettled([caught()]),
      () => Promise.all([Promise.resolve(), caught()]),
      () => [1, caught()],
      () => [Promise.allSettled([fail()])],
    ]) {
      assert.equal((await failureOf(consumer.run(handler))).cause, cause)
      assert.equal((await failureOf(consumer.runBatches(handler))).cause, cause)
      const failed = await failureOf(consumer.run(() => assert.fail(), { maxRetries: 0, onFailure: handler }))
      assert.equal(failed.cause, cause)
    }
    // eslint-disable-next-line @typescript-eslint/prefer-promise-reject-errors
    const rejectedWithText = () => Promise.allSettled([Promise.reject('no error object')])
    assert.equal((await failureOf(consumer.run(rejectedWithText))).cause, 'no error object')
    assert.equal(await committed(cluster), 0)
  })

  void test(`results that only resemble a failure are committed, with spans: ${spans}`, async (t) => {
    const results = [
      await Promise.allSettled([Promise.resolve(1)]),
      { status: 'rejected', reason: 'fraud' },
      [{ id: 7, status: 'rejected', reason: 'fraud' }],
      { name: 'Error', message: 'a row' },
      [Object.create(Object.defineProperty({}, 'status', { get: () => assert.fail() })) as object],
      new Map([[1, new Error('noted')]]),
      new Set([new Error('noted')]),
    ]
    const cluster = await startCluster(t, { records: results.length })
    const consumer = consume(cluster, { stopAtEnd: true })
    instrument(consumer, { spans })
    await consumer.run(({ offset }) => results[Number(offset)])
    assert.equal(await committed(cluster), results.length)
  })

  void test(`promises in a returned collection are awaited, with spans: ${spans}`, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, AUTO)
    instrument(consumer, { spans })
    const cause = new Error('late')
    const fail = () => nextTurn().then(() => Promise.reject(cause))
    for (const handler of [
      () => new Set([fail()]),
      () => new Set([undefined, fail()]),
      () => new Map([[1, fail()]]),
      () => new Map([[1, [fail()]]]),
      () => [1, [fail()]],
      () => [Promise.resolve([fail()])],
      () => [{ then: (_: unknown, reject: (error: Error) => void) => reject(cause) }],
    ]) {
      assert.equal((await failureOf(consumer.run(handler))).cause, cause)
    }
    const cyclic: unknown[] = [null, new Set([1])]
    cyclic.push(cyclic, Promise.resolve(cyclic))
    await consumer.run(() => (consumer.stop(), cyclic))
    assert.equal(await committed(cluster), 1)
  })
}

void test('calls that block the thread starve no partition', async (t) => {
  const cluster = await startCluster(t, { partitions: 3, records: 300 })
  const consumer = consume(cluster, AUTO)
  await consumer.start()
  await cluster.waitFor(() => [...consumer.stats().partitions.values()].every(({ fetched }) => fetched === 100n))
  const seen: number[] = []
  await consumer.run(({ partition }) => {
    // Use up the time slice, so that every call is followed by a yield to the event loop.
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 3)
    if (seen.push(partition) === 90) consumer.stop()
  })
  assert.deepEqual(new Set(seen.slice(70)), new Set([0, 1, 2]))
})
