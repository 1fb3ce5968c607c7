/** Rebalances and their listeners. */

import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { scheduler } from 'node:timers/promises'

import {
  type Consumer,
  InvalidStateError,
  RebalancingError,
  type RunOptions,
  TopicPartition,
  UnavailableError,
} from 'cursus-consumer'

import { committed, consume, deferred, produce, startCluster, TIMEOUT } from './support.mjs'

void test('a rebalance rejects one poll, and earlier records cannot be committed', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 10 })
  const consumer = consume(cluster, { heartbeatIntervalMs: 50 })
  const batch = await consumer.poll()
  const other = consume(cluster, { heartbeatIntervalMs: 50 })
  await other.start()
  let error: unknown
  // Polls return records until the consumer notices the rebalance.
  while (error === undefined) await consumer.poll().catch((thrown: unknown) => (error = thrown))
  assert.ok(error instanceof RebalancingError)
  assert.deepEqual([error.code, error.number, error.retryable, error.fatal], ['ERR_REBALANCING', 5, true, false])
  assert.deepEqual([...error.stale].sort(), [new TopicPartition('t', 0), new TopicPartition('t', 1)])
  await assert.rejects(consumer.commit(batch), RebalancingError)
  assert.equal(batch.owned().length, 0)
  await consumer.poll()
})

void test('listeners are awaited in order, before the first record of the new assignment', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster)
  const events: string[] = []
  consumer.once('assigned', async function (this: unknown, partitions) {
    assert.equal(this, consumer)
    events.push(`assigned ${partitions.join()}`)
    await new Promise((resolve) => setTimeout(resolve, 20))
    consumer.seek(partitions[0]!, 6)
    events.push('sought')
  })
  consumer.on('assigned', () => events.push('the next one'))
  consumer.on('revoked', (partitions) => events.push(`revoked ${partitions.join()}`))
  const batch = await consumer.poll()
  assert.equal(batch.at(0)!.offset, 6n)
  await consumer.close()
  assert.deepEqual(events, ['assigned t-0', 'sought', 'the next one', 'revoked t-0'])
})

void test('polling inside a listener is rejected', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const loop = consumer[Symbol.asyncIterator]()
  const refused: unknown[] = []
  consumer.on('assigned', async () => {
    for (const call of [() => consumer.poll(), () => consumer.batches().next(), () => loop.next()]) {
      await Promise.resolve()
      await call().catch((error: unknown) => refused.push(error))
    }
    // Any other call may be made.
    assert.deepEqual([...(await consumer.lag()).values()], [3n])
  })
  assert.equal((await loop.next()).done, false)
  assert.equal(refused.length, 3)
  for (const error of refused) assert.ok(error instanceof InvalidStateError && error.message.includes('inside'))
  assert.equal((await consumer.poll()).length, 2)
})

void test('aborting a poll during a listener loses neither a record nor its error', async (t) => {
  const warn = t.mock.method(process, 'emitWarning')
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const abort = new AbortController()
  let proceed = () => {}
  consumer.once('assigned', async () => {
    abort.abort(new Error('enough'))
    await new Promise<void>((resolve) => (proceed = resolve))
    throw new Error('too late')
  })
  await assert.rejects(consumer.poll({ signal: abort.signal }), /^Error: enough$/)
  assert.equal((await consumer.poll({ timeoutMs: 0 })).length, 0, 'others wait until the listener has returned')
  proceed()
  assert.equal((await consumer.poll()).length, 3)
  await cluster.waitFor(() => warn.mock.callCount() > 0)
  assert.deepEqual(warn.mock.calls[0]!.arguments, [
    'a listener failed after its poll was aborted: Error: too late',
    { type: 'CursusWarning', code: 'CURSUS_LISTENER_FAILED' },
  ])
})

const HONOURING_LISTENERS: Record<string, (signal: AbortSignal) => Promise<unknown>> = {
  'an AbortError': (signal) => scheduler.wait(TIMEOUT, { signal }),
  'the reason': (signal) => scheduler.wait(TIMEOUT, { signal }).catch(signal.throwIfAborted.bind(signal)),
  'a wrapped error': (signal) =>
    scheduler.wait(TIMEOUT, { signal }).catch(() => {
      throw new Error('the query failed', { cause: signal.reason })
    }),
}

for (const [error, listener] of Object.entries(HONOURING_LISTENERS)) {
  for (const timesOut of [false, true]) {
    const poll = timesOut ? 'a poll that has timed out' : 'its poll'
    void test(`a shutdown is silent if a listener honours the signal of ${poll} with ${error}`, async (t) => {
      const warn = t.mock.method(process, 'emitWarning')
      const cluster = await startCluster(t, { records: 3 })
      const consumer = consume(cluster)
      const shutdown = new AbortController()
      const { signal } = shutdown
      const started = deferred()
      consumer.on('assigned', () => {
        started.resolve()
        return listener(signal)
      })
      await consumer.start()

      const polled = consumer.poll({ signal, timeoutMs: timesOut ? 0 : TIMEOUT })
      await (timesOut ? polled : started.promise)
      shutdown.abort(new Error('enough'))
      if (!timesOut) await assert.rejects(polled, /enough/)
      await consumer.close()
      await scheduler.yield()
      assert.equal(warn.mock.callCount(), 0)
    })
  }
}

for (const next of ['poll', 'close']) {
  void test(`a flush that fails after its poll was aborted is not committed by the next ${next}`, async (t) => {
    const warn = t.mock.method(process, 'emitWarning', () => {})
    const cluster = await startCluster(t, { cooperativeGroups: true, partitions: 2, records: 10 })
    const settings = { groupProtocol: 'cooperative', heartbeatIntervalMs: 50 } as const
    const consumer = consume(cluster, settings)
    const abort = new AbortController()
    const mayFail = deferred()
    consumer.on('revoked', async () => {
      if (abort.signal.aborted) return
      abort.abort(new Error('enough'))
      await mayFail.promise
      throw new Error('the disk is full')
    })
    for (let count = 0; count < 10;) count += (await consumer.poll()).length
    const aborted = assert.rejects(consumer.poll({ signal: abort.signal }), /enough/)
    await consume(cluster, settings).start()
    await aborted

    mayFail.resolve()
    if (next === 'poll') await assert.rejects(consumer.poll(), /the disk is full/)
    await consumer.close()
    assert.equal((await cluster.committed('g', 't')).size, 0)
    const warnings = warn.mock.calls.map((call) => String(call.arguments[0]))
    assert.equal(warnings.filter((warning) => warning.startsWith('a listener failed')).length, 1)
  })
}

void test('a flush that fails with an AbortError of its own after an abort rejects the next poll', async (t) => {
  const cluster = await startCluster(t, { cooperativeGroups: true, partitions: 2, records: 10 })
  const settings = { groupProtocol: 'cooperative', heartbeatIntervalMs: 50 } as const
  const consumer = consume(cluster, settings)
  const abort = new AbortController()
  const timeout = new AbortController()
  consumer.once('revoked', () => {
    abort.abort(new Error('enough'))
    return scheduler.wait(TIMEOUT, { signal: timeout.signal })
  })
  for (let count = 0; count < 10;) count += (await consumer.poll()).length
  const aborted = assert.rejects(consumer.poll({ signal: abort.signal }), /enough/)
  await consume(cluster, settings).start()
  await aborted

  timeout.abort()
  await assert.rejects(consumer.poll(), { name: 'AbortError' })
})

void test('a listener commits its flush after its poll is aborted', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, { commitMode: 'manual' })
  const abort = new AbortController()
  const mayEnd = deferred()
  consumer.on('revoked', async () => {
    abort.abort()
    await mayEnd.promise
    await consumer.commit({ 0: 10 })
  })
  for (let count = 0; count < 10;) count += (await consumer.poll()).length
  consumer.stop()
  await assert.rejects(consumer.poll({ signal: abort.signal }), { name: 'AbortError' })

  const early = await committed(cluster)
  mayEnd.resolve()
  assert.equal(early, 0)
  await cluster.waitFor(async () => (await committed(cluster)) === 10)
})

void test('a run ends if the listener of an earlier poll fails', async (t) => {
  const consumer = consume(await startCluster(t, { records: 10 }), { stopAtEnd: true })
  const abort = new AbortController()
  const mayFail = deferred()
  consumer.once('assigned', async () => {
    abort.abort()
    await mayFail.promise
    abort.signal.throwIfAborted()
  })
  await assert.rejects(consumer.poll({ signal: abort.signal }), { name: 'AbortError' })

  let handled = 0
  const run = consumer.run(() => void (handled += 1), { signal: AbortSignal.timeout(TIMEOUT) })
  await scheduler.yield()
  mayFail.resolve()
  await assert.rejects(run, { name: 'AbortError' })
  assert.equal(handled, 0)

  await consumer.run(() => void (handled += 1))
  assert.equal(handled, 10)
})

void test('a listener error rejects the poll and loses no record', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  consumer.once('assigned', () => Promise.reject(new Error('not today')))
  await assert.rejects(consumer.poll(), /^Error: not today$/)
  assert.equal((await consumer.poll()).length, 3)
})

void test('a listener may close the consumer', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  consumer.on('assigned', () => consumer.close())
  let records = 0
  for await (const record of consumer) records += Number(record.offset >= 0n)
  assert.deepEqual([records, consumer.state], [0, 'closed'])
})

void test('a loop continues across rebalances', async (t) => {
  const cluster = await startCluster(t, { partitions: 4 })
  const consumer = consume(cluster, { heartbeatIntervalMs: 50, enableAutoCommit: true, autoCommitIntervalMs: 10 })
  const seen = new Set<string>()
  const loop = (async () => {
    for await (const record of consumer) {
      seen.add(record.value.toString())
      if (seen.size === 60) break
    }
  })()
  await produce(cluster, 30)
  await cluster.waitFor(() => seen.size === 30)
  const other = consume(cluster, { heartbeatIntervalMs: 50 })
  await other.start()
  await other.close()
  await cluster.produce(
    't',
    Array.from({ length: 30 }, (_, i) => `more ${i}`),
  )
  await loop
  assert.equal(seen.size, 60)
})

void test('a busy loop with listeners continues across rebalances', async (t) => {
  const cluster = await startCluster(t, { partitions: 2 })
  await cluster.fill('t', 100_000, 10)
  const consumer = consume(cluster, { heartbeatIntervalMs: 20, maxPollRecords: 10 })
  let [events, isOver] = [0, false]
  consumer.on('assigned', () => (events += 1))
  consumer.on('revoked', () => Promise.resolve())
  const loop = (async () => {
    for await (const record of consumer) {
      if (isOver) break
      if (record.offset < 40_000n) continue
      try {
        consumer.seek(record, 0)
      } catch (error) {
        assert.ok(error instanceof RebalancingError, 'only a concurrent rebalance may fail the call')
      }
    }
  })()
  for (const round of [1, 2, 3]) {
    const [other, before] = [consume(cluster, { consumerId: `other-${round}` }), events]
    await other.start()
    await cluster.waitFor(() => events > before)
    await other.close()
  }
  isOver = true
  await loop
})

void test('a listener can end its own loop without losing events', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const loop = consumer[Symbol.asyncIterator]()
  let events = 0
  consumer.on('assigned', async () => {
    events += 1
    await loop.return!()
    await new Promise((resolve) => setTimeout(resolve, 10))
  })
  assert.deepEqual(await loop.next(), { done: true, value: undefined })
  assert.equal((await consumer.poll()).length, 3)
  assert.equal(events, 1)
})

void test('listeners work after removeAllListeners', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  consumer.removeAllListeners()
  const events: string[] = []
  consumer.prependOnceListener('assigned', (partitions) => events.push(`first ${partitions.join()}`))
  consumer.addListener('assigned', () => events.push('second'))
  await consumer.poll()
  assert.deepEqual(events, ['first t-0', 'second'])
})

void test('work started by a listener may poll after the listener returns', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  let begun: Promise<number> | undefined
  let isOtherListenerRunning = false
  consumer.once('assigned', () => {
    begun = (async () => {
      await cluster.waitFor(() => isOtherListenerRunning)
      return (await consumer.poll()).length
    })()
  })
  const first = await consumer.poll({ maxRecords: 1 })
  // This re-enables async context tracking, while the earlier work still has the first listener's context.
  const other = consume(cluster, { groupId: 'other' })
  other.on('assigned', async () => {
    isOtherListenerRunning = true
    assert.equal(await begun, 2)
  })
  await other.poll()
  assert.equal(first.length, 1)
})

void test('an undelivered rebalance event passes to the next loop', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const events: string[] = []
  consumer.on('assigned', (partitions) => events.push(partitions.join()))
  await consumer.start()
  const loop = consumer[Symbol.asyncIterator]()
  const [step] = [loop.next(), loop.return!()]
  await step
  assert.equal((await consumer.poll({ timeoutMs: 5000 })).length, 3)
  assert.deepEqual(events, ['t-0'])
})

void test('poll keeps its timeout while a listener waits, and the next poll gets its error', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  let fail: (error: Error) => void = () => {}
  consumer.once('assigned', () => new Promise((_, reject) => (fail = reject)))
  await consumer.start()
  for (const timeoutMs of [20, 0, 20]) assert.equal((await consumer.poll({ timeoutMs })).length, 0)
  fail(new Error('late'))
  await assert.rejects(consumer.poll(), /^Error: late$/)
  assert.equal((await consumer.poll()).length, 3)
})

for (const waiting of ['assigned', 'revoked'] as const) {
  void test(`close keeps its timeout while a listener for ${waiting} waits, and loses no event`, async (t) => {
    const cluster = await startCluster(t)
    const consumer = consume(cluster)
    const finished: string[] = []
    let release = () => {}
    for (const event of ['assigned', 'revoked'] as const) {
      consumer.on(event, async () => {
        if (event === waiting) await new Promise<void>((resolve) => (release = resolve))
        finished.push(event)
      })
    }
    await consumer.start()
    await consumer.poll({ timeoutMs: 20 })
    await consumer.close({ timeoutMs: 100 })
    assert.ok(!finished.includes(waiting))
    release()
    await cluster.waitFor(() => finished.includes('revoked'))
    assert.deepEqual(finished, ['assigned', 'revoked'])
  })
}

/** Returns a job whose `assigned` listener throws each of the errors in turn, and then seeks to offset 7. */
async function failingAtFirst(t: TestContext, errors: Error[]) {
  const consumer = consume(await startCluster(t, { records: 10 }), { stopAtEnd: true })
  consumer.on('assigned', async (partitions) => {
    await scheduler.yield()
    const error = errors.shift()
    if (error !== undefined) throw error
    for (const partition of partitions) consumer.seek(partition, 7n)
  })
  const run = async (options: RunOptions<unknown> = {}) => {
    const offsets: bigint[] = []
    await consumer.run(({ offset }) => void offsets.push(offset), { retryBackoffMs: 10, ...options })
    return offsets
  }
  return { consumer, run }
}

const refused = () => Object.assign(new Error('refused'), { code: 'ECONNREFUSED', syscall: 'connect' })

void test("the next poll or run repeats a failed 'assigned' listener", async (t) => {
  const { consumer, run } = await failingAtFirst(t, [new UnavailableError('down'), new RangeError('bug'), refused()])
  await assert.rejects(consumer.poll(), UnavailableError)
  await assert.rejects(consumer.poll(), RangeError)
  await assert.rejects(run(), /refused/)
  assert.deepEqual(await run(), [7n, 8n, 9n])
})

void test("a run waits out an outage of an 'assigned' listener", async (t) => {
  for (const [error, options] of [
    [new UnavailableError('down'), {}],
    [new RangeError('down'), { unavailableOn: (thrown: unknown) => thrown instanceof RangeError }],
    [refused(), { onFailure: () => assert.fail() }],
  ] as const) {
    const errors = [error, error, error]
    const { run } = await failingAtFirst(t, errors)
    assert.deepEqual([await run(options), errors], [[7n, 8n, 9n], []])
  }
})

/** Starts a run whose listener for `event` has an outage once `fail` is called. Also collects the listeners' warnings. */
function runWithFailingListener(t: TestContext, consumer: Consumer, event: 'assigned' | 'revoked') {
  const warn = t.mock.method(process, 'emitWarning')
  const [started, failing] = [deferred(), deferred()]
  consumer.on(event, async () => {
    started.resolve()
    await failing.promise
    throw new UnavailableError('down')
  })
  const warnings = () =>
    warn.mock.calls.map((call) => String(call.arguments[0])).filter((text) => text.startsWith('a listener failed'))
  return { run: consumer.run(() => {}), started: started.promise, fail: failing.resolve, warnings }
}

for (const [name, timeoutMs] of [
  ['while close waits for it', TIMEOUT],
  ['after close has returned', 0],
] as const) {
  void test(`a run's 'assigned' listener that fails ${name} causes only a warning`, async (t) => {
    const cluster = await startCluster(t)
    const consumer = consume(cluster)
    const { run, started, fail, warnings } = runWithFailingListener(t, consumer, 'assigned')
    await started
    const closing = consumer.close({ timeoutMs })
    await run
    if (timeoutMs === 0) await closing
    fail()
    await Promise.all([closing, consumer.close()])
    await consumer.close()
    assert.deepEqual(warnings(), ['a listener failed after its consumer was closed: UnavailableError: down'])
  })

  void test(`a run's 'revoked' listener that fails ${name} is no success`, async (t) => {
    const cluster = await startCluster(t)
    const consumer = consume(cluster)
    await consumer.start()
    const { run, started, fail, warnings } = runWithFailingListener(t, consumer, 'revoked')
    await cluster.expireMember('g', consumer.stats().member!)
    await started
    const closing = consumer.close({ timeoutMs })
    await run
    if (timeoutMs === 0) await closing
    fail()
    await assert.rejects(timeoutMs === 0 ? consumer.close() : closing, UnavailableError)
    assert.deepEqual(
      warnings(),
      timeoutMs === 0 ? ['a listener failed after close had returned: UnavailableError: down'] : [],
    )
  })
}
