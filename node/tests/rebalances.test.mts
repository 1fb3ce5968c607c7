/** Rebalances, and the listeners that hear of them. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { InvalidStateError, RebalancingError, TopicPartition } from 'cursus-consumer'

import { consume, produce, startCluster } from './support.mjs'

void test('a rebalance is one error, and what was read before it is refused', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 10 })
  const consumer = consume(cluster, { heartbeatIntervalMs: 50 })
  const batch = await consumer.poll()
  const other = consume(cluster, { heartbeatIntervalMs: 50 })
  await other.start()
  let error: unknown
  // What was there before it is returned first.
  while (error === undefined) await consumer.poll().catch((thrown: unknown) => (error = thrown))
  assert.ok(error instanceof RebalancingError)
  assert.deepEqual([error.code, error.number, error.retryable, error.fatal], ['ERR_REBALANCING', 5, true, false])
  assert.deepEqual([...error.stale].sort(), [new TopicPartition('t', 0), new TopicPartition('t', 1)])
  await assert.rejects(consumer.commit(batch), RebalancingError)
  assert.throws(() => {
    consumer.ack(batch.at(0)!)
  }, RebalancingError)
  assert.equal(batch.owned().length, 0)
  await consumer.poll()
})

void test('listeners are awaited in order, before a record of the new assignment comes', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster)
  const told: string[] = []
  consumer.once('assigned', async function (this: unknown, partitions) {
    assert.equal(this, consumer)
    told.push(`assigned ${partitions.join()}`)
    await new Promise((resolve) => setTimeout(resolve, 20))
    consumer.seek(partitions[0]!, 6)
    told.push('sought')
  })
  consumer.on('assigned', () => told.push('the next one'))
  consumer.on('revoked', (partitions) => told.push(`revoked ${partitions.join()}`))
  const batch = await consumer.poll()
  assert.equal(batch.at(0)!.offset, 6n)
  await consumer.close()
  assert.deepEqual(told, ['assigned t-0', 'sought', 'the next one', 'revoked t-0'])
})

void test('a listener that polls is refused, where it would wait for itself', async (t) => {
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

void test('a signal ends a poll whose listener is still at it, and nothing is lost', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const abort = new AbortController()
  let goOn = () => {}
  consumer.once('assigned', async () => {
    abort.abort(new Error('enough'))
    await new Promise<void>((resolve) => (goOn = resolve))
    throw new Error('nobody hears this, and the process goes on')
  })
  await assert.rejects(consumer.poll({ signal: abort.signal }), /^Error: enough$/)
  assert.equal((await consumer.poll({ timeoutMs: 0 })).length, 0, 'others wait until the listener has returned')
  goOn()
  assert.equal((await consumer.poll()).length, 3)
})

void test('what a listener throws comes out of the poll, and no record is lost', async (t) => {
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

void test('a loop goes on through rebalances', async (t) => {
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

void test('a busy loop with listeners goes on through rebalances', async (t) => {
  const cluster = await startCluster(t, { partitions: 2 })
  await cluster.fill('t', 100_000, 10)
  const consumer = consume(cluster, { heartbeatIntervalMs: 20, maxPollRecords: 10 })
  let [told, isOver] = [0, false]
  consumer.on('assigned', () => (told += 1))
  consumer.on('revoked', () => Promise.resolve())
  const loop = (async () => {
    for await (const record of consumer) {
      if (isOver) break
      if (record.offset < 40_000n) continue
      try {
        consumer.seek(record, 0)
      } catch (error) {
        assert.ok(error instanceof RebalancingError, 'one may have come just now')
      }
    }
  })()
  for (const round of [1, 2, 3]) {
    const [other, before] = [consume(cluster, { consumerId: `other-${round}` }), told]
    await other.start()
    await cluster.waitFor(() => told > before)
    await other.close()
  }
  isOver = true
  await loop
})

void test('a loop that its own listener leaves is over, and everybody else is told', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const loop = consumer[Symbol.asyncIterator]()
  let told = 0
  consumer.on('assigned', async () => {
    told += 1
    await loop.return!()
    await new Promise((resolve) => setTimeout(resolve, 10))
  })
  assert.deepEqual(await loop.next(), { done: true, value: undefined })
  assert.equal((await consumer.poll()).length, 3)
  assert.equal(told, 1)
})

void test('listeners are heard that come after all others were removed', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  consumer.removeAllListeners()
  const told: string[] = []
  consumer.prependOnceListener('assigned', (partitions) => told.push(`first ${partitions.join()}`))
  consumer.addListener('assigned', () => told.push('second'))
  await consumer.poll()
  assert.deepEqual(told, ['first t-0', 'second'])
})

void test('what a listener has begun is like any other call once it has returned', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  let begun: Promise<number> | undefined
  let isAnotherTelling = false
  consumer.once('assigned', () => {
    begun = (async () => {
      await cluster.waitFor(() => isAnotherTelling)
      return (await consumer.poll()).length
    })()
  })
  const first = await consumer.poll({ maxRecords: 1 })
  // Asynchronous calls are followed again now, and what was begun then still runs in that one's.
  const other = consume(cluster, { groupId: 'other' })
  other.on('assigned', async () => {
    isAnotherTelling = true
    assert.equal(await begun, 2)
  })
  await other.poll()
  assert.equal(first.length, 1)
})

void test('a loop that is left while a rebalance waits to be told leaves that to the next', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const told: string[] = []
  consumer.on('assigned', (partitions) => told.push(partitions.join()))
  await consumer.start()
  const loop = consumer[Symbol.asyncIterator]()
  const [step] = [loop.next(), loop.return!()]
  await step
  assert.equal((await consumer.poll({ timeoutMs: 5000 })).length, 3)
  assert.deepEqual(told, ['t-0'])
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
