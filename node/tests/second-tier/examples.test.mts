/** Runs the example programs. */

import assert from 'node:assert/strict'
import { type ChildProcess, spawn } from 'node:child_process'
import nodeCluster from 'node:cluster'
import { once } from 'node:events'
import { type AddressInfo, createServer } from 'node:net'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { finished } from 'node:stream/promises'
import { test, type TestContext } from 'node:test'

import type { EmbeddedCluster } from 'cursus-consumer/testing'

import { committed, consume, PACKAGE, TIMEOUT, serviceEnvironment, startCluster } from '../support.mjs'

interface Program {
  process: ChildProcess
  /** The lines of its standard output. */
  lines: string[]
  errorOutput: string[]
}

function start(t: TestContext, name: string, cluster: EmbeddedCluster, ...given: string[]): Program {
  return launch(t, name, cluster, [], given)
}

function launch(t: TestContext, name: string, cluster: EmbeddedCluster, flags: string[], given: string[]): Program {
  const command = [...flags, join(PACKAGE, 'examples', name)]
  if (name !== 'service.mjs') command.push(String(cluster.brokers), ...given)
  const program = spawn(process.execPath, command, { env: serviceEnvironment(cluster) })
  t.after(() => program.kill('SIGKILL'))
  const linesOf = (stream: NodeJS.ReadableStream) => {
    const lines: string[] = []
    let rest = ''
    stream.setEncoding('utf8').on('data', (more: string) => {
      const parts = (rest + more).split('\n')
      rest = parts.pop()!
      lines.push(...parts)
    })
    return lines
  }
  return { process: program, lines: linesOf(program.stdout), errorOutput: linesOf(program.stderr) }
}

/** Waits for a program's end. */
async function end({ process: program, errorOutput }: Program): Promise<number | string> {
  if (program.exitCode === null && program.signalCode === null) await once(program, 'exit')
  await Promise.all([finished(program.stdout!), finished(program.stderr!)])
  return errorOutput.join('\n') || (program.exitCode ?? program.signalCode!)
}

void test('the worker prints each record until Ctrl-C', async (t) => {
  const cluster = await startCluster(t, { records: 100 })
  const worker = start(t, 'worker.mjs', cluster, 't', 'g')
  await cluster.waitFor(() => worker.lines.length === 100, { timeoutMs: TIMEOUT })
  assert.equal(worker.lines[99], 't-0@99: 99')
  worker.process.kill('SIGINT')
  assert.equal(await end(worker), 0)
  assert.equal(Object.keys((await cluster.group('g'))!.members).length, 0)
  assert.equal(await committed(cluster), 100)
})

void test('the service finishes its current record on SIGTERM and reprocesses nothing', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 2000 })
  await cluster.createTopic('dead', 1)
  const service = start(t, 'service.mjs', cluster)
  await cluster.waitFor(() => service.lines.length > 50, { timeoutMs: TIMEOUT })
  service.process.kill('SIGTERM')
  assert.equal(await end(service), 0)
  assert.match(service.lines.shift()!, /^listening on /)
  const rest: string[] = []
  const consumer = consume(cluster)
  for (;;) {
    const batch = await consumer.poll({ timeoutMs: 300 })
    for (const record of batch) rest.push(`${record.partition}@${record.offset}`)
    if (batch.length === 0 && [...(await consumer.lag()).values()].every((lag) => lag === 0n)) break
  }
  const worked = new Set(service.lines)
  assert.deepEqual(
    rest.filter((place) => worked.has(place)),
    [],
    'a processed record was redelivered',
  )
  assert.equal(worked.size + rest.length, 2000)
})

void test('the service writes dead letters, serves metrics and probes, and commits on SIGTERM', async (t) => {
  const cluster = await startCluster(t)
  await cluster.createTopic('dead', 1)
  await cluster.produce(
    't',
    ['one', '', 'three'].map((value) => ({ key: 'k', value })),
  )
  const service = start(t, 'service.mjs', cluster)
  await cluster.waitFor(() => service.lines.includes('0@2'), { timeoutMs: TIMEOUT })
  const get = async (path: string) => (await fetch(service.lines[0]!.replace('listening on ', '') + path)).text()
  assert.deepEqual([await get('/livez'), await get('/readyz')], ['ok', 'ok'])
  const counted = /^cursus_consumer_dead_letters_total\{.*\} 1$/m
  await cluster.waitFor(async () => counted.test(await get('/metrics')), { timeoutMs: TIMEOUT })
  service.process.kill('SIGTERM')
  assert.match(String(await end(service)), /CURSUS_HANDLERS.*the order is empty/)
  assert.deepEqual([service.process.exitCode, await committed(cluster)], [0, 3])
  const letter = (await consume(cluster, { topic: 'dead', groupId: 'reader' }).poll()).at(0)!
  assert.match(
    String(letter.details().metadata),
    /"attempts":1,"cause":"PermanentError: the order is empty".*"offset":1,/,
  )
})

void test('in a cluster worker, the service exits if its port is taken', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t)
  const taken = createServer().listen(0, '127.0.0.1')
  t.after(() => taken.close())
  await once(taken, 'listening')
  // Like pm2, this imports the service, and keeps a rejection from ending the worker.
  const loader = "process.on('unhandledRejection', () => {}); import(url.pathToFileURL(process.argv[1]))"
  const execArgv = ['--eval', loader]
  const exec = join(PACKAGE, 'examples/service.mjs')
  const args: string[] = []
  nodeCluster.setupPrimary({ exec, execArgv, args, silent: true })
  const address = `127.0.0.1:${(taken.address() as AddressInfo).port}`
  const worker = nodeCluster.fork({ ...serviceEnvironment(cluster), MONITORING_ADDRESS: address })
  t.after(() => worker.process.kill('SIGKILL'))
  const [errorOutput] = await Promise.all([text(worker.process.stderr!), once(worker, 'exit')])
  assert.equal(worker.process.exitCode, 1)
  assert.match(errorOutput, /another worker of this cluster.*Give each worker its own/)
})

void test('the streams example reads on demand', async (t) => {
  const cluster = await startCluster(t)
  await cluster.produce('t', ['one', 'two', 'three', 'four'])
  const program = start(t, 'streams.mjs', cluster, 't', 'g', '3')
  await end(program)
  assert.deepEqual(program.lines, ['ONE', 'TWO', 'THREE'])
  assert.deepEqual(program.errorOutput.at(-1), 'revoked: t-0')
  assert.equal(program.process.exitCode, 0)
})

void test('the stage enriches orders, drops cancelled ones and dead-letters invalid ones', async (t) => {
  const cluster = await startCluster(t)
  await cluster.createTopic('orders.enriched', 1)
  await cluster.createTopic('orders.failed', 1)
  const orders = ['no JSON', '{"cancelled":true}', '{}', '{"quantity":2,"price":3}']
  await cluster.produce(
    't',
    orders.map((value) => ({ key: 'k', value })),
  )
  const stage = start(t, 'enrich.mjs', cluster)
  const [output] = await consume(cluster, { topic: 'orders.enriched', groupId: 'reader' }).poll({ timeoutMs: TIMEOUT })
  assert.deepEqual([String(output?.key), String(output?.value)], ['k', '{"quantity":2,"price":3,"total":6}'])
  stage.process.kill('SIGTERM')
  const outcome = String(await end(stage))
  assert.deepEqual([stage.process.exitCode, await committed(cluster)], [0, 4], outcome)
  assert.deepEqual(await cluster.endOffsets('orders.enriched'), new Map([[0, 1n]]))
  assert.deepEqual(await cluster.endOffsets('orders.failed'), new Map([[0, 2n]]))
})

void test('the stage stores an output once although its reply is lost', async (t) => {
  const cluster = await startCluster(t)
  await cluster.createTopic('orders.enriched', 1)
  await cluster.createTopic('orders.failed', 1)
  await cluster.produce('t', [{ key: 'ACME Corp', value: '{"quantity":2,"price":3}' }])
  await cluster.loseReply('BATCH')
  const stage = start(t, 'enrich.mjs', cluster)
  const [output] = await consume(cluster, { topic: 'orders.enriched', groupId: 'reader' }).poll({ timeoutMs: TIMEOUT })
  assert.equal(String(output?.key), 'ACME Corp')
  stage.process.kill('SIGTERM')
  const outcome = String(await end(stage))
  assert.deepEqual([stage.process.exitCode, await committed(cluster)], [0, 1], outcome)
  assert.deepEqual(await cluster.endOffsets('orders.enriched'), new Map([[0, 1n]]))
})

/** Starts an example that runs `code` instead of printing the result of its fourth record. */
function startWithFault(t: TestContext, name: string, cluster: EmbeddedCluster, code: string): Program {
  const preload = `import { readSync } from 'node:fs'
    const write = process.stdout.write.bind(process.stdout)
    const log = (line) => write(line + '\\n')
    let count = 0
    process.stdout.write = (text, done) => { if (!text.startsWith('listening') && ++count === 4) { ${code}; done() } else write(text, done) }`
  const flag = `--import=data:text/javascript,${encodeURIComponent(preload)}`
  return launch(t, name, cluster, [flag], ['t', 'g'])
}

for (const name of ['worker.mjs', 'service.mjs', 'streams.mjs']) {
  void test(`${name} survives a rebalance while it processes a record`, async (t) => {
    const cluster = await startCluster(t, { records: 20 })
    await cluster.createTopic('dead', 1)
    const program = startWithFault(t, name, cluster, "log('blocked'); readSync(0, Buffer.alloc(1))")
    await cluster.waitFor(() => program.lines.includes('blocked'), { timeoutMs: TIMEOUT })
    const members = async () => Object.keys((await cluster.group('g'))!.members)
    await cluster.expireMember('g', (await members())[0]!)
    await cluster.waitFor(async () => (await members()).length === 1, { timeoutMs: TIMEOUT })
    await cluster.produce('t', ['20'])
    program.process.stdin!.end()
    const printed = (offset: number) => program.lines.some((line) => new RegExp(`\\b${offset}$`).test(line))
    await cluster.waitFor(() => printed(20) || program.process.exitCode !== null, { timeoutMs: TIMEOUT })
    assert.equal(program.process.exitCode, null, program.errorOutput.join('\n'))
    assert.ok(printed(3), 'the interrupted record is redelivered')
  })
}

const ARGUMENTS = {
  'service.mjs': [],
  'streams.mjs': ['g'],
  'worker.mjs': ['g'],
}

for (const [name, given] of Object.entries(ARGUMENTS)) {
  void test(`${name} stops gracefully if Ctrl-C arrives twice`, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    await cluster.createTopic('dead', 1)
    const leaving = await cluster.hold('LEAVE_GROUP')
    const program = start(t, name, cluster, 't', ...given)
    await cluster.waitFor(() => program.lines.some((line) => !line.startsWith('listening')), { timeoutMs: TIMEOUT })
    program.process.kill('SIGINT')
    await leaving.reached({ timeoutMs: TIMEOUT })
    program.process.kill('SIGINT')
    await leaving.release()
    const outcome = String(await end(program))
    assert.deepEqual([program.process.exitCode, await committed(cluster)], [0, 1], outcome)
  })
}

void test('the service waits for a dependency whose outage outlasts its retries', async (t) => {
  const cluster = await startCluster(t)
  await cluster.createTopic('dead', 1)
  await cluster.produce(
    't',
    Array.from({ length: 5 }, () => ({ key: 'k', value: 'v' })),
  )
  const fault = `globalThis.failures ??= 0
    if (++failures < 4) count -= 1
    throw new TypeError('fetch failed', { cause: { code: 'UND_ERR_SOCKET' } })`
  const { lines } = startWithFault(t, 'service.mjs', cluster, fault)
  await cluster.waitFor(() => lines.includes('0@4'), { timeoutMs: TIMEOUT })
  assert.deepEqual(lines.slice(1), ['0@0', '0@1', '0@2', '0@3', '0@4'])
})

for (const name of ['worker.mjs', 'streams.mjs']) {
  void test(`${name} commits exactly the records before a failing one`, async (t) => {
    const cluster = await startCluster(t, { records: 20 })
    const program = startWithFault(t, name, cluster, "throw new Error('bad record')")
    await once(program.process, 'close')
    assert.equal(program.process.exitCode, 1)
    assert.deepEqual(await cluster.committed('g', 't'), new Map([[0, 3n]]))
  })
}
