/** Polls and loops. */

import assert from 'node:assert/strict'
import { Readable } from 'node:stream'
import { test } from 'node:test'
import { scheduler } from 'node:timers/promises'

import { InvalidStateError, MaxPollIntervalError } from 'cursus-consumer'

import { consume, TIMEOUT, produce, range, SHORT_TIMEOUT, startCluster } from './support.mjs'

void test('a poll that is aborted loses nothing', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  await consumer.start()
  const abort = new AbortController()
  const poll = consumer.poll({ signal: abort.signal })
  abort.abort(new Error('enough'))
  await assert.rejects(poll, /^Error: enough$/)
  await assert.rejects(consumer.poll({ signal: abort.signal }), /enough/)
  // A series of aborted polls still delivers every record once.
  const seen: string[] = []
  await produce(cluster, 200)
  while (seen.length < 200) {
    const signal = AbortSignal.timeout(Math.floor(Math.random() * 3))
    const batch = await consumer.poll({ signal, maxRecords: 7 }).catch((error: unknown) => {
      assert.equal((error as Error).name, 'TimeoutError')
      return []
    })
    for (const record of batch) seen.push(record.value.toString())
  }
  assert.deepEqual(
    seen,
    Array.from({ length: 200 }, (_, i) => String(i)),
  )
})

void test('poll honours maxRecords and timeoutMs', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster)
  assert.equal((await consumer.poll({ maxRecords: 3 })).length, 3)
  // Each poll returns the records fetched so far.
  for (let left = 7; left > 0;) left -= (await consumer.poll({ maxRecords: Infinity })).length
  assert.equal((await consumer.poll({ timeoutMs: 0 })).length, 0)
  for (const maxRecords of [0, -1, 1.5, NaN]) {
    await assert.rejects(consumer.poll({ maxRecords }), new RegExp(`maxRecords=${maxRecords} is not accepted`))
  }
  await assert.rejects(consumer.poll({ timeoutMs: -1 }), /invalid timeout of -1 milliseconds/)
  await assert.rejects(consumer.poll({ timeoutMs: NaN }), { code: 'ERR_INVALID_ARGUMENT' })
  await assert.rejects(consumer.poll({ timeoutMs: '1' as unknown as number }), TypeError)
  await assert.rejects(
    consumer.poll({ timeout: 1 } as never),
    /unknown option timeout: choose from timeoutMs, signal, maxRecords/,
  )
  await assert.rejects(consumer.poll(1 as never), /options must be an object, not a number/)
})

void test('a loop yields records in order, and the next loop redelivers its last one', async (t) => {
  const cluster = await startCluster(t, { records: 1000 })
  const consumer = consume(cluster, { enableAutoCommit: true })
  const seen: bigint[] = []
  for await (const record of consumer) {
    seen.push(record.offset)
    if (record.offset === 400n) break
  }
  await assert.rejects(async () => {
    for await (const batch of consumer.batches()) {
      assert.equal(batch.at(0)!.offset, 400n)
      throw new Error('left')
    }
  }, /^Error: left$/)
  const values: string[] = []
  for await (const record of consumer) {
    values.push(record.value.toString())
    if (values.length === 600) break
  }
  assert.deepEqual(
    seen,
    Array.from({ length: 401 }, (_, i) => BigInt(i)),
  )
  assert.deepEqual([values[0], values.at(-1)], ['400', '999'])
})

void test('a modified record is redelivered with its original content', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, { enableAutoCommit: true })
  for await (const record of consumer) {
    new Uint8Array(record.value.buffer).fill(0)
    record.value.fill(0)
    break
  }
  const batch = await consumer.poll()
  assert.equal(Array.from(batch, (record) => record.value).join(), '0,1,2')
})

void test('concurrent calls to next are serialized', async (t) => {
  const cluster = await startCluster(t, { records: 500 })
  const loop = consume(cluster)[Symbol.asyncIterator]()
  const steps = await Promise.all(Array.from({ length: 500 }, () => loop.next()))
  assert.deepEqual(
    steps.map((step) => Number((step.value as { offset: bigint }).offset)),
    Array.from({ length: 500 }, (_, i) => i),
  )
  assert.deepEqual(await loop.return!(), { done: true, value: undefined })
  assert.deepEqual(await loop.next(), { done: true, value: undefined })
})

void test('auto-commit allows one poll or loop at a time', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster, { enableAutoCommit: true })
  await consumer.start()
  const abort = new AbortController()
  const first = consumer.poll({ signal: abort.signal })
  await assert.rejects(consumer.poll(), (error: Error) => {
    assert.ok(error instanceof InvalidStateError)
    return error.message.includes('commitMode')
  })
  abort.abort()
  await assert.rejects(first, { name: 'AbortError' })
  await consumer.poll({ timeoutMs: 0 })
})

void test('a busy loop yields to timers and sockets', async (t) => {
  const cluster = await startCluster(t)
  await cluster.fill('t', 200_000, 10)
  const consumer = consume(cluster)
  let turns = 0
  const timer = setInterval(() => (turns += 1), 1)
  t.after(() => {
    clearInterval(timer)
  })
  let left = 200_000
  for await (const record of consumer) {
    if (record.isControl || --left === 0) break
  }
  assert.ok(turns > 5, `200,000 records had ${turns} turns of the event loop between them`)
})

void test('a stream applies backpressure', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const consumer = consume(cluster)
  const stream = Readable.from(consumer, { highWaterMark: 4 })
  const seen: string[] = []
  for await (const record of stream.take(10)) seen.push(`${(record as { value: Buffer }).value}`)
  assert.equal(seen.join(), '0,1,2,3,4,5,6,7,8,9')
  const position = consumer.position(0)!
  assert.ok(position < 20n, `it has read up to ${position}`)
})

void test('exceeding the poll interval rejects once', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, { maxPollIntervalMs: SHORT_TIMEOUT, heartbeatIntervalMs: 50 })
  const batch = await consumer.poll()
  await cluster.waitForMembers('g', 0, TIMEOUT)
  await assert.rejects(consumer.commit(batch))
  await assert.rejects(consumer.poll(), (error: Error) => {
    assert.ok(error instanceof MaxPollIntervalError)
    assert.match(error.message, new RegExp(`maxPollIntervalMs=${SHORT_TIMEOUT}`))
    return String(error.stale) === 't-0'
  })
  assert.equal((await consumer.poll()).length, 3)
})

void test('ending a loop resolves its pending next', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  await consumer.start()
  const loop = consumer.batches()
  const waiting = [loop.next(), loop.next()]
  await loop.return!()
  const over = { done: true, value: undefined }
  assert.deepEqual(await Promise.all([...waiting, loop.next()]), [over, over, over])
})

void test('an invalid signal is rejected without side effects', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  for (const signal of [null, {}, { throwIfAborted() {} }, 'now'] as never[]) {
    await assert.rejects(consumer.start({ signal }), /^TypeError: signal must be an AbortSignal, not/)
    await assert.rejects(consumer.poll({ signal }), TypeError)
  }
  // Simulate a signal from another realm, which fails `instanceof`.
  const real = new AbortController()
  const foreign = new Proxy(Object.create(null) as AbortSignal, {
    get: (_, name) => {
      const found: unknown = Reflect.get(real.signal, name)
      return typeof found === 'function' ? (found.bind(real.signal) as unknown) : found
    },
  })
  const waiting = consumer.poll({ signal: foreign })
  real.abort(new Error('from elsewhere'))
  await assert.rejects(waiting, /from elsewhere/)
})

void test('workers that share a loop lose nothing when one of them leaves it', async (t) => {
  const cluster = await startCluster(t, { records: 300 })
  const consumer = consume(cluster, { maxPollRecords: 5 })
  const seen: number[] = []
  for (let round = 0; round < 10; round++) {
    const loop = consumer.batches()
    const until = seen.length + 20
    const worker = async () => {
      for await (const batch of loop) {
        for (const record of batch) seen.push(Number(record.offset))
        await new Promise((resolve) => setImmediate(resolve))
        if (seen.length >= until) break
      }
    }
    await Promise.all([worker(), worker(), worker()])
  }
  const sorted = seen.toSorted((a, b) => a - b)
  assert.deepEqual(
    sorted,
    Array.from(sorted, (_, i) => i),
  )
})

void test('fake timers do not stall the consumer', async (t) => {
  const cluster = await startCluster(t, { records: 600 })
  const consumer = consume(cluster)
  await consumer.start()
  t.mock.timers.enable()
  let read = 0
  while (read < 600) read += (await consumer.poll()).length
  await cluster.waitFor(() => true)
  t.mock.timers.reset()
})

void test('partitions are listed and moved to their ends', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 20 })
  await cluster.deleteRecords('t', 1, 4)
  const consumer = consume(cluster)
  assert.equal(String(await consumer.partitionsFor('t')), 't-0,t-1')
  await consumer.seekToEnd()
  await consumer.seekToBeginning(1)
  assert.deepEqual([consumer.position(0), consumer.position(1)], [10n, 4n])
})

void test('aborted queries are not sent after an outage', async (t) => {
  const cluster = await startCluster(t, { brokers: 1 })
  const consumer = consume(cluster, { groupId: null, retryBackoffMaxMs: 100 })
  consumer.assign([0])
  await consumer.start()
  await cluster.killBroker(0)
  const abortedLag = () => assert.rejects(consumer.lag({ signal: AbortSignal.timeout(100) }), { name: 'TimeoutError' })
  await Promise.all(Array.from({ length: 200 }, abortedLag))
  await cluster.clearRequests()
  await cluster.restartBroker(0)
  await consumer.lag()
  await consumer.poll({ timeoutMs: 300 })
  assert.ok((await cluster.requests()).filter(({ command }) => command === 'LIST_OFFSETS').length < 10)
})

void test('small polls share buffers, and a redelivery gets a new copy', async (t) => {
  const cluster = await startCluster(t, { records: 1000 })
  const consumer = consume(cluster)
  // A poll returns fewer records if the next fetch is still under way.
  await consumer.start()
  await cluster.waitFor(() => [...consumer.stats().partitions.values()].every(({ fetched }) => fetched === 1000n))
  const buffers = new Set<ArrayBufferLike>()
  const pollRange = async (from: number, to: number, maxRecords: number) => {
    for (let next = from; next < to; next += maxRecords) {
      // Start a new time slice. A poll that has to yield copies only its own records.
      await scheduler.yield()
      const batch = await consumer.poll({ maxRecords })
      assert.deepEqual(batch.values('utf8'), range(next, next + maxRecords).map(String))
      assert.deepEqual(batch.groupMetadata(), consumer.groupMetadata())
      for (const { value } of batch) buffers.add(value.fill(0).buffer)
    }
  }
  await pollRange(0, 300, 1)
  await pollRange(300, 600, 3)
  assert.ok(buffers.size < 100, `${buffers.size} buffers`)
  consumer.seek(0, 590)
  await pollRange(590, 700, 2)
})
