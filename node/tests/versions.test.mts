/** Both wire versions: detection, statistics, and the optional record fields. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { InvalidArgumentError, Record, type RecordDetails } from 'cursus-consumer'
import { EmbeddedCluster, TransactionalWriter } from 'cursus-consumer/testing'

import { consume, startCluster } from './support.mjs'

const V1 = {
  producerId: 'p',
  sequence: 2n ** 64n - 1n,
  producerEpoch: -3n,
  eventType: 'créé',
  schemaVersion: 2 ** 32 - 1,
  aggregateVersion: 5n,
  metadata: Buffer.from('m\0'),
}
const V2: Required<RecordDetails> = {
  ...V1,
  timestamp: -(2n ** 63n),
  transactionalId: 'tx',
  transactionState: 'committed',
  transactionMarker: 'commit',
  controlType: 'transaction',
  controlVersion: -7,
  controlCoordinatorEpoch: 8n,
  controlKey: Buffer.alloc(0),
  controlValue: Buffer.from('cv'),
  eventId: 'e',
  payloadDigest: 'd',
}

/** The `fields` argument of `produceRecord`. */
function fields(given: object): string {
  const members = Object.entries(given).map(([name, value]) => {
    const json = ['number', 'bigint'].includes(typeof value) ? String(value) : JSON.stringify(String(value))
    return `"${name.replace(/[A-Z]/g, '_$&').toLowerCase()}": ${json}`
  })
  return `{${members.join()}}`
}

for (const wireVersion of [1, 2] as const) {
  void test(`v${wireVersion} is detected or pinned, and corrupt frames are counted`, async (t) => {
    const cluster = await startCluster(t, { wireVersion })
    const writer = new TransactionalWriter({ brokers: cluster.brokers, transactionalId: 'tx' })
    await writer.transaction(() => writer.publish('t', 'a'))
    for (const setting of ['auto', wireVersion, `${wireVersion}`] as const) {
      const consumer = consume(cluster, { wireVersion: setting })
      if (setting === 'auto') await cluster.corruptNext('CONSUME')
      assert.deepEqual((await consumer.poll()).values('utf8'), ['a'])
      await consumer.close()
      assert.equal(consumer.stats().wireVersion, wireVersion)
      assert.equal(consumer.stats().corruptFrames, setting === 'auto' ? 1 : 0)
    }
  })

  void test(`v${wireVersion} details survive every kind of copy`, async (t) => {
    const cluster = await startCluster(t, { wireVersion })
    for (const given of [{}, { key: 'k', ...V2 }, {}]) await cluster.produceRecord('t', 0, 'value', fields(given))
    const [before, record, after] = await consume(cluster, { readIsolation: 'read_uncommitted' }).poll()
    record!.key.write('K')
    record!.value.write('V')
    for (const each of [record!, record!.detach(), Record.unpack(record!.detach().pack())]) {
      assert.deepEqual([String(each.key), String(each.value), each.isControl], ['K', 'Value', wireVersion === 2])
      assert.deepEqual(each.details(), wireVersion === 2 ? V2 : V1)
    }
    assert.deepEqual([before!.details(), after!.details()], [{}, {}])
    assert.match(JSON.stringify(record!.details()), /"sequence":"18446744073709551615"/)
  })

  void test(`v${wireVersion} details belong to their record across partitions and buffers`, async (t) => {
    const cluster = await startCluster(t, { wireVersion, partitions: 3 })
    for (let i = 0; i < 90; i++) {
      await cluster.produceRecord('t', i % 3, 'v'.repeat(i * 1000), fields({ key: String(i), eventType: String(i) }))
    }
    const records: Record[] = []
    const polling = consume(cluster, { groupId: 'polling' })
    while (records.length < 90) records.push(...(await polling.poll()))
    for await (const record of consume(cluster)) if (records.push(record) === 180) break
    for (const record of records) assert.deepEqual(record.details(), { eventType: String(record.key) })
  })
}

void test('a record too large for a v1 frame is read, copied and committed', async (t) => {
  const cluster = await startCluster(t, { recordVersion: 2 })
  const value = Buffer.alloc(16 << 20, 'v')
  await cluster.produce('t', [{ key: 'k', value }])
  const consumer = consume(cluster)
  const record = Record.unpack((await consumer.poll()).at(0)!.detach().pack())
  assert.ok(record.value.equals(value))
  await consumer.commit(record)
  assert.equal(await consumer.committed(0), 1n)
})

void test('the cluster rejects an unknown version, and knows that a missing broker is not running', async (t) => {
  await assert.rejects(EmbeddedCluster.start({ wireVersion: 3 as never }), InvalidArgumentError)
  assert.equal(await (await startCluster(t)).isRunning(3), false)
})
