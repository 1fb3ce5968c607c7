/** The package matches the core's tables of errors, settings and statistics. */

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'
import { inspect } from 'node:util'

import * as cursus from 'cursus-consumer'
import { EmbeddedCluster } from 'cursus-consumer/testing'

import { consume, startCluster } from './support.mjs'

const require = createRequire(import.meta.url)
const native = require('../native.cjs') as typeof import('../native.cjs')
const { KeepAlive } = require('../dist/engine/eventloop.js') as typeof import('../dist/engine/eventloop.js')

type Made = new (message: string) => cursus.CursusError

void test('each row of the table is a class with its code, number and traits, thrown and rejected alike', async () => {
  const table = native.errorTable()
  assert.ok(table.length >= 20)
  for (const [number, code, name, retryable, fatal] of table) {
    const made = (cursus as unknown as Record<string, Made>)[name]
    assert.ok(made, `the package exports no ${name}`)
    const caught = [
      new made('message'),
      await new KeepAlive().wait(native.rejectError(number, 'message')).catch((error: unknown) => error),
      await Promise.resolve()
        .then(() => {
          native.throwError(number, 'message')
        })
        .catch((error: unknown) => error),
    ] as cursus.CursusError[]
    for (const error of caught) {
      assert.ok(error instanceof made && error instanceof cursus.CursusError && error instanceof Error)
      assert.equal(error instanceof cursus.RetryableError, retryable)
      const found: unknown[] = [error.number, error.code, error.name, error.retryable, error.fatal, error.message]
      assert.deepEqual(found, [number, code, name, retryable, fatal, 'message'])
      assert.match(inspect(error), new RegExp(`^${name}: message[^]*code: '${code}'`))
    }
  }
  const errors = Object.values(cursus).filter(
    (it) => it !== cursus.RetryableError && it.prototype instanceof cursus.CursusError,
  )
  assert.equal(errors.length, table.length, 'the package has errors missing from the table')
})

void test('a panic is an error, thrown and rejected', async () => {
  assert.throws(() => {
    native.throwError(999, '')
  }, cursus.InternalError)
  await assert.rejects(new KeepAlive().wait(native.rejectError(999, '')), {
    code: 'ERR_INTERNAL',
    message: /report it: a known error number/,
  })
})

void test('an error has the stack trace of its caller, even after an await', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster, { topic: 'missing', topicMissingTimeoutMs: 50 })
  async function theCaller() {
    await consumer.start()
  }
  await assert.rejects(theCaller(), (error: Error) => {
    assert.match(error.stack!, /theCaller/)
    return error.stack!.startsWith('UnknownTopicError: ')
  })
})

void test('an error carries the response of the broker that caused it', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  await cluster.failNext('BATCH_COMMIT', 1, 'some_code class=validation retryable=false colour=blue')
  const error = await consumer.commit(batch).catch((error: unknown) => error as cursus.CursusError)
  assert.ok(error instanceof cursus.BrokerResponseError)
  assert.equal(error.broker?.code, 'some_code')
  assert.equal(error.broker.fields?.colour, 'blue')
  assert.equal(error.cause, error.broker)
})

void test('every setting is accepted, and an invalid one lists the choices', async () => {
  assert.ok(native.settingNames().includes('maxPollIntervalMs'))
  const settings = { brokers: ['127.0.0.1:1'], topic: 't' }
  const refused = (more: object, ...expected: string[]) => {
    assert.throws(
      () => new cursus.Consumer({ ...settings, ...more }),
      (error: Error) => {
        assert.ok(error instanceof cursus.InvalidSettingError, String(error))
        for (const word of expected) assert.ok(error.message.includes(word), `${word}: ${error.message}`)
        return true
      },
    )
  }
  refused({ group_id: 'g' }, 'groupId')
  refused({ mode: 'fast' }, 'mode="fast"', 'polling', 'streaming')
  refused({ maxPollRecords: 0 }, 'maxPollRecords=0')
  refused({ maxPollRecords: 1.5 }, '1.5')
  refused({ maxPollRecords: 2n ** 200n }, '127 bits')
  refused({ brokers: null }, 'missing: brokers')
  refused({ groupId: {} }, 'an object')
  refused({ brokers: [5] }, 'brokers')
  refused({ enableAutoCommit: 'perhaps' }, 'enableAutoCommit')
  assert.throws(() => new cursus.Consumer(undefined as never), TypeError)
  const consumer = new cursus.Consumer(settings)
  assert.throws(() => consumer.subscribePattern(/a.*/ as never), /^TypeError: a pattern must be a string, .*`source`/)
  assert.throws(() => consumer.subscribe([5] as never), /^TypeError: a topic must be a string, not a number/)
  const Batch = cursus.Batch as unknown as new (records: unknown) => unknown
  for (const records of [[new cursus.Record({ topic: 't', partition: 0, offset: 0, value: '' })], new Set()]) {
    assert.throws(() => new Batch(records), /^TypeError: .*Batch\.from/)
  }
  new cursus.Consumer({ ...settings, groupId: undefined, maxPollRecords: 5 })
  class Configured {
    brokers = ['127.0.0.1:1']
    topic = 't'
    get groupId() {
      return 'theirs'
    }
  }
  assert.match(inspect(new cursus.Consumer(new Configured())), /in group theirs/)
})

void test('statistics have every name and the right kinds of numbers', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  await consumer.poll()
  const { partitions, ...statistics } = consumer.stats()
  assert.equal(statistics.state, 'running')
  assert.equal(typeof statistics.bufferedBytes, 'number')
  assert.deepEqual(statistics.givenUp, [])
  const partition = partitions.get(new cursus.TopicPartition('t', 0))!
  assert.equal(partition.position, 3n)
})

void test('the cluster reports unknown names', async () => {
  await using cluster = await EmbeddedCluster.start({ brokers: 1 })
  await assert.rejects(cluster.killBroker(4), { name: 'InvalidArgumentError', message: /no broker 4/ })
  await assert.rejects(cluster.produce('missing', ['x']), { message: /no topic "missing"/ })
  await assert.rejects(cluster.produce('missing', 'x'), TypeError)
  await assert.rejects(
    cluster.waitFor(() => false, { timeoutMs: 10 }),
    cursus.TimedOutError,
  )
  await assert.rejects(EmbeddedCluster.start({ port: Number(cluster.brokers[0]!.split(':')[1]) }), /in use/)
})
