/** No record is committed unless it was processed: nack, the commit modes, and loops that read ahead. */

import assert from 'node:assert/strict'
import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { test } from 'node:test'

import { type Batch, type Consumer, type Record, TopicPartition } from 'cursus-consumer'

import { consume, startCluster } from './support.mjs'

const names = (records: Iterable<Record>) => Array.from(records, String).sort()

for (const commitMode of ['auto', 'manual', 'ack'] as const) {
  void test(`nack redelivers in every partition in ${commitMode} mode`, async (t) => {
    const cluster = await startCluster(t, { partitions: 3, records: 30 })
    const consumer = consume(cluster, { commitMode, enableAutoCommit: null })
    await consumer.start()
    const pollAll = async () => {
      await cluster.waitFor(() => [...consumer.stats().partitions.values()].every(({ fetched }) => fetched === 10n))
      return consumer.poll()
    }
    let batch = await pollAll()
    for (const [failed, first] of [
      [(all: Batch) => all, 0],
      [(all: Batch) => [...all], 0],
      [(all: Batch) => all.at(3)!, 3],
    ] as const) {
      consumer.nack(failed(batch))
      const expected = names(batch.slice(first))
      batch = await pollAll()
      assert.deepEqual(names(batch), expected)
    }
    assert.equal(batch.length, 27)
  })
}

void test('ack mode commits only acknowledged records, and warns about a forgotten one', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster, { commitMode: 'ack', maxPollIntervalMs: 2000 })
  const warned = new Promise<NodeJS.ErrnoException>((resolve) => process.once('warning', resolve))
  const batch: Record[] = []
  while (batch.length < 10) batch.push(...(await consumer.poll()))
  const polling = assert.rejects(consumer.poll(), { code: 'ERR_CLOSED' })
  await consumer.commit()
  assert.ok(!(await consumer.committed(0)))
  for (const several of [batch.slice(0, 3), batch.slice(3, 6), new Set(batch.slice(7)), []]) consumer.ack(several)
  await consumer.commit([...batch])
  assert.equal(await consumer.committed(0), 6n)
  assert.equal(consumer.stats().partitions.get(new TopicPartition('t', 0))!.unacknowledgedOffset, 6n)
  for (const wrong of [null, '', [1], consumer]) assert.throws(() => consumer.nack(wrong as never), TypeError)
  const { code, message } = await warned
  assert.equal(code, 'CURSUS_STALLED')
  assert.match(message, /offset 6/)
  await Promise.all([consumer.close(), polling])
})

async function handle(consumer: Consumer, records: AsyncIterable<Record> | Iterable<Record>): Promise<void> {
  for await (const record of records) {
    if (record.offset === 30n) throw new Error('bad record')
    consumer.ack(record)
  }
}

for (const [name, loop] of Object.entries<(consumer: Consumer) => Promise<void>>({
  records: (consumer) => handle(consumer, consumer),
  async batches(consumer) {
    for await (const batch of consumer.batches()) await handle(consumer, batch)
  },
  pipeline: (consumer) =>
    pipeline(Readable.from(consumer, { highWaterMark: 100 }), (records) => handle(consumer, records)),
})) {
  void test(`after a failure in ${name}, the next loop starts with the failed record`, async (t) => {
    const consumer = consume(await startCluster(t, { records: 100 }), { commitMode: 'ack' })
    await assert.rejects(loop(consumer))
    for await (const record of consumer) {
      assert.equal(record.offset, 30n)
      break
    }
    await consumer.commit()
    assert.equal(await consumer.committed(0), 30n)
  })
}

for (const source of ['stream', 'iterator']) {
  void test(`in ack mode a new loop receives the records that a failed pipeline read ahead from its ${source}`, async (t) => {
    const cluster = await startCluster(t, { records: 30 })
    const consumer = consume(cluster, { commitMode: 'ack' })
    const sink = new Writable({ objectMode: true, highWaterMark: 100, write: () => {} })
    const records = source === 'stream' ? consumer.stream() : consumer
    const failed = assert.rejects(pipeline(records, sink), /the database is down/)
    await cluster.waitFor(() => sink.writableLength === 30)
    sink.destroy(new Error('the database is down'))
    // With an iterator, `pipeline` notices the failure only when it gets another record or the iterator ends.
    if (source === 'stream') await failed
    const processed = new Set<string>()
    for await (const record of consumer) {
      consumer.ack(record)
      if (processed.add(String(record)).size === 30) break
    }
    assert.equal(consumer.stats().oldestUnacknowledgedSeconds, undefined)
    await consumer.close()
    await failed
  })
}
