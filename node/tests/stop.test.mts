/** Graceful stops of every way to consume. */

import assert from 'node:assert/strict'
import { getEventListeners } from 'node:events'
import { test } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'

import type { Consumer } from 'cursus-consumer'

import { committed, consume, startCluster } from './support.mjs'

type Program = (consumer: Consumer, signal: AbortSignal, work: (item: unknown) => Promise<void>) => Promise<void>

const PROGRAMS: Record<string, Program> = {
  run: (consumer, signal, work) => consumer.run(work, { signal }),
  runBatches: (consumer, signal, work) => consumer.runBatches(work, { signal, maxRecords: 1 }),
  async records(consumer, signal, work) {
    for await (const record of consumer.records({ signal })) await work(record)
  },
  async batches(consumer, signal, work) {
    for await (const batch of consumer.batches({ signal, maxRecords: 1 })) await work(batch)
  },
  async stream(consumer, signal, work) {
    const stream = consumer.stream({ signal })
    for await (const record of stream) {
      await work(record)
      stream.ack(record)
    }
    await consumer.close()
  },
}

for (const [name, program] of Object.entries(PROGRAMS)) {
  for (const [when, expected] of Object.entries({ 'before it starts': 0, 'during a record': 3, 'while idle': 10 })) {
    void test(`a signal stops ${name} ${when}`, async (t) => {
      const cluster = await startCluster(t, { records: 10 })
      const consumer = consume(cluster, { enableAutoCommit: undefined, commitMode: name === 'stream' ? 'ack' : 'auto' })
      const stop = new AbortController()
      let finished = 0
      if (expected === 0) stop.abort()
      await program(consumer, stop.signal, async () => {
        if (expected === 3 && finished === 2) stop.abort()
        await nextTurn()
        if (++finished === 10) setImmediate(() => stop.abort())
      })
      assert.deepEqual([finished, await committed(cluster), consumer.state], [expected, expected, 'closed'])
      assert.deepEqual(Object.keys((await cluster.group('g'))?.members ?? {}), [])
      assert.deepEqual(consumer.stats().givenUp, [])
      consumer.stop()
    })
  }
}

void test('a loop that has ended no longer listens to its signal', async (t) => {
  const consumer = consume(await startCluster(t, { records: 3 }))
  const { signal } = new AbortController()
  for await (const record of consumer.records({ signal })) if (record.offset === 1n) break
  assert.equal(getEventListeners(signal, 'abort').length, 0)
})

void test('a revoked listener can commit during a stop', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster)
  consumer.on('revoked', () => consumer.commit({ 0: 5 }))
  for await (const record of consumer) if (record.offset === 4n) consumer.stop()
  assert.equal(await committed(cluster), 5)
})
