/** What the log, dead letters and the command say about the errors of real libraries. */

import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import { test, type TestContext } from 'node:test'

import { type Record as Order, setLogger } from 'cursus-consumer'
import got from 'got'
import knex from 'knex'
import { z } from 'zod'
import { z as zod3 } from 'zod/v3'

import { answerQuery, fakePostgres, listen } from '../servers.mjs'
import { consume, failureOf, PACKAGE, run, startCluster } from '../support.mjs'

/** Fails six records, each of three errors twice, and checks that the log and the command show the three. */
async function assertThreeKinds(t: TestContext, handler: (order: Order) => Promise<unknown>, codes: unknown[]) {
  const cluster = await startCluster(t, { records: 6 })
  await cluster.createTopic('dead', 1)
  const logged: string[] = []
  const warn = (line: string) => {
    if (line.startsWith('cursus: the handler failed')) logged.push(line)
  }
  setLogger({ debug() {}, info() {}, warn, error: warn })
  t.after(() => setLogger(undefined))
  const consumer = consume(cluster, { enableAutoCommit: true, stopAtEnd: true })
  await consumer.run(handler, { deadLetterTopic: 'dead' })

  const command = ['command.mjs', '-b', String(cluster.brokers), 'dead', '--dead-letters', '-J']
  const { out } = await run(process.execPath, command, PACKAGE)
  const lines = out.trim().split('\n')
  const rows = lines.map((line) => JSON.parse(line) as { letters: number; location: string })
  const summary = rows.map(({ letters, location }) => `${letters} ${location.split(' ').at(-1)}`)
  assert.deepEqual(
    summary.sort(),
    codes.map((code) => `2 (${code})`),
  )
  assert.equal(logged.length, 3, logged.join('\n'))
}

void test("got's errors are told apart by their status, and not by their URL", async (t) => {
  const statuses = [400, 403, 404]
  const server = createServer(({ url }, response) => response.writeHead(statuses[Number(url!.slice(1)) % 3]!).end())
  const port = await listen(t, server)
  await assertThreeKinds(t, ({ offset }) => got(`http://127.0.0.1:${port}/${offset}`), statuses)
})

void test("knex's errors are told apart by their code, and not by their statement", async (t) => {
  const codes = ['22001', '23502', '23505']
  let queries = 0
  const port = await fakePostgres(t, (socket) => answerQuery(socket, codes[queries++ % 3]))
  const database = knex({ client: 'pg', version: '15', connection: { host: '127.0.0.1', port, user: 'test' } })
  t.after(() => database.destroy())
  await assertThreeKinds(t, async ({ offset }) => database.raw(`SELECT ${offset}`), codes)
})

void test("a zod error's cause has the path and message of each of eight fields", async (t) => {
  const fields = ['id', 'customer', 'email', 'street', 'city', 'country', 'currency', 'status']
  const schema = z.object({ order: z.object(Object.fromEntries(fields.map((name) => [name, z.enum(['a', 'b'])]))) })
  const consumer = consume(await startCluster(t, { records: 1 }), { enableAutoCommit: true })
  await failureOf(consumer.run(() => schema.parse({ order: {} })))
  const issues = fields.map((name) => `order.${name}: Invalid option: expected one of "a"|"b"`)
  const lastError = consumer.stats().lastError!
  assert.ok(lastError.includes(`ZodError: ${issues.join('; ')}`), lastError)
})

void test("a zod 3 error's cause has each issue once", async (t) => {
  const schema = zod3.object({ id: zod3.number(), amount: zod3.number() })
  const consumer = consume(await startCluster(t, { records: 1 }), { enableAutoCommit: true })
  await failureOf(consumer.run(() => schema.parse({})))
  const lastError = consumer.stats().lastError!
  assert.ok(lastError.includes('ZodError: id: Required; amount: Required'), lastError)
  assert.equal(lastError.match(/Required/g)?.length, 2, lastError)
})

void test("a zod error's issue about a password does not hide the next one", async (t) => {
  const schema = zod3.object({ password: zod3.string(), amount: zod3.number() })
  const consumer = consume(await startCluster(t, { records: 1 }), { enableAutoCommit: true })
  await failureOf(consumer.run(() => schema.parse({})))
  const lastError = consumer.stats().lastError!
  assert.ok(lastError.includes('ZodError: password: *** amount: Required'), lastError)
})
