/** Arguments are honoured, and results can be copied, compared and serialized. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { serialize } from 'node:v8'

import { Batch, InvalidArgumentError, type Offsets, Record, type RecordFields } from 'cursus-consumer'

import { consume, runNode, startCluster } from './support.mjs'

const viaJson = (value: unknown): unknown => JSON.parse(JSON.stringify(value))

void test('assign honours a start offset in every form', async (t) => {
  const cluster = await startCluster(t, { records: 600 })
  const start = { topic: 't', partition: 0, offset: 500 }
  for (const form of [start, [start], new Set([{ ...start, offset: '500' }]), { 0: 500n }, { 't-0': '500' }]) {
    const consumer = consume(cluster, { groupId: undefined })
    consumer.assign(form)
    assert.equal((await consumer.poll()).at(0)!.offset, 500n)
    assert.throws(() => consumer.assign([{ ...start, offset: -2 }]), InvalidArgumentError)
  }
})

void test('an ignored argument causes one warning', async (t) => {
  const cluster = await startCluster(t)
  const { code, out } = await runNode(
    `import { Consumer, Record } from 'cursus-consumer'
    process.on('warning', ({ message }) => console.log(message.split(/[;,]/)[0]))
    const alone = new Consumer({ brokers: process.argv[1], topic: 't' })
    const member = new Consumer({ brokers: process.argv[1], groupId: 'g' })
    for (let i = 0; i < 2; i++) {
      alone.assign([{ topic: 't', partition: 0, ofset: 5 }])
      alone.assign(0, 5)
      alone.batches(1)
      alone.batches({ timeoutMs: 1 })
      member.subscribe('t', { fromBeginning: true })
      new Record({ topic: 't', partition: 0, offset: 0, value: '', headers: {} })
    }
    await Promise.all([alone.close(), member.close()])`,
    '--no-warnings',
    String(cluster.brokers),
  )
  assert.equal(code, 0, out)
  assert.deepEqual(out.trim().split('\n'), [
    'assign ignores the property ofset',
    'assign ignores its extra argument',
    'batches ignores its extra argument',
    'batches ignores the property timeoutMs',
    'subscribe ignores its extra argument',
    'new Record ignores the property headers',
  ])
})

void test('results have a JSON form, and its offsets are accepted back', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const consumer = consume(cluster)
  const batch = await consumer.poll({ maxRecords: 4 })
  await consumer.commit(viaJson(batch.nextOffsets()) as Offsets)
  assert.deepEqual(viaJson(await cluster.committed('g', 't')), { 0: '4' })
  assert.deepEqual(viaJson(await consumer.lag()), { 't-0': '6' })
  assert.deepEqual(viaJson(await consumer.endOffsets()), { 't-0': '10' })
  assert.deepEqual(viaJson(batch.byPartition()), { 't-0': viaJson(batch) })
  assert.match(JSON.stringify(consumer.stats()), /"partitions":\{"t-0":\{"position":"4"/)
  assert.match(JSON.stringify(await consumer.describeGroup()), /"t-0":\{[^}]*"committed":"4","lag":"6"/)
  const fields = viaJson(batch.at(2)) as RecordFields
  consumer.seek(fields, fields.offset)
  assert.ok((await consumer.poll()).at(0)!.equals(new Record(fields)))
  for (const offset of ['', ' 1', '-1', '0x1', '1e3']) assert.throws(() => consumer.seek(0, offset), TypeError)
})

void test('a copy holds no other record, and deep equality follows the content', async (t) => {
  const cluster = await startCluster(t)
  await cluster.fill('t', 500, 1024)
  const batch = await consume(cluster).poll()
  const record = batch.at(0)!
  for (const original of [record, batch.slice(0, 1)]) {
    for (const copy of [structuredClone(original), Object.assign({}, original)])
      assert.ok(serialize(copy).length < 2048)
  }
  const copy = record.detach()
  assert.deepEqual(copy, record)
  assert.deepEqual(Batch.from([copy]), batch.slice(0, 1))
  copy.value.fill(0)
  assert.notDeepEqual(copy, record)
  assert.notDeepEqual(Batch.from([copy]), batch.slice(0, 1))
})

void test('errors keep their names if a bundler renames the classes', async () => {
  const ended = await runNode(`import { createRequire } from 'node:module'
    const require = createRequire(process.cwd() + '/')
    for (const type of Object.values(require('./dist/base/errors.js'))) Object.defineProperty(type, 'name', { value: 'a' })
    try {
      new (require('cursus-consumer').Consumer)({})
    } catch (error) {
      console.log(error.name, error.stack.split(':')[0])
    }`)
  assert.deepEqual(ended, { code: 0, out: 'InvalidSettingError InvalidSettingError\n' })
})

void test('a listener for an event that is never emitted causes a warning', async () => {
  const program = `import { errorMonitor, once } from 'node:events'
    import { Consumer } from 'cursus-consumer'
    process.on('warning', ({ message }) => console.log(message))
    const consumer = new Consumer({ brokers: '127.0.0.1:1', topic: 't' })
    const listener = () => {}
    for (const event of ['state', 'lost', 'newListener', 'removeListener', errorMonitor]) consumer.on(event, listener)
    once(consumer, 'assigned')
    consumer.on('crash', listener).on('crash', listener).once('asigned', listener).addListener('Revoke', listener)
    consumer.prependListener('consumer.group_join', listener).prependOnceListener('data', listener).on('x', listener)`
  const { code, out } = await runNode(program, '--no-warnings')
  assert.equal(code, 0, out)
  const expected = [
    /'crash'.*fatalError/,
    /'asigned'.*listen for 'assigned'/,
    /'Revoke'.*listen for 'revoked'/,
    /'consumer.group_join'.*listen for 'assigned'/,
    /'data'.*run/,
    /'x'.*assigned, revoked, lost, state$/,
  ]
  const lines = out.trim().split('\n')
  assert.equal(lines.length, expected.length, out)
  for (const [i, line] of lines.entries()) assert.match(line, expected[i]!)
})
