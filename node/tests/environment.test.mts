/** `loadSettings`. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { inspect } from 'node:util'

import {
  Consumer,
  HandlerFailedError,
  InvalidSettingError,
  loadSettings,
  setLogger,
  TimedOutError,
} from 'cursus-consumer'

import { committed, consume, PACKAGE, runNode, startCluster } from './support.mjs'

void test('variables get their types, and options that are set override them', () => {
  const environment = {
    CURSUS_CONSUMER_BROKERS: 'a:1, b:2',
    CURSUS_CONSUMER_TOPIC: 'orders',
    CURSUS_CONSUMER_GROUP_ID: '42',
    CURSUS_CONSUMER_MAX_POLL_RECORDS: '7',
    CURSUS_CONSUMER_ENABLE_AUTO_COMMIT: 'false',
    CURSUS_CONSUMER_FETCH_WAIT_MS: '',
    CURSUS_CONSUMER_SERVICE_HOST: 'set by Kubernetes',
    CURSUS_CONSUMER_METRICS_PORT_80_TCP: 'set by Kubernetes',
    TOPIC: 'unrelated',
  }
  assert.deepEqual(loadSettings({ environment, topic: 't', brokers: undefined, groupId: '', maxPollRecords: null }), {
    brokers: ['a:1', 'b:2'],
    topic: 't',
    groupId: '42',
    maxPollRecords: 7,
    enableAutoCommit: false,
  })
})

void test('the process environment configures a consumer', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  process.env.CURSUS_CONSUMER_MAX_POLL_RECORDS = '2'
  t.after(() => delete process.env.CURSUS_CONSUMER_MAX_POLL_RECORDS)
  assert.equal((await consume(cluster, loadSettings({ brokers: cluster.brokers })).poll()).length, 2)
})

void test('an error names the variable, and never shows a secret', () => {
  for (const [name, text] of Object.entries({ MAX_POLL_RECORDS: 'many', AUTH_TOKN: 'hunter2' })) {
    assert.throws(
      () => loadSettings({ environment: { [`CURSUS_CONSUMER_${name}`]: text } }),
      (error: Error) =>
        error instanceof InvalidSettingError &&
        error.message.startsWith(`environment variable CURSUS_CONSUMER_${name}: `) &&
        !inspect(error).includes('hunter2'),
    )
  }
})

void test('a groupId of null means no group, and undefined keeps that of the environment', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const options = { environment: { CURSUS_CONSUMER_GROUP_ID: 'g' }, brokers: cluster.brokers }
  assert.equal(loadSettings({ ...options, groupId: undefined }).groupId, 'g')

  const environment = { CURSUS_CONSUMER_GROUP_TEMPLATE: 'g-{topic}', CURSUS_CONSUMER_DEAD_LETTER_TOPIC: 'dead' }
  const removed = { groupTemplate: null, deadLetterTopic: null }
  assert.deepEqual(loadSettings({ environment, ...removed }), removed)

  // The spread puts the result over defaults that have a group too.
  const reader = consume(cluster, loadSettings({ ...options, groupId: null }))
  reader.assign([0])
  assert.equal((await reader.poll()).length, 3)
  await reader.close()
  assert.equal(await cluster.group('g'), undefined)
})

void test('printed settings mask the token, which a copy of them still sends', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  await cluster.setUser('billing', 'hunter2', 'topic.read,group')
  const environment = { CURSUS_CONSUMER_PRINCIPAL: 'billing', CURSUS_CONSUMER_AUTH_TOKEN: 'hunter2' }
  const settings = loadSettings({ environment })
  assert.equal(inspect(settings), "{ principal: 'billing', authToken: '<secret>' }")
  assert.equal(inspect({ topic: 't', ...settings }), "{ topic: 't', principal: 'billing', authToken: '<secret>' }")
  assert.equal(JSON.stringify({ settings }), '{"settings":{"principal":"billing","authToken":"<secret>"}}')
  assert.deepEqual(structuredClone(settings), { principal: 'billing', authToken: 'hunter2' })
  assert.equal((await consume(cluster, { ...settings }).poll()).length, 1)
})

for (const [name, before] of Object.entries({
  'a byte order mark': '\uFEFF',
  'a line of spaces': 'A=1\n  \n',
  'a line of spaces and a comment': 'A=1\n  \n# The group\nexport ',
})) {
  void test(`a variable of an --env-file counts after ${name}`, async (t) => {
    const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
    t.after(() => rm(folder, { recursive: true }))
    const file = join(folder, '.env')
    await writeFile(file, `${before}CURSUS_CONSUMER_GROUP_ID=billing\r\nCURSUS_CONSUMER_TOPIC=orders\r\n`)
    const program = `import { loadSettings } from 'cursus-consumer'
      const { groupId, topic } = loadSettings()
      console.log(groupId, topic)`
    assert.deepEqual(await runNode(program, `--env-file=${file}`), { code: 0, out: 'billing orders\n' })

    process.env.CURSUS_CONSUMER_GROUP_ID = 'real'
    t.after(() => delete process.env.CURSUS_CONSUMER_GROUP_ID)
    assert.deepEqual(await runNode(program, `--env-file=${file}`), { code: 0, out: 'real orders\n' })
  })
}

function load(variables: Record<string, string>) {
  const entries = Object.entries(variables).map(([name, text]) => [`CURSUS_CONSUMER_${name}`, text] as const)
  return loadSettings({ environment: Object.fromEntries(entries) })
}

/** Returns the list that receives the warnings about settings without effect. */
function collectWarnings(t: TestContext): string[] {
  const lines: string[] = []
  const warn = (line: string) => {
    if (line.includes('no effect')) lines.push(line)
  }
  setLogger({ ...console, warn }, 'warn')
  t.after(() => setLogger(undefined))
  return lines
}

void test('a run uses the run options of the environment', async (t) => {
  const cluster = await startCluster(t, { records: 2 })
  await cluster.createTopic('dead', 1)
  const settings = load({ DEAD_LETTER_TOPIC: 'dead', MAX_RETRIES: '2', HANDLER_RETRY_BACKOFF_MS: '1' })
  assert.deepEqual(settings, { deadLetterTopic: 'dead', maxRetries: 2, handlerRetryBackoffMs: 1 })
  const consumer = consume(cluster, settings)
  const calls: bigint[] = []
  await consumer.run(({ offset }) => {
    calls.push(offset)
    if (offset === 0n) throw new Error('no amount')
    consumer.stop()
  })
  assert.deepEqual(calls, [0n, 0n, 0n, 1n])
  assert.deepEqual([await committed(cluster), (await cluster.endOffsets('dead')).get(0)], [2, 1n])
})

void test('an option of run overrides its variable, with a warning', async (t) => {
  const [cluster, warnings] = [await startCluster(t, { records: 1 }), collectWarnings(t)]
  const consumer = consume(cluster, load({ MAX_RETRIES: '5', HANDLER_TIMEOUT_MS: '50' }))
  await assert.rejects(
    consumer.run((_, { signal }) => once(signal, 'abort'), { maxRetries: 0, handlerTimeoutMs: undefined }),
    (error) => error instanceof HandlerFailedError && error.attempts === 1 && error.cause instanceof TimedOutError,
  )
  await cluster.waitFor(() => warnings.length > 0)
  assert.match(warnings.join('\n'), /^cursus: the setting maxRetries \(5\) .* maxRetries \(0\).*$/)
})

void test('a poll warns that it ignores run options', async (t) => {
  const [cluster, warnings] = [await startCluster(t, { records: 1 }), collectWarnings(t)]
  await consume(cluster, load({ DEAD_LETTER_TOPIC: 'dead' })).poll()
  await cluster.waitFor(() => warnings.length > 0)
  assert.match(warnings.join('\n'), /^cursus: .*poll or a loop.*\(deadLetterTopic\).*$/)
})

void test('a wrong run option names its variable and the remedy', () => {
  assert.throws(() => load({ HANDLER_TIMEOUT: '30' }), /did you mean CURSUS_CONSUMER_HANDLER_TIMEOUT_MS\?/)
  assert.throws(() => load({ CONCURRENCY: '0' }), /CURSUS_CONSUMER_CONCURRENCY: concurrency="0" .* from 1/)
})

const sharedFile = (name: string) => new URL(`../../tests/settings/${name}.toml`, import.meta.url)

void test('the shared settings files load below the environment and the options', () => {
  const brokers = ['127.0.0.1:1', '127.0.0.1:2']
  const expected = {
    brokers,
    topic: 'orders',
    groupId: 'café',
    stopAtEnd: true,
    concurrency: 24,
    maxFailureRatio: 0.02,
  }
  for (const name of ['service', 'service-utf-8-bom', 'service-utf-16-le', 'service-utf-16-be']) {
    assert.deepEqual(loadSettings({ file: sharedFile(name) }), expected)
  }
  const file = sharedFile('service')
  const environment = { CURSUS_CONSUMER_TOPIC: 't', CURSUS_CONSUMER_CONCURRENCY: '2' }
  assert.deepEqual(loadSettings({ file, environment, concurrency: 1 }), { ...expected, topic: 't', concurrency: 1 })
  assert.deepEqual(loadSettings({ file, table: 'tool.billing' }), { topic: 'bills' })
})

void test('an invalid settings file is named', () => {
  const name = 'InvalidSettingError'
  const message = /^(?!.*hunter2).*unquoted-token.toml .*line 3/
  assert.throws(() => loadSettings({ file: sharedFile('unquoted-token') }), { name, message })
  assert.throws(() => loadSettings({ file: 'missing.toml' }), { name, message: /missing.toml/ })
  assert.throws(() => loadSettings({ file: 7 as never }), TypeError)
})

void test('topics come from a file or a variable', async (t) => {
  const cluster = await startCluster(t)
  for (const topic of ['orders', 'refunds', 'returns']) {
    await cluster.createTopic(topic, 1)
    await cluster.produce(topic, ['x'])
  }
  const file = join(PACKAGE, '../tests/settings/topics.toml')
  for (const [variable, expected] of [
    ['', ['orders', 'refunds']],
    ['returns, refunds', ['returns']],
  ] as const) {
    const environment = { CURSUS_CONSUMER_TOPICS: variable }
    const job = new Consumer(loadSettings({ file, environment, brokers: cluster.brokers, stopAtEnd: true }))
    t.after(() => job.close())
    const topics: string[] = []
    // The second job has the same group for refunds, which has committed its record.
    for await (const record of job) {
      topics.push(record.topic)
      job.ack(record)
    }
    assert.deepEqual(topics.sort(), expected)
  }
})
