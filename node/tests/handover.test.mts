/** A cooperative handover while a stream's stages still work on the records. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout } from 'node:timers/promises'

import type { Record } from 'cursus-consumer'

import { consume, deferred, startCluster, TIMEOUT } from './support.mjs'

const SETTINGS = { groupProtocol: 'cooperative', commitMode: 'ack', heartbeatIntervalMs: 50 } as const

async function until(condition: () => boolean, what: string): Promise<void> {
  const deadline = performance.now() + TIMEOUT
  while (!condition()) {
    assert.ok(performance.now() < deadline, `timed out waiting until ${what}`)
    await setTimeout(5)
  }
}

void test('a handover waits for the acks of a stream', async (t) => {
  const cluster = await startCluster(t, { cooperativeGroups: true, partitions: 2, records: 100 })
  const first = consume(cluster, { ...SETTINGS, revocationTimeoutMs: 60_000 })
  const second = consume(cluster, SETTINGS)
  const [stream, mayFinish] = [first.stream(), deferred()]
  let started = 0
  const work = async (record: Record) => {
    started++
    await mayFinish.promise
    stream.ack(record)
  }
  // One more than there are records, so that the stream keeps reading.
  const acks = stream.map(work, { concurrency: 101, highWaterMark: 101 }).toArray()

  await until(() => started === 100, 'every record is in progress')
  await second.start({ timeoutMs: TIMEOUT })
  await until(() => first.assignment().length === 1, 'the revocation has begun')
  assert.equal((await second.poll({ timeoutMs: 300 })).length, 0)
  assert.deepEqual(second.assignment(), [])
  mayFinish.resolve()

  await until(() => second.assignment().length === 1, 'the partition has moved')
  await cluster.produce('t', ['next'], second.assignment()[0]!.partition)
  const offsets = Array.from(await second.poll({ timeoutMs: TIMEOUT }), (record) => record.offset)
  assert.deepEqual(offsets, [50n])
  first.stop()
  assert.equal((await acks).length, 100)
})
