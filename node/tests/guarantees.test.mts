/** The guarantees that hold in every way to consume. Each test is a table with a row for each way. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test, type TestContext } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import {
  type Consumer,
  PermanentError,
  type Record,
  type RecordStream,
  RetryAfterError,
  UnavailableError,
} from 'cursus-consumer'

import {
  committed,
  consume,
  deferred,
  failureOf,
  produce,
  range,
  SHORT_TIMEOUT,
  startCluster,
  TIMEOUT,
} from './support.mjs'
import { ALL_WAYS, HANDLERS, type Way } from './ways.mjs'

/** Runs a test's rows concurrently. */
function table<T>(title: string, rows: { [name: string]: T }, check: (t: TestContext, row: T) => Promise<void>): void {
  void test(title, { concurrency: true }, async (t) => {
    const entries = Object.entries(rows)
    await Promise.all(entries.map(([name, row]) => t.test(name, { timeout: TIMEOUT }, (t) => check(t, row))))
  })
}

async function startJob(t: TestContext, way: Way, records: number) {
  const cluster = await startCluster(t, { brokers: 1, records })
  return { cluster, consumer: consume(cluster, { ...way.settings, stopAtEnd: true }) }
}

/** Returns a function that throws each error in one call, and then succeeds. */
function failWith(errors: unknown[]): () => void {
  const remaining = [...errors]
  return () => {
    if (remaining.length > 0) throw remaining.shift()
  }
}

/** Matches an error, or the error of a run that it has ended. */
function causedBy(expected: Error): (error: Error) => boolean {
  return (error) => error === expected || error.cause === expected
}

const broken = new Error('the sink is broken')
const wrap = (cause: unknown, message = 'cannot save') => new Error(message, { cause })
const outage = new UnavailableError('down')

function cycle(): Error {
  const inner = new Error('inner')
  inner.cause = wrap(inner)
  return inner
}

const WRAPPED_OUTAGES = [
  wrap(outage),
  wrap(wrap(wrap(wrap(wrap(outage))))),
  new AggregateError([new Error('other'), new PermanentError('bad'), cycle(), wrap(outage)]),
  wrap(new AggregateError([...range(0, 2000), wrap(outage)])),
]

table('a wrapped outage costs no record', ALL_WAYS, async (t, way) => {
  const { cluster, consumer } = await startJob(t, way, 4)
  const fail = failWith(WRAPPED_OUTAGES)
  const written = new Set<number>()
  const sink = ({ offset }: Record) => {
    if (offset === 1n) fail()
    written.add(Number(offset))
  }
  // A loop or stream ends with its sink's error, and the program starts another.
  for (let hasEnded = false; !hasEnded;) {
    try {
      await way.consume(consumer, sink, { retryBackoffMs: 1, onFailure() {} })
      hasEnded = true
    } catch (error) {
      assert.ok(WRAPPED_OUTAGES.includes(error as Error), String(error))
    }
  }
  await consumer.close()
  assert.deepEqual([written, await committed(cluster), consumer.reachedEnd], [new Set(range(0, 4)), 4, true])
})

table('a wrapped outage in onFailure does not end the run', HANDLERS, async (t, way) => {
  const { cluster, consumer } = await startJob(t, way, 1)
  const onFailure = t.mock.fn(failWith(WRAPPED_OUTAGES))
  await way.consume(consumer, () => Promise.reject(new PermanentError('bad')), { retryBackoffMs: 1, onFailure })
  assert.deepEqual([onFailure.mock.callCount(), await committed(cluster)], [WRAPPED_OUTAGES.length + 1, 1])
})

table('a wrapped outage keeps its longest delay', HANDLERS, async (t, way) => {
  const { consumer } = await startJob(t, way, 1)
  const outages = [undefined, 1, 100, 2].map((delayMs) => new UnavailableError('busy', { delayMs }))
  const start = performance.now()
  await way.consume(consumer, failWith([wrap(new AggregateError(outages))]), { retryBackoffMs: 2 * TIMEOUT })
  assert.ok(performance.now() - start >= 100)
})

table('permanentOn hides only the outages behind an error that it classifies', HANDLERS, async (t, way) => {
  const { cluster, consumer } = await startJob(t, way, 1)
  const fail = failWith([
    new AggregateError([new RangeError('permanent', { cause: outage }), wrap(outage)]),
    wrap(new RangeError('both match', { cause: outage })),
    wrap(wrap(outage, 'unexpected')),
  ])
  const unavailableOn = (error: unknown) => (error as Error).message === 'both match'
  const permanentOn = (error: unknown) => {
    assert.notEqual((error as Error).message, 'unexpected')
    return error instanceof RangeError
  }
  await way.consume(consumer, fail, { maxRetries: 0, retryBackoffMs: 1, unavailableOn, permanentOn })
  assert.deepEqual([consumer.stats().handlerFailures, await committed(cluster)], [3, 1])
})

table('no other error becomes an outage or changes its class', HANDLERS, async (t, way) => {
  const { consumer } = await startJob(t, way, 1)
  const endless = (): object => Object.defineProperty({}, 'cause', { get: endless })
  const permanentOn = (error: unknown) => error instanceof RangeError
  const attemptsByError = new Map<unknown, number>([
    [new PermanentError('gave up', { cause: outage }), 1],
    [new RangeError('matches permanentOn', { cause: outage }), 1],
    [new RetryAfterError(1, 'early', { cause: outage }), 2],
    [wrap(new PermanentError('gave up', { cause: outage })), 2],
    [wrap(new RangeError('matches permanentOn', { cause: outage })), 2],
    [new AggregateError([wrap(new RangeError('matches permanentOn', { cause: wrap(outage) }))]), 2],
    [wrap(new RetryAfterError(2 * TIMEOUT)), 2],
    [Object.assign(new Error('not a cause'), { previous: outage }), 2],
    [cycle(), 2],
    [endless(), 2],
    [Object.defineProperty(new Error('unreadable'), 'cause', { get: () => assert.fail() }), 2],
  ])
  const options = { maxRetries: 1, retryBackoffMs: 1, permanentOn }
  for (const [error, attempts] of attemptsByError) {
    const fail = () => Promise.reject(error as Error)
    assert.equal((await failureOf(way.consume(consumer, fail, options))).attempts, attempts)
    assert.equal((await failureOf(way.consume(consumer, fail, { ...options, onFailure: fail }))).cause, error)
  }
})

async function hang(t: TestContext, way: Way, records: number): Promise<void> {
  const cluster = await startCluster(t, { brokers: 1, records })
  const consumer = consume(cluster, { ...way.settings, maxPollIntervalMs: SHORT_TIMEOUT })
  const released = deferred()
  const sink = t.mock.fn(() => released.promise)
  const ended = Promise.allSettled([way.consume(consumer, sink)])
  if (way.readsAhead) {
    // Until its buffer is full, the program waits for records like one that collects a chunk.
    await cluster.waitFor(() => sink.mock.callCount() > 0 && !consumer.health().ready)
    await produce(cluster, 20)
  }
  await cluster.waitFor(() => sink.mock.callCount() > 0 && !consumer.health().live)
  released.resolve()
  await consumer.close()
  await ended
}

async function workSlowly(t: TestContext, way: Way): Promise<void> {
  const cluster = await startCluster(t, { brokers: 1, records: 60 })
  const consumer = consume(cluster, { ...way.settings, maxPollIntervalMs: SHORT_TIMEOUT, stopAtEnd: true })
  await way.consume(consumer, async () => {
    await sleep(SHORT_TIMEOUT / 55)
    assert.ok(consumer.health().live)
  })
}

table('a hung program stops being live, and a slow one does not', ALL_WAYS, async (t, way) => {
  await Promise.all([hang(t, way, 1), hang(t, way, 40), workSlowly(t, way)])
})

table('a job whose last record fails is not complete', ALL_WAYS, async (t, way) => {
  const { cluster, consumer } = await startJob(t, way, 5)
  const sink = async ({ offset }: Record) => {
    if (offset < 4n) return
    await sleep(50)
    throw broken
  }
  await assert.rejects(way.consume(consumer, sink), causedBy(broken))
  await consumer.close()
  assert.deepEqual([consumer.reachedEnd, await committed(cluster)], [false, 4])
})

table('a program that fails commits no record that it never saw', ALL_WAYS, async (t, way) => {
  const cluster = await startCluster(t, { brokers: 1, records: 20 })
  const seen = new Set<number>()
  for (const last of [2, 5]) {
    const consumer = consume(cluster, way.settings)
    const sink = ({ offset }: Record) => {
      seen.add(Number(offset))
      if (Number(offset) === last) throw broken
    }
    await assert.rejects(way.consume(consumer, sink), causedBy(broken))
    await assert.rejects(way.consume(consumer, sink), causedBy(broken))
    await consumer.close()
    assert.ok((await committed(cluster)) <= last)
    assert.deepEqual([...seen], range(0, last + 1))
  }
})

type Source = AsyncIterable<Record | Iterable<Record>>

/** Each row returns a function that resumes reading. */
const RESUMED: { [name: string]: [commitMode: 'auto' | 'ack', (consumer: Consumer) => () => Source] } = {
  'record loop': ['auto', (consumer) => () => consumer],
  'batch loop': ['auto', (consumer) => () => consumer.batches({ maxRecords: 2 })],
  'one iterator': [
    'auto',
    (consumer) => {
      const records = consumer.records()
      return () => records
    },
  ],
  'one Node stream': [
    'ack',
    (consumer) => {
      const stream = consumer.stream()
      return () => stream.iterator({ destroyOnReturn: false })
    },
  ],
  'Node stream with take': ['ack', (consumer) => () => consumer.stream().take(3)],
  'web stream': ['ack', (consumer) => () => Readable.toWeb(consumer.stream())],
}

table('reading again after a break commits no record that was never seen', RESUMED, async (t, [commitMode, open]) => {
  const cluster = await startCluster(t, { brokers: 1, records: 40 })
  const consumer = consume(cluster, { commitMode, enableAutoCommit: null })
  const resume = open(consumer)
  const seen = new Set<number>()
  for (let round = 0; round < 4; round++) {
    let taken = 0
    for await (const item of resume()) {
      for (const { offset } of Symbol.iterator in item ? item : [item]) seen.add(Number(offset))
      if (commitMode === 'ack') consumer.ack(item)
      taken += 1
      if (taken === 3) break
    }
  }
  await consumer.close()
  const offset = await committed(cluster)
  assert.ok(offset > 0 && offset <= seen.size, `${offset} records are committed`)
  assert.deepEqual([...seen], range(0, seen.size))
})

table("a dead letter says why, without the record's value", HANDLERS, async (t, way) => {
  const value = 'card 4111'.padEnd(900, '#')
  const reason = new Error(`duplicate key ${value}`)
  // Wherever a message is cut, one of these has the value there.
  const wrappers = range(0, 10).map((i) => wrap(reason, `${'x'.repeat(i * 500)} ${value} ${'y'.repeat(1000)}`))
  const errors = [reason, ...wrappers, wrap(wrappers[9], 'z'.repeat(10_000)), new AggregateError(wrappers)]
  const cluster = await startCluster(t, { brokers: 1 })
  await cluster.createTopic('dead', 1)
  await cluster.produce('t', Array<string>(errors.length).fill(value))
  const consumer = consume(cluster, { ...way.settings, stopAtEnd: true, maxPollRecords: 1 })
  const sink = ({ offset }: Record) => Promise.reject(errors[Number(offset)]!)
  await way.consume(consumer, sink, { deadLetterTopic: 'dead', maxConsecutiveFailures: errors.length })
  const causes = []
  for await (const record of consume(cluster, { topic: 'dead', groupId: 'reader', stopAtEnd: true })) {
    causes.push(record.deadLetter()!.cause)
  }
  assert.equal(causes.length, errors.length)
  for (const cause of causes) {
    assert.match(cause, /Error: duplicate key <value>/)
    assert.doesNotMatch(cause, /card|#/)
  }
})

type Collect = (stream: RecordStream) => Promise<Record[]>

const COLLECTORS: { [name: string]: Collect } = {
  'Node stream': (stream) => stream.toArray() as Promise<Record[]>,
  async 'web stream'(stream) {
    const records: Record[] = []
    for await (const record of Readable.toWeb(stream)) records.push(record as Record)
    return records
  },
}

table('a job is complete only if its last chunk is acknowledged', COLLECTORS, async (t, collect) => {
  const cluster = await startCluster(t, { brokers: 1, records: 5 })
  for (const outcome of ['nack', 'drop', 'ack'] as const) {
    const consumer = consume(cluster, { commitMode: 'ack', stopAtEnd: true })
    const records = await collect(consumer.stream())
    if (outcome !== 'drop') consumer[outcome](records)
    await consumer.close({ timeoutMs: outcome === 'drop' ? 200 : TIMEOUT })
    const expected = outcome === 'ack' ? [true, 5] : [false, 0]
    assert.deepEqual([consumer.reachedEnd, await committed(cluster)], expected, outcome)
  }
})

const WAITS: { [name: string]: (consumer: Consumer) => Promise<unknown> } = {
  poll: (consumer) => consumer.poll(),
  'record loop': (consumer) => consumer.records().next(),
}

table('a pending wait does not keep a blocked event loop live', WAITS, async (t, wait) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster, { maxPollIntervalMs: 200, heartbeatIntervalMs: 50 })
  await consumer.start()
  const waiting = wait(consumer).catch(() => undefined)
  await sleep(10)
  const deadline = performance.now() + TIMEOUT / 2
  const cell = new Int32Array(new SharedArrayBuffer(4))
  while (consumer.health().live && performance.now() < deadline) Atomics.wait(cell, 0, 0, 20)
  assert.equal(consumer.health().live, false)
  await consumer.close()
  await waiting
})
