/** Ten thousand bursts of records, each of which must wake an idle consumer. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { consume, deferred, produce, range, startCluster } from '../support.mjs'
import { ALL_WAYS } from '../ways.mjs'

const ways = Object.entries(ALL_WAYS)
// A heartbeat or a commit could make up for a lost wake-up.
const QUIET = {
  mode: 'streaming',
  heartbeatIntervalMs: 100_000,
  expectedSessionTimeoutMs: 600_000,
  autoCommitIntervalMs: 100_000,
} as const

// Only a full run searches the other ways.
const SAMPLE = ['record loop', 'record handler']

for (const [name, way] of ways) {
  if (!process.env.CURSUS_TEST_FULL && !SAMPLE.includes(name)) continue
  void test(`a ${name} loses no wake-up`, async (t) => {
    const cluster = await startCluster(t, { brokers: 1, sessionTimeoutMs: 600_000 })
    const consumer = consume(cluster, { ...way.settings, ...QUIET })
    const offsets: number[] = []
    let produced = 0
    let caughtUp = deferred()
    const consuming = way.consume(consumer, (record) => {
      offsets.push(Number(record.offset))
      if (offsets.length === produced) caughtUp.resolve()
    })

    for (let burst = 0; burst < 10_000 / ways.length; burst++) {
      if (burst % 4 === 0) await sleep(1)
      const count = 1 + (burst % 3)
      produced += count
      caughtUp = deferred()
      await produce(cluster, count)
      await caughtUp.promise
    }
    consumer.stop()
    await consuming
    assert.deepEqual(offsets, range(0, produced))
  })
}
