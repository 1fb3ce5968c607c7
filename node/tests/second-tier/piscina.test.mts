/** Runs the recipe for handlers that compute in a piscina pool. */

import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { text } from 'node:stream/consumers'
import { test, type TestContext } from 'node:test'

import type { EmbeddedCluster } from 'cursus-consumer/testing'

import { committed, consume, PACKAGE, range, startCluster, TIMEOUT } from '../support.mjs'

const EXAMPLES = join(PACKAGE, 'examples')

/** Runs the recipe until it has committed `count` records, stops it, and returns the offsets that it has printed. */
async function handle(t: TestContext, cluster: EmbeddedCluster, folder: string, count: number): Promise<number[]> {
  const program = spawn(process.execPath, [join(folder, 'piscina.mjs'), String(cluster.brokers), 't', 'g'])
  t.after(() => program.kill('SIGKILL'))
  const ended = Promise.all([text(program.stdout), text(program.stderr), once(program, 'exit')])
  const isDone = async () => program.exitCode !== null || (await committed(cluster)) === count
  await cluster.waitFor(isDone, { timeoutMs: TIMEOUT })
  program.kill('SIGTERM')
  const [output, errors] = await ended
  assert.equal(program.exitCode, 0, errors)
  return Array.from(output.matchAll(/^0@(\d+): [0-9a-f]{16}$/gm), ([, offset]) => Number(offset))
}

async function lettersOf(cluster: EmbeddedCluster) {
  const count = Number((await cluster.endOffsets('t.failed')).get(0))
  const letters = []
  for await (const record of consume(cluster, { topic: 't.failed', groupId: 'reader' })) {
    letters.push(record.deadLetter()!)
    if (letters.length === count) break
  }
  return letters
}

void test('the recipe keeps the order of a key, and a letter names the line in the worker', async (t) => {
  const cluster = await startCluster(t, { records: 20 })
  await cluster.createTopic('t.failed', 1)
  await cluster.produce('t', [{ key: 'other', value: '' }])
  assert.deepEqual(await handle(t, cluster, EXAMPLES, 21), range(0, 20))
  const [letter] = await lettersOf(cluster)
  assert.deepEqual([letter!.attempts, letter!.cause], [1, 'PermanentError: the order is empty'])
  assert.match(letter!.location!, /^piscina-worker\.mjs:\d+ in work$/)
})

void test('the recipe waits out a wrapped outage, and ends a runaway call and survives an exit', async (t) => {
  // Inside the package, the copies find both libraries.
  const folder = await mkdtemp(join(PACKAGE, 'build', 'piscina-'))
  t.after(() => rm(folder, { recursive: true }))
  const faults = `async function work(text) {
    if (text === 'runaway') for (;;);
    if (text === 'quit') process.exit(3)
    if (text === 'outage' && (globalThis.refusals = (globalThis.refusals ?? 0) + 1) < 3) {
      throw new Error('cannot store', { cause: Object.assign(new Error('refused'), { code: 'ECONNREFUSED' }) })
    }`
  const worker = await readFile(join(EXAMPLES, 'piscina-worker.mjs'), 'utf8')
  await writeFile(join(folder, 'piscina-worker.mjs'), worker.replace('async function work(text) {', faults))
  const main = await readFile(join(EXAMPLES, 'piscina.mjs'), 'utf8')
  const impatient = main.replace('30_000', '3000').replace("ordering: 'key',", "ordering: 'key', maxRetries: 0,")
  // With one thread, the last record is handled only if the runaway call has really ended.
  await writeFile(join(folder, 'piscina.mjs'), impatient.replace('= availableParallelism()', '= 1'))

  const cluster = await startCluster(t)
  await cluster.createTopic('t.failed', 1)
  await cluster.produce('t', ['outage', 'good', 'runaway', 'quit', 'good'])
  assert.deepEqual(await handle(t, cluster, folder, 5), [0, 1, 4])
  const [runaway, exit, ...others] = await lettersOf(cluster)
  assert.match(runaway!.cause, /handlerTimeoutMs/)
  assert.match(exit!.cause, /exited with code: 3/)
  assert.deepEqual(others, [])
})
