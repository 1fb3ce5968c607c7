/** Type-checks and runs the Node examples of the package's README and the manual. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { createInterface } from 'node:readline'
import { test, type TestContext } from 'node:test'

import type { EmbeddedCluster } from 'cursus-consumer/testing'
import pg from 'pg'

import { NEEDS_POSTGRESQL, startPostgresql } from '../postgresql.mjs'
import { answerQuery, fakePostgres, listen } from '../servers.mjs'
import { type ExitResult, PACKAGE, run, runNode, startCluster, TIMEOUT } from '../support.mjs'

const DOCS = join(PACKAGE, '../docs')
const IMPORTS =
  "import { Readable } from 'node:stream'\nimport { pipeline } from 'node:stream/promises'\n" +
  "import { Batch, causedBy, ClosedError, Consumer, isNetworkError, loadSettings, PermanentError, RebalancingError, Record, RetryableError, setLogger, UnavailableError } from 'cursus-consumer'\n"

const readme = await readFile(join(PACKAGE, 'README.md'), 'utf8')
const names = (await readdir(DOCS)).filter((name) => name.endsWith('.md'))
const pages = [readme, ...(await Promise.all(names.map((name) => readFile(join(DOCS, name), 'utf8'))))]
// The tutorial's blocks have a title, and python/tests/test_tutorial.py runs them.
const blocks = Array.from(pages.join('').matchAll(/```js\n([^]*?)```/g), ([, block]) => block!)
const isProgram = (block: string) => block.startsWith('import') && !/\/(prometheus|opentelemetry)'/.test(block)

/** The complete programs for the local cluster. */
const programs = blocks.filter((block) => block.includes('127.0.0.1:9000'))
const pollProgram = programs.find((block) => block.includes('the group rebalanced'))!

/** The redrive example without its imports and its handler, which each test supplies. */
const redrive = /^const group = [^]*/m.exec(await readFile(join(PACKAGE, 'examples/redrive.mjs'), 'utf8'))![0]

function exampleWith(text: string): string {
  const found = blocks.filter((block) => block.includes(text) && !programs.includes(block))
  assert.equal(found.length, 1, `exactly one example must contain ${text}`)
  return found[0]!.replace("['127.0.0.1:9000']", 'process.argv[1]')
}

/** Starts a cluster with ten records in partition 0 of `orders`, and none in partition 1. */
async function startOrders(t: TestContext): Promise<EmbeddedCluster> {
  const cluster = await startCluster(t)
  await cluster.createTopic('orders', 2)
  await cluster.produce(
    'orders',
    Array.from({ length: 10 }, () => ({ key: 'customer-1', value: 'two apples' })),
    0,
  )
  return cluster
}

function runFragment(cluster: EmbeddedCluster, code: string): Promise<ExitResult> {
  const setup = `const brokers = process.argv[1]
    const consumer = new Consumer({ brokers, topic: 'orders', groupId: 'billing', commitMode: ${code.includes('.stream(') ? "'ack'" : 'undefined'} })
    const print = (...values) => console.log(values.join(' '))
    const printNext = async (reader) => print((await reader.poll()).at(0).offset)
    const forget = () => {}, offsetInMyDatabase = async () => 7n
    let work = async (record) => { print(record.offset); process.exit() }\n`
  return runNode(`${IMPORTS}${setup}${code}\nprocess.exit()`, cluster.brokers[0]!)
}

const EXIT_AT_LOG = `const writeOutput = process.stdout.write.bind(process.stdout)
  process.stdout.write = (text) => { writeOutput(text); process.exit() }\n`

/** Text that identifies a fragment, code to run before and after it, and the expected output. */
const FRAGMENTS: [text: string, before: string, after: string, output: RegExp][] = [
  ['concurrency: 64', '', '', /^0\n$/],
  [
    'afterAnHour',
    "work = async ({ offset }) => { print(offset); process.emit('SIGTERM') }",
    'print(consumer.state)',
    /^0\nclosed\n$/,
  ],
  [
    'function deliver',
    "work = () => Promise.reject(Object.assign(new Error(), { code: 'ECONNRESET' }))",
    'for (const waitedMs of [0, 601_000]) await deliver(null, { waitedMs }).catch(({ name }) => print(name))',
    /^Error\nPermanentError\n$/,
  ],
  [
    'saveFailure',
    `process.removeAllListeners('warning')
    work = async ({ value }) => value
    { const consumer = new Consumer({ brokers, topic: 'orders', groupId: 'billing', valueDeserializer: JSON.parse })
    const saveFailure = (value, cause) => { print(value, cause.name); consumer.stop() }`,
    '}',
    /^two apples SyntaxError\n$/,
  ],
  [
    'causedBy',
    `class PoolExhaustedError extends Error {}
    const succeed = work
    let calls = 0
    work = (record) => calls++ > 0 ? succeed(record) : Promise.reject(new Error('', { cause: new PoolExhaustedError() }))`,
    '',
    /^0\n$/,
  ],
  [
    'function enrich',
    `const customers = new Map(), parse = JSON.parse
    JSON.parse = (text) => text === 'two apples' ? { customer: 'ann' } : parse(text)
    { const consumer = new Consumer({ brokers, topic: 'orders', groupId: 'billing', stopAtEnd: true })`,
    'print(consumer.stats().outputs) }',
    /^10\n$/,
  ],
  ['maxCallsPerSecond', '', '', /^0\n$/],
  ['consumer.batches(', '', '', /^0\n$/],
  ['of job', 'work = async ({ offset }) => print(offset)', 'print(job.state)', /^(\d\n){10}closed\n$/],
  [
    'job.stopSignal',
    "work = async () => process.emit('SIGTERM')\ntry {",
    '} catch ({ message }) { print(message) }',
    /^stopped by SIGTERM\n$/,
  ],
  ['seekToEnd', 'await consumer.start()', 'await printNext(consumer)', /^5\n$/],
  ['runBatches', 'const insertAll = ([value]) => { print(value); consumer.stop() }', '', /^two apples\n$/],
  [
    'function showLetter',
    `const metadata = '{"topic":"orders","partition":2,"offset":17,"group":"billing","attempts":4,"cause":"bad"}'`,
    "showLetter(new Record({ topic: 'dead', partition: 0, offset: 0, value: '', details: { metadata } }))",
    /^billing orders 2 17n bad\n$/,
  ],
  [
    'await pipeline',
    "work = async ({ offset }) => { if (offset === 3n) throw new Error('failed') }\ntry {",
    '} catch (error) { await consumer.commit(); print(error.message, await consumer.committed(0)) }',
    /^failed 3\n$/,
  ],
  [
    'await service.run(work)',
    `Object.assign(process.env, { CURSUS_CONSUMER_BROKERS: brokers, CURSUS_CONSUMER_DEAD_LETTER_TOPIC: 'orders.failed' })
    process.chdir('../tests/settings')`,
    '',
    /^0\n$/,
  ],
  ["on('assigned'", '', 'await printNext(consumer)', /^7\n$/],
  [
    'setLogger',
    'console.info = (line) => { print(line); process.exit() }',
    'while (true) await consumer.poll()',
    /billing/,
  ],
  ['registerMetrics', "import { register } from 'prom-client'", 'print(await register.metrics())', /_live\{.*\} 1\n/],
  [
    'instrument(',
    `import { ConsoleMetricExporter, MeterProvider, PeriodicExportingMetricReader } from '@opentelemetry/sdk-metrics'
    import { metrics } from '@opentelemetry/api'
    const reader = new PeriodicExportingMetricReader({ exporter: new ConsoleMetricExporter() })
    metrics.setGlobalMeterProvider(new MeterProvider({ readers: [reader] }))`,
    'await reader.forceFlush()',
    /messaging\.process\.duration\.count/,
  ],
]

for (const [text, before, after, output] of FRAGMENTS) {
  void test(`the example with ${text} runs`, async (t) => {
    const cluster = await startOrders(t)
    await cluster.createTopic('orders.failed', 1)
    await cluster.createTopic('orders.enriched', 1)
    const { code, out } = await runFragment(cluster, [before, exampleWith(text), after].join('\n'))
    assert.equal(code, 0, out)
    assert.match(out, output)
  })
}

const TESTED_SEPARATELY = ['async function handle(', 'tlsCaFile', 'shippingUrl', 'serviceUrl', 'databaseUrl']

void test('every fragment has a test', () => {
  const tested = [...FRAGMENTS.map(([text]) => text), ...TESTED_SEPARATELY].map(exampleWith)
  assert.deepEqual(new Set(blocks.filter((block) => !isProgram(block))), new Set(tested))
})

void test('every example type-checks', async (t) => {
  const folder = join(PACKAGE, 'build/readme')
  await mkdir(folder, { recursive: true })
  t.after(() => rm(folder, { recursive: true }))
  const application = `import type { HandlerContext, Record as Read, TopicPartition } from 'cursus-consumer'
    import pg from 'pg'
    declare const brokers: string[]
    declare const shippingUrl: string, serviceUrl: string, databaseUrl: string
    declare const customers: Map<string, object>
    declare class PoolExhaustedError extends Error {}
    declare function insertAll(values: Buffer[]): Promise<void>
    declare function saveFailure(value: Buffer, cause: unknown): Promise<void>
    declare function work(record: Read): Promise<void>
    declare function forget(partitions: readonly TopicPartition[]): void
    declare function offsetInMyDatabase(partition: TopicPartition): Promise<bigint>\n`
  const files = await Promise.all(
    blocks.map(async (block, i) => {
      const setup = isProgram(block) ? '' : `${IMPORTS}declare const consumer: Consumer\n`
      // The examples are JavaScript, so their handlers have no annotations.
      const typed = block
        .replace('post(record, { signal })', 'post(record, { signal }: HandlerContext)')
        .replace(/(?<=function \w+)\(record(?=\)|, \{)/g, '(record: Read')
        .replace(/(?<=function \w+)\(record, context\)/g, '(record: Read, context: HandlerContext)')
      await writeFile(join(folder, `${i}.mts`), application + setup + typed)
      return join(folder, `${i}.mts`)
    }),
  )
  const strict = ['--noEmit', '--strict', '--target', 'es2025', '--module', 'nodenext', '--types', 'node']
  assert.deepEqual(
    await run(join(PACKAGE, 'node_modules/.bin/tsc'), [...strict, '--skipLibCheck', ...files], PACKAGE),
    {
      code: 0,
      out: '',
    },
  )
})

void test('the TypeScript service compiles and calls the handler of each topic', async (t) => {
  const folder = join(PACKAGE, 'build/service')
  await mkdir(folder, { recursive: true })
  t.after(() => rm(folder, { recursive: true }))
  const page = await readFile(join(DOCS, 'groups.md'), 'utf8')
  await writeFile(join(folder, 'service.mts'), await readFile(join(PACKAGE, 'examples/several_topics.mts')))
  const strict = ['--strict', '--target', 'es2025', '--module', 'nodenext', '--types', 'node', '--skipLibCheck']
  const files = ['--rootDir', folder, join(folder, 'service.mts')]
  assert.deepEqual(await run(join(PACKAGE, 'node_modules/.bin/tsc'), [...strict, ...files], PACKAGE), {
    code: 0,
    out: '',
  })

  const cluster = await startCluster(t)
  for (const [topic, value] of Object.entries({ orders: { id: 7, cents: 250 }, refunds: { order_id: 7 } })) {
    await cluster.createTopic(topic, 1)
    await cluster.produce(topic, [JSON.stringify(value)])
  }
  const settings = /```toml\n([^]*?)```/.exec(page)![1]!
  await writeFile(join(folder, 'service.toml'), `${settings}brokers = "${cluster.brokers.join()}"\nstop_at_end = true`)
  const { code, out } = await run(process.execPath, ['service.mjs'], folder)
  assert.deepEqual([code, out.trim().split('\n').sort()], [0, ['charge 7 250', 'repay 7']])
})

void test('the TLS example connects', async (t) => {
  const cluster = await startOrders(t)
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  await cluster.useTls(folder)
  await cluster.setUser('billing', 'hunter2', 'topic.read,group')
  await writeFile(join(folder, 'token'), 'hunter2')
  const code = `process.chdir(${JSON.stringify(folder)})\n${exampleWith('tlsCaFile')}await printNext(secure)`
  assert.deepEqual(await runFragment(cluster, code), { code: 0, out: '0\n' })
})

void test('the dead-letter example writes and commits the failed record', async (t) => {
  const cluster = await startOrders(t)
  await cluster.createTopic('orders.failed', 1)
  await cluster.produce('orders', [{ key: 'customer-2', value: '' }], 0)
  const setup = `work = async () => {}
    setInterval(() => consumer.stats().deadLetters > 0 && consumer.stop(), 10)\n`
  const read = `const reader = new Consumer({ brokers: process.argv[1], topic: 'orders.failed' })
    reader.assign({ 0: 0n })
    for (const letter of await reader.poll()) console.log('letter', String(letter.key), letter.deadLetter().attempts)
    await reader.close()`
  const { code, out } = await runFragment(cluster, setup + exampleWith('async function handle(') + read)
  assert.equal(code, 0, out)
  assert.deepEqual(out.match(/^letter .*/gm), ['letter customer-2 1'])
  assert.equal((await cluster.committed('billing', 'orders')).get(0), 11n)
})

void test("the redrive example handles one group's letters", async (t) => {
  const cluster = await startOrders(t)
  await cluster.createTopic('orders.failed', 1)
  await cluster.createTopic('orders.failed-again', 1)
  await cluster.produce('orders.failed', [{ value: 'not a letter' }], 0)
  const setup = `process.removeAllListeners('warning')
    process.env.CURSUS_CONSUMER_BROKERS = brokers
    process.env.CURSUS_CONSUMER_DEAD_LETTER_TOPIC = 'orders.failed'
    for (const [groupId, bad] of [['billing', 7n], ['shipping', 3n]]) {
      await new Consumer(loadSettings({ topic: 'orders', groupId, stopAtEnd: true, maxRetries: 0 })).run(({ offset }) => {
        if (offset === bad) throw new Error('failed')
      })
    }
    work = async ({ topic, offset, value }) => print(topic, offset, value)\n`
  const ended = await runFragment(cluster, setup + redrive)
  assert.deepEqual(ended, { code: 0, out: 'orders 7 two apples\nskipped: 2, failed again: 0\n' })
  assert.deepEqual([...(await cluster.committed('billing-redrive', 'orders.failed')).values()], [3n])

  const again = `process.env.CURSUS_CONSUMER_BROKERS = brokers\n${redrive}`
  assert.deepEqual(await runFragment(cluster, again), { code: 0, out: 'skipped: 0, failed again: 0\n' })
  const misspelled = await runFragment(cluster, again.replace('billing', 'biling'))
  assert.equal(misspelled.code, 1)
  assert.match(misspelled.out, /every letter was skipped: check that biling /)

  const stage = await runFragment(cluster, `work = () => 'result'\n${again.replace('billing', 'shipping')}`)
  assert.equal(stage.code, 1)
  assert.match(stage.out, /result would be lost: add the service's outputTopic/)
})

void test('the redrive example commits and reports an early end on SIGTERM', async (t) => {
  const cluster = await startOrders(t)
  await cluster.createTopic('orders.failed', 1)
  await cluster.createTopic('orders.failed-again', 1)
  const setup = `process.removeAllListeners('warning')
    process.env.CURSUS_CONSUMER_BROKERS = brokers
    process.env.CURSUS_CONSUMER_DEAD_LETTER_TOPIC = 'orders.failed'
    await new Consumer(loadSettings({ topic: 'orders', groupId: 'billing', stopAtEnd: true, maxRetries: 0 })).run(({ offset }) => {
      if (offset < 3n) throw new Error('failed')
    })
    work = async () => process.emit('SIGTERM')\n`
  const ended = await runFragment(cluster, setup + redrive)
  assert.deepEqual(ended, { code: 1, out: 'skipped: 0, failed again: 0\n' })
  assert.deepEqual([...(await cluster.committed('billing-redrive', 'orders.failed')).values()], [1n])
})

void test('the cancellation example posts a record', async (t) => {
  const server = createServer((request, response) => request.resume().on('end', () => response.end()))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  const cluster = await startOrders(t)
  await cluster.createTopic('orders.failed', 1)
  const setup = `const shippingUrl = 'http://127.0.0.1:${(server.address() as AddressInfo).port}'
    const post = fetch
    globalThis.fetch = (url, request) => { print(request.body); consumer.stop(); return post(url, request) }\n`
  assert.deepEqual(await runFragment(cluster, setup + exampleWith('shippingUrl')), { code: 0, out: 'two apples\n' })
  assert.deepEqual([...(await cluster.committed('billing', 'orders')).values()], [1n])
})

/** Code that runs a recipe's handler over the ten orders, and prints those that it gives up on. */
const runRecipe = (handler: string) => `process.removeAllListeners('warning')
  const job = new Consumer({ brokers, topic: 'orders', groupId: 'billing', stopAtEnd: true })
  const onFailure = ({ offset }, error) => print(offset, error.code ?? error)
  await job.run(${handler}, { maxRetries: 0, retryBackoffMs: 1, maxRetryBackoffMs: 1, onFailure })`

/** Starts a server that gives these answers, and then 200. Returns the HTTP recipe for it. */
async function httpRecipe(t: TestContext, answers: [status: number, retryAfter?: string][]): Promise<string> {
  const server = createServer((request, response) => {
    const [status, after] = answers.shift() ?? [200]
    request
      .resume()
      .on('end', () => response.writeHead(status, after === undefined ? {} : { 'Retry-After': after }).end())
  })
  return `const serviceUrl = 'http://127.0.0.1:${await listen(t, server)}'\n${exampleWith('serviceUrl')}`
}

void test('the HTTP recipe waits for a busy server, and gives up only on bad records', async (t) => {
  const past = new Date(0).toUTCString()
  const recipe = await httpRecipe(t, [
    [429, '0.01'],
    [503],
    [503, past],
    [429, '-5'],
    [429, 'soon'],
    [200],
    [422],
    [500],
  ])
  const cluster = await startOrders(t)
  const ended = await runFragment(cluster, recipe + runRecipe('post'))
  assert.deepEqual(ended, { code: 0, out: '1 PermanentError: HTTP 422\n2 Error: HTTP 500\n' })
  assert.equal((await cluster.committed('billing', 'orders')).get(0), 10n)
})

for (const [name, text] of [
  ['HTTP recipe', 'serviceUrl'],
  ['cancellation example', 'shippingUrl'],
] as const) {
  for (const status of [301, 302, 303]) {
    void test(`the ${name} commits nothing that the server redirects with ${status}`, async (t) => {
      const requests = new Set<string>()
      const server = createServer((request, response) => {
        requests.add(`${request.method} ${request.url}`)
        request.resume()
        response.writeHead(request.url === '/' ? status : 200, { Location: '/moved' }).end()
      })
      const setup = `const ${text} = 'http://127.0.0.1:${await listen(t, server)}'\n`
      const run = text === 'serviceUrl' ? 'await consumer.run(post)' : ''
      // Without a destination, the first failure ends the run.
      const example = exampleWith(text).replace(", deadLetterTopic: 'orders.failed'", '')
      const cluster = await startOrders(t)
      const { code, out } = await runFragment(cluster, setup + example + run)
      assert.match(out, new RegExp(`\\[cause\\]: Error: (HTTP|shipping answered) ${status}`))
      assert.deepEqual([code, [...requests]], [1, ['POST /']])
      assert.equal((await cluster.committed('billing', 'orders')).get(0) ?? 0n, 0n)
    })
  }
}

void test('the HTTP recipe waits for a silent server, whenever the garbage collector runs', async (t) => {
  let requests = 0
  const server = createServer((_, response) => ++requests > 2 && response.end())
  const recipe = exampleWith('serviceUrl').replace('10_000', 'timeouts.pop() ?? 10_000')
  const setup = `import { setFlagsFromString } from 'node:v8'
    import { runInNewContext } from 'node:vm'
    setFlagsFromString('--expose-gc')
    setInterval(runInNewContext('gc'), 50)
    const timeouts = [500, 500], serviceUrl = 'http://127.0.0.1:${await listen(t, server)}'\n`
  const run = runRecipe('post').replace('onFailure })', 'onFailure, handlerTimeoutMs: 20_000 })')
  const cluster = await startOrders(t)
  assert.deepEqual(await runFragment(cluster, setup + recipe + run), { code: 0, out: '' })
  assert.equal((await cluster.committed('billing', 'orders')).get(0), 10n)
})

void test('the HTTP recipe reads seconds and dates from Retry-After', async (t) => {
  const recipe = await httpRecipe(t, [[429, '120'], [503, new Date(60_000).toUTCString()], [503]])
  const calls = `Date.now = () => 0
    for (let i = 0; i < 3; i++) await post({ value: '' }, new AbortController()).catch(({ delayMs }) => print(String(delayMs)))`
  assert.deepEqual(await runFragment(await startOrders(t), recipe + calls), {
    code: 0,
    out: '120000\n60000\nundefined\n',
  })
})

void test('the PostgreSQL recipe leaves a read-only server, and gives up only on a bad record', async (t) => {
  const readOnly = new Set<Socket>()
  // Each record has four statements, and the fifth record fails at its second.
  let statements = 0
  const port = await fakePostgres(t, (socket) => {
    if (readOnly.size < 3) readOnly.add(socket)
    if (readOnly.has(socket)) answerQuery(socket, '25006')
    else answerQuery(socket, ++statements === 18 ? '23514' : undefined)
  })
  const setup = `import pg from 'pg'\nconst databaseUrl = 'postgres://test@127.0.0.1:${port}'\n`
  const ended = await runFragment(await startOrders(t), setup + exampleWith('databaseUrl') + runRecipe('insert'))
  assert.deepEqual([ended, statements], [{ code: 0, out: '4 23514\n' }, 38])
})

void test('the PostgreSQL recipe waits out a crash during a transaction', NEEDS_POSTGRESQL, async (t) => {
  const [database, cluster] = await Promise.all([startPostgresql(t), startCluster(t)])
  await cluster.createTopic('orders', 1)
  await cluster.produce('orders', ['one', 'two', 'one', 'three'])
  async function connect(): Promise<pg.Client> {
    const client = new pg.Client(database.url).on('error', () => {})
    await client.connect()
    return client
  }
  const before = await connect()
  await before.query('CREATE TABLE orders (value bytea PRIMARY KEY); CREATE TABLE totals AS SELECT 0 AS orders')
  // The lock holds the recipe's first transaction between its two writes.
  await before.query('BEGIN; LOCK TABLE totals')
  const setup = `import pg from 'pg'\nconst databaseUrl = '${database.url}'\nconsole.error = () => {}\n`
  const running = runFragment(cluster, setup + exampleWith('databaseUrl') + runRecipe('insert'))
  const isHeld = async () => (await before.query('SELECT FROM pg_locks WHERE NOT granted')).rowCount === 1
  await cluster.waitFor(isHeld, { timeoutMs: TIMEOUT })
  await database.crash()
  await database.start()

  assert.deepEqual(await running, { code: 0, out: '' })
  const after = await connect()
  const { rows } = await after.query('SELECT orders, (SELECT count(*)::int FROM orders) AS stored FROM totals')
  await after.end()
  assert.deepEqual(rows, [{ orders: 3, stored: 3 }])
  assert.equal((await cluster.committed('billing', 'orders')).get(0), 4n)
})

// In python/tests, test_readme_programs.py runs the README's handler.
const printsOffsets = (block: string) => block !== pollProgram && !block.includes('orders.jsonl')
for (const [i, program] of programs.filter(printsOffsets).entries()) {
  void test(`program ${i} of the manual prints and commits every record`, { timeout: 4 * TIMEOUT }, async (t) => {
    const cluster = await startOrders(t)
    const address = cluster.brokers[0]!
    const flags = ['--input-type=module', '--eval', program.replace('127.0.0.1:9000', address)]
    const child = spawn(process.execPath, flags, { cwd: PACKAGE, stdio: ['ignore', 'pipe', 'inherit'] })
    t.after(() => child.kill('SIGKILL'))
    const closed = once(child, 'close')
    for await (const line of createInterface(child.stdout)) {
      if (line.startsWith('0 9')) child.kill('SIGTERM')
    }
    assert.deepEqual(await closed, [0, null], program)
    assert.equal((await cluster.committed('billing', 'orders')).get(0), 10n, program)
  })
}

void test('the poll program prints a record', async (t) => {
  const cluster = await startOrders(t)
  const ended = await runNode(EXIT_AT_LOG + pollProgram.replace('127.0.0.1:9000', cluster.brokers[0]!))
  assert.deepEqual(ended, { code: 0, out: 'running 0 0 two apples\n' })
})

void test('the examples of tests and of the embedded cluster run', async () => {
  for (const name of ['an empty order is dead-lettered', 'a retry is described']) {
    const tested = await runNode(exampleWith(`test('${name}'`))
    assert.equal(tested.code, 0, tested.out)
    assert.match(tested.out, /pass 1\n/)
  }
  const [broker] = Array.from(readme.matchAll(/```sh\nnode -e "([^]*?)"\n```/g), ([, script]) => script!)
  // Use a free port, and exit instead of waiting for Ctrl-C.
  const script = `${broker!.replace('port: 9000,', '')}.then(() => { console.log('runs'); process.exit() })`
  assert.deepEqual(await run('node', ['-e', script], PACKAGE), { code: 0, out: 'runs\n' })
})
