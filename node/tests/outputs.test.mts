/** Outputs: how the package passes a handler's results to the engine. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { test, type TestContext } from 'node:test'
import { setImmediate } from 'node:timers/promises'
import { inspect } from 'node:util'
import { runInNewContext } from 'node:vm'

import {
  type HandlerContext,
  InvalidArgumentError,
  loadSettings,
  Output,
  type Outputs,
  PermanentError,
  type Record,
} from 'cursus-consumer'
import type { EmbeddedCluster } from 'cursus-consumer/testing'

import { committed, consume, failureOf, range, SHORT_TIMEOUT, startCluster } from './support.mjs'

const require = createRequire(import.meta.url)
const outputTopic = 'out'
const stopAtEnd = true

/** A cluster whose topic `t` has records with the keys `k0`, `k1`… and the values `0`, `1`… */
async function startStage(t: TestContext, records: number): Promise<EmbeddedCluster> {
  const cluster = await startCluster(t)
  for (const topic of ['out', 'other', 'dead']) await cluster.createTopic(topic, 1)
  await cluster.produce(
    't',
    range(0, records).map((i) => ({ key: `k${i}`, value: String(i) })),
  )
  return cluster
}

function read(cluster: EmbeddedCluster, topic: string): Promise<Record[]> {
  const reader = consume(cluster, { topic, groupId: undefined, stopAtEnd })
  reader.assign([0])
  return Array.fromAsync(reader)
}

/** Returns a topic's records as `key=value`. */
async function written(cluster: EmbeddedCluster, topic = outputTopic): Promise<string[]> {
  return (await read(cluster, topic)).map(({ key, value }) => `${key}=${value}`)
}

const STYLES = {
  synchronous: (result: Outputs) => result,
  async: (result: Outputs) => setImmediate(result),
}

for (const [style, deliver] of Object.entries(STYLES)) {
  void test(`a handler's results are written in every form (${style})`, async (t) => {
    const forms: ((record: Record) => Outputs)[] = [
      () => 'é😀',
      ({ value }) => value,
      () => new TextEncoder().encode('(view)').subarray(1, -1),
      () => runInNewContext('new Uint8Array([65])') as Uint8Array,
      () => undefined,
      () => null,
      () => [],
      () => ['', Buffer.alloc(0)],
      () => ['a', null, Buffer.from('b'), undefined, new Output('c')],
      () => [new Output('a', { key: 'text' }), new Output(Buffer.from('b'), { key: Buffer.from('bytes') })],
      () => [new Output('a', { key: null }), new Output('b', { key: '' }), new Output('c', { key: Buffer.alloc(0) })],
    ]
    const cluster = await startStage(t, forms.length)
    const consumer = consume(cluster, { stopAtEnd })
    await consumer.run((record) => deliver(forms[Number(record.offset)]!(record)), { outputTopic })
    const expected = 'k0=é😀 k1=1 k2=view k3=A k7= k7= k8=a k8=b k8=c text=a bytes=b k10=a =b =c'.split(' ')
    assert.deepEqual(await written(cluster), expected)
    assert.deepEqual([consumer.stats().outputs, await committed(cluster)], [expected.length, forms.length])
  })

  void test(`a batch handler's outputs have no default key (${style})`, async (t) => {
    const cluster = await startStage(t, 3)
    await consume(cluster, { stopAtEnd }).runBatches(
      (batch) => deliver(Array.from(batch, ({ key, value, offset }) => (offset ? value : new Output(value, { key })))),
      { outputTopic },
    )
    assert.deepEqual(await written(cluster), ['k0=0', '=1', '=2'])
  })
}

void test('an output chooses its topic, event type and metadata', async (t) => {
  const cluster = await startStage(t, 2)
  const route = ({ value, offset }: Record) =>
    offset ? new Output(value, { topic: 'other', eventType: 'Routed', metadata: Buffer.from('{}') }) : value
  await consume(cluster, { stopAtEnd }).run(route, { outputTopic: ['out', 'other'] })
  assert.deepEqual([await written(cluster), await written(cluster, 'other')], [['k0=0'], ['k1=1']])
  const { eventType, metadata } = (await read(cluster, 'other'))[0]!.details()
  assert.deepEqual([eventType, String(metadata)], ['Routed', '{}'])
})

void test('the output topics can be a setting, which null removes', async (t) => {
  const cluster = await startStage(t, 1)
  const consumer = consume(cluster, { stopAtEnd, outputTopic: ['out', 'other'] })
  await consumer.run(({ value }) => [value, new Output(value, { topic: 'other' })])
  assert.deepEqual([await written(cluster), await written(cluster, 'other')], [['k0=0'], ['k0=0']])
  const environment = { CURSUS_CONSUMER_OUTPUT_TOPIC: 'out' }
  assert.deepEqual(loadSettings({ environment, outputTopic: null }), { outputTopic: null })
})

void test('outputTopic must name topics', async (t) => {
  const consumer = consume(await startStage(t, 0), { stopAtEnd })
  const run = (topics: unknown) => consumer.run(() => {}, { outputTopic: topics as string })
  await assert.rejects(run(5), /TypeError: outputTopic must be a string or an array of strings, not a number/)
  await assert.rejects(run(['out', undefined]), /TypeError: .*not an array that contains undefined/)
  await assert.rejects(run([]), /InvalidArgumentError: .*outputTopic/)
})

void test('concurrent calls can reuse one buffer', async (t) => {
  const cluster = await startStage(t, 10)
  const shared = Buffer.alloc(1)
  const handle = ({ value, offset }: Record) =>
    offset < 5 ? shared.fill(value) : Promise.resolve(new Output(shared.fill(value)))
  await consume(cluster, { stopAtEnd }).run(handle, { outputTopic, ordering: 'none' })
  assert.deepEqual(
    (await written(cluster)).sort(),
    range(0, 10).map((i) => `k${i}=${i}`),
  )
})

void test('a wrong result ends the run with its remedy, and writes nothing', async (t) => {
  const cluster = await startStage(t, 1)
  const consumer = consume(cluster, { stopAtEnd })
  const results: [unknown, RegExp][] = [
    [{ key: 'k', value: 'secret' }, /returned a plain object at offset 0 of t-0.*outputTopic.*JSON\.stringify/],
    [Promise.resolve(5), /returned a number/],
    [false, /returned a boolean.*undefined to drop it/],
    [new ArrayBuffer(1), /ArrayBuffer.*Buffer\.from/],
    [new Set(['secret']), /Set.*Array\.from/],
    [['secret', {}], /an array that contains a plain object/],
    [[['secret']], /another array.*flatMap/],
    [[Promise.resolve('secret')], /a promise.*Promise\.all/],
    [['secret'].values().map(String), /a generator.*Array\.from/],
    [new Output('secret', { topic: 'other' }), /other.*outputTopic/],
  ]
  for (const [result, message] of results) {
    const run = consumer.run(() => result as Outputs, { outputTopic, deadLetterTopic: 'dead' })
    await assert.rejects(run, { name: 'InvalidArgumentError', message })
    await assert.rejects(run, (error) => !String(error).includes('secret'))
  }
  await consumer.close()
  assert.deepEqual([await written(cluster), await written(cluster, 'dead'), await committed(cluster)], [[], [], 0])
})

const REFUSALS = [
  ['an oversized key', new Output('v', { key: 'k'.repeat(70_000) }), InvalidArgumentError, /key/],
  ['a lone surrogate', '😀'.slice(1), PermanentError, /value is not valid Unicode/],
  ['a lone surrogate in a key', new Output('v', { key: '\ud800' }), PermanentError, /key is not valid Unicode/],
] as const

for (const [name, refused, errorClass, message] of REFUSALS) {
  void test(`${name} fails only its own record, without retries`, async (t) => {
    const cluster = await startStage(t, 2)
    const consumer = consume(cluster, { stopAtEnd })
    const handle = ({ offset, value }: Record) => (offset ? value : ['discarded', refused])
    const { cause, attempts, record } = await failureOf(consumer.run(handle, { outputTopic, maxRetries: 3 }))
    assert.ok(cause instanceof errorClass, String(cause))
    assert.match(cause.message, message)
    assert.deepEqual([attempts, record?.offset], [1, 0n])

    const onFailure = t.mock.fn((_: Record, error: unknown) => new Output(`ignored ${String(error)}`))
    await consumer.run(handle, { outputTopic, deadLetterTopic: 'dead', onFailure })
    assert.deepEqual(
      onFailure.mock.calls.map((call) => String(call.arguments[1])),
      [String(cause)],
    )
    assert.match((await read(cluster, 'dead'))[0]!.deadLetter()!.cause, message)
    assert.deepEqual(await written(cluster), ['k1=1'])
  })
}

void test('an attempt that fails or times out writes nothing', async (t) => {
  const cluster = await startStage(t, 1)
  async function handle(_: Record, { attempt, signal }: HandlerContext): Promise<Outputs> {
    if (attempt === 1) return ['failed', new Error('returned')] as never
    if (attempt === 2) return ['rejected', Promise.reject(new Error('returned'))] as never
    if (attempt === 3) await once(signal, 'abort')
    return `attempt ${attempt}`
  }
  const options = { outputTopic, maxRetries: 3, retryBackoffMs: 1, handlerTimeoutMs: SHORT_TIMEOUT }
  await consume(cluster, { stopAtEnd }).run(handle, options)
  assert.deepEqual(await written(cluster), ['k0=attempt 4'])
})

void test('without outputTopic, an Output ends the run, and other results are ignored', async (t) => {
  const cluster = await startStage(t, 100)
  const consumer = consume(cluster, { stopAtEnd })
  for (const result of [new Output('v'), [new Output('v')], Promise.resolve(new Output('\ud800'))]) {
    const run = consumer.run(({ offset }) => (offset === 50n ? result : 'ignored'), { deadLetterTopic: 'dead' })
    await assert.rejects(run, /InvalidArgumentError: .*offset 50.*outputTopic/)
  }
  const ignored = ['\ud800', Buffer.from('v'), { value: 'v' }, [5], Object.create(null) as object]
  await consumer.run(({ offset }) => ignored[Number(offset) % ignored.length])
  assert.deepEqual([await written(cluster), await committed(cluster)], [[], 100])
})

void test('a run accepts the outputs of require, and of a reloaded copy of the package', async (t) => {
  assert.equal((require('cursus-consumer') as { Output: unknown }).Output, Output)
  const path = require.resolve('../dist/handlers/outputs.js')
  Reflect.deleteProperty(require.cache, path)
  const reloaded = require(path) as { Output: typeof Output }
  assert.notEqual(reloaded.Output, Output)
  const cluster = await startStage(t, 1)
  await consume(cluster, { stopAtEnd }).run(() => new reloaded.Output('v'), { outputTopic })
  assert.deepEqual(await written(cluster), ['k0=v'])
})

void test('an Output is an immutable value that checks its arguments', () => {
  const output = new Output('v', { key: new Uint8Array([1]), topic: null })
  assert.deepEqual(output, new Output('v', { key: Buffer.from([1]) }))
  assert.notDeepEqual(output, new Output('v'))
  assert.match(inspect(output), /^Output \{\s+value: 'v',\s+key: <Buffer 01>/)
  assert.throws(() => Object.assign(output, { value: 'w' }), TypeError)
  assert.throws(() => new Output({} as never), /TypeError: an output's value .*JSON\.stringify/)
  assert.throws(() => new Output(Promise.resolve('v') as never), /TypeError: an output's value .*: await it/)
  assert.throws(() => new Output(undefined as never), /TypeError: an output's value .*not undefined$/)
  assert.throws(() => new Output('v', 'k' as never), /TypeError: options must be an object/)
  assert.throws(() => new Output('v', { partition: 1 } as never), /TypeError: unknown option partition/)
  for (const name of ['key', 'topic', 'eventType', 'metadata']) {
    assert.throws(() => new Output('v', { [name]: 5 }), new RegExp(`TypeError: an output's ${name} .*not a number`))
  }
})
