/**
 * Tests how this package treats failed calls in a run with no option, or with only a destination for them.
 *
 * The engine's part, such as whole outages and jobs with many bad records, is in tests/simulation/scenes/safe_defaults.rs.
 */

import assert from 'node:assert/strict'
import { existsSync } from 'node:fs'
import { mkdtempDisposable, writeFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { constants, tmpdir } from 'node:os'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { describe, test, type TestContext } from 'node:test'
import { setImmediate as nextTurn } from 'node:timers/promises'

import { Batch, PermanentError, type Record, RetryAfterError, type RunOptions, setLogger } from 'cursus-consumer'

import { listen, refusingPort } from './servers.mjs'
import { committed, consume, deferred, failureOf, startCluster, TIMEOUT, waitsAfter } from './support.mjs'

void test('a plain run loses no update of a counter', async (t) => {
  const cluster = await startCluster(t, { partitions: 6, records: 3000 })
  for (const method of ['run', 'runBatches'] as const) {
    let counter = 0
    await consume(cluster, { groupId: method, stopAtEnd: true })[method](async (item: Record | Batch) => {
      const loaded = counter
      await nextTurn()
      counter = loaded + (item instanceof Batch ? item.length : 1)
    })
    assert.equal(counter, 3000)
  }
})

void test('a given ordering makes a run concurrent, even if it is the default one', async (t) => {
  const cluster = await startCluster(t, { partitions: 16, records: 16 })
  const allStarted = deferred()
  let started = 0
  const handle = () => {
    if (++started === 16) allStarted.resolve()
    return allStarted.promise
  }
  await consume(cluster, { stopAtEnd: true }).run(handle, { ordering: 'partition' })
  assert.equal(started, 16)
})

const OUTAGES = {
  'refused connections': refusingPort,
  'HTTP 503': (t: TestContext) =>
    listen(
      t,
      createServer((_, response) => response.writeHead(503).end()),
    ),
}

for (const method of ['run', 'runBatches'] as const) {
  for (const [outage, start] of Object.entries(OUTAGES)) {
    void test(`${method} waits after ${outage} of a real server`, async (t) => {
      const url = `http://127.0.0.1:${await start(t)}`
      const cluster = await startCluster(t, { brokers: 1, records: 1 })
      await cluster.createTopic('dead', 1)
      let calls = 0
      const handle = async () => {
        if (++calls > 1) return
        const response = await fetch(url)
        await response.arrayBuffer()
        throw new Error('the request failed', { cause: response })
      }
      await consume(cluster, { stopAtEnd: true })[method](handle, { maxRetries: 0, deadLetterTopic: 'dead' })
      assert.deepEqual([calls, (await cluster.endOffsets('dead')).get(0)], [2, 0n])
    })
  }
}

const errorWith = (fields: object) => Object.assign(new Error('failed'), fields)
const wrapped = (cause: unknown) => new Error('cannot save', { cause })
const refused = errorWith({ code: 'ECONNREFUSED' })
const busy = (status = 503) => new Response(null, { status })

class HttpError extends Error {}
class ServiceUnavailable extends HttpError {
  readonly status = 503
}

void test('network errors, full disks and busy HTTP servers wait', async (t) => {
  const outages = {
    network: refused,
    'wrapped twice': wrapped(wrapped(refused)),
    'in a group': new AggregateError([new Error('other'), refused]),
    'full disk': wrapped(errorWith({ code: 'ENOSPC' })),
    'full disk in better-sqlite3': errorWith({ code: 'SQLITE_FULL' }),
    'full disk in node:sqlite': errorWith({ code: 'ERR_SQLITE_ERROR', errcode: 13 }),
    'lock in better-sqlite3': errorWith({ code: 'SQLITE_BUSY' }),
    'stale snapshot in better-sqlite3': wrapped(errorWith({ code: 'SQLITE_BUSY_SNAPSHOT' })),
    'full disk in PostgreSQL': wrapped(errorWith({ code: '53100', severity: 'ERROR' })),
    quota: errorWith({ code: 'EDQUOT' }),
    'quota, as Node reports it': errorWith({
      code: `Unknown system error -${constants.errno.EDQUOT}`,
      errno: -constants.errno.EDQUOT,
      syscall: 'write',
    }),
    ...Object.fromEntries([429, 502, 503, 504, 529].map((status) => [`thrown ${status}`, busy(status)])),
    'response as the cause': wrapped(busy()),
    'attached response, as in ky': wrapped(errorWith({ response: busy() })),
    'response under another name': errorWith({ $response: { statusCode: 503 } }),
    'headers, as in undici': errorWith({ code: 'UND_ERR_RESPONSE', statusCode: 429, headers: {} }),
    'HTTP class': new ServiceUnavailable(),
  }
  assert.deepEqual(await waitsAfter(t, outages), Object.keys(outages))
})

void test('a record that always causes a network error is given up once others have succeeded', async (t) => {
  const cluster = await startCluster(t, { brokers: 1, partitions: 1, records: 3 })
  const givenUp: number[] = []
  const handle = (record: Record) => {
    if (Number(record.offset) === 0) throw refused
  }
  const onFailure = (record: Record) => void givenUp.push(Number(record.offset))
  const consumer = consume(cluster, { stopAtEnd: true, maxPollIntervalMs: 1000 })
  await consumer.run(handle, { ordering: 'none', concurrency: 1, onFailure })
  assert.deepEqual([givenUp, consumer.reachedEnd], [[0], true])
})

void describe('Retry-After is the least delay of a record that waits', { concurrency: true }, () => {
  const headers = { 'Retry-After': '0.3' }
  const errors = {
    'response as the cause': () => wrapped(new Response(null, { status: 503, headers })),
    'attached response': () => errorWith({ response: { status: 429, headers: { 'retry-after': '0.3' } } }),
    'headers beside the status': () => errorWith({ statusCode: 429, headers }),
    'in a group': () => new AggregateError([refused, errorWith({ statusCode: 429, headers })]),
    date: () => errorWith({ status: 503, headers: { 'retry-after': new Date(Date.now() + 1400).toUTCString() } }),
  }
  for (const [name, error] of Object.entries(errors)) {
    void test(name, async (t) => {
      const cluster = await startCluster(t, { brokers: 1, records: 1 })
      const starts: number[] = []
      const handle = () => {
        starts.push(performance.now())
        if (starts.length === 1) throw error()
      }
      await consume(cluster, { stopAtEnd: true }).run(handle, { maxRetries: 0, retryBackoffMs: 1, onFailure: () => {} })
      assert.equal(starts.length, 2)
      assert.ok(starts[1]! - starts[0]! >= 300, String(starts))
    })
  }
})

void test('an unusable Retry-After leaves the backoff', async (t) => {
  const values = ['', 'soon', '-1', 'Infinity', 'Wed, 21 Oct 2015 07:28:00 GMT']
  const errors = values.map((value) => [value, errorWith({ status: 429, headers: { 'retry-after': value } })] as const)
  assert.deepEqual(await waitsAfter(t, Object.fromEntries(errors)), values)
})

const HAS_FULL_DEVICE = { skip: !existsSync('/dev/full') && 'needs /dev/full' }

void test('a real write to a full device waits', HAS_FULL_DEVICE, async (t) => {
  const full = await writeFile('/dev/full', 'order').catch((error: unknown) => error)
  assert.deepEqual(await waitsAfter(t, { full }), ['full'])
})

for (const [lock, statement] of [
  ['a lock', 'BEGIN IMMEDIATE'],
  ['a stale snapshot', 'INSERT INTO orders VALUES (2)'],
] as const) {
  void test(`${lock} in a real SQLite database waits`, async (t) => {
    await using folder = await mkdtempDisposable(join(tmpdir(), 'cursus-'))
    using ours = new DatabaseSync(join(folder.path, 'shop.db'))
    using theirs = new DatabaseSync(join(folder.path, 'shop.db'))
    ours.exec('PRAGMA journal_mode = WAL; CREATE TABLE orders (id); BEGIN; SELECT * FROM orders')
    theirs.exec(statement)
    const locked = await Promise.try(() => ours.exec('INSERT INTO orders VALUES (1)')).catch((error: unknown) => error)
    assert.match(String(locked), /database is locked/)
    assert.deepEqual(await waitsAfter(t, { locked }), ['locked'])
  })
}

void test('errors that only resemble an outage are given up', async (t) => {
  const others = {
    'bare code': errorWith({ code: 429 }),
    'bare status': errorWith({ status: 503 }),
    SMTP: errorWith({
      code: 'EENVELOPE',
      responseCode: 504,
      response: '504 5.5.2 Need a full address',
      command: 'RCPT',
    }),
    'HTTP 500': errorWith({ response: busy(500) }),
    'HTTP 404': busy(404),
    words: new Error('HTTP 503: ENOSPC'),
    'missing file': errorWith({ code: 'ENOENT', errno: -2, syscall: 'open' }),
    'constraint in node:sqlite': errorWith({ code: 'ERR_SQLITE_ERROR', errcode: 2067 }),
    "a connection's conflict with its own statement in SQLite": errorWith({ code: 'SQLITE_LOCKED' }),
    "a query over PostgreSQL's limit for temporary files": errorWith({ code: '53400', severity: 'ERROR' }),
    'no error': null,
  }
  assert.deepEqual(await waitsAfter(t, others), [])
})

void test('our classes and permanentOn override a default outage, and unavailableOn adds to it', async (t) => {
  const full = errorWith({ code: 'ENOSPC' })
  const errors = {
    permanent: new PermanentError('given up', { cause: refused }),
    'wrapped permanent': wrapped(new PermanentError('given up', { cause: busy() })),
    'retry after': new RetryAfterError(1, 'later', { cause: refused }),
    matched: full,
    'matched cause': wrapped(full),
    added: new RangeError('the pool is exhausted'),
    default: wrapped(refused),
  }
  const options: RunOptions<Record> = {
    permanentOn: (error) => error === full,
    unavailableOn: (error) => error instanceof RangeError,
  }
  assert.deepEqual(await waitsAfter(t, errors, options), ['added', 'default'])
})

void test('a returned error is classified like a thrown one', async (t) => {
  const cluster = await startCluster(t, { records: 2 })
  const results = [refused, await Promise.allSettled([Promise.reject(refused)]), 'stored', new PermanentError('bad')]
  const givenUp: unknown[] = []
  await consume(cluster, { stopAtEnd: true }).run(() => results.shift(), {
    retryBackoffMs: 1,
    maxRetries: 1,
    onFailure: ({ offset }, cause, { attempt }) => givenUp.push([offset, String(cause), attempt]),
  })
  assert.deepEqual(givenUp, [[1n, 'PermanentError: bad', 1]])
})

void test('onFailure waits out its own outage', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const outages = [refused, busy(), errorWith({ code: 'ENOSPC' })]
  const onFailure = () => {
    if (outages.length > 0) throw wrapped(outages.shift())
  }
  await consume(cluster, { stopAtEnd: true }).run(() => new PermanentError('bad'), { retryBackoffMs: 1, onFailure })
  assert.deepEqual([outages.length, await committed(cluster)], [0, 1])
})

void test('a run without a destination ends at a refused connection', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const url = `http://127.0.0.1:${await refusingPort(t)}`
  const { attempts, message } = await failureOf(consume(cluster).run(() => fetch(url)))
  assert.equal(attempts, 1)
  assert.match(message, /ECONNREFUSED/)
})

void test('the secrets of a URL reach no log, letter or error message', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  await cluster.createTopic('dead', 1)
  const lines: string[] = []
  setLogger({ ...console, warn: (line: string) => lines.push(line) }, 'warn')
  t.after(() => setLogger(undefined))
  // fetch refuses a URL with credentials, and quotes it.
  const url = `http://user:hunter2@127.0.0.1:${await refusingPort(t)}/orders?api_key=hunter3`
  const post = () => fetch(url).catch(wrapped)
  const consumer = consume(cluster, { stopAtEnd: true })

  const failed = await failureOf(consumer.run(post, { maxRetries: 0, onFailure: post }))
  const unclassified = await consumer.run(post, { permanentOn: () => assert.fail() }).catch(String)
  await consumer.run(post, { maxRetries: 0, deadLetterTopic: 'dead' })
  const letter = (await consume(cluster, { topic: 'dead', groupId: 'reader' }).poll()).at(0)!
  await cluster.waitFor(() => lines.some((line) => line.includes('/orders')))
  for (const text of [failed.message, failed.stack, unclassified, letter.details().metadata, lines.join('\n')]) {
    assert.match(String(text), /127\.0\.0\.1:\d+\/orders/)
    assert.doesNotMatch(String(text), /hunter/)
  }
})

void test("a credential masks the rest of its line, but not an error's code, cause or siblings", async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  await cluster.createTopic('dead', 1)
  const lines: string[] = []
  setLogger({ ...console, warn: (line: string) => lines.push(line) }, 'warn')
  t.after(() => setLogger(undefined))
  const denied = Object.assign(new Error(JSON.stringify({ password: 'a"hunter2' })), { code: 'DENIED' })
  const cause = new AggregateError([denied, new Error('password = hunter3'), new RangeError('too late')], 'all failed')
  const save = () => Promise.reject(new Error('cannot log in with password=a;hunter4', { cause }))
  await consume(cluster, { stopAtEnd: true }).run(save, { maxRetries: 0, deadLetterTopic: 'dead' })

  const letter = (await consume(cluster, { topic: 'dead', groupId: 'reader' }).poll()).at(0)!
  const expected =
    'Error: cannot log in with password=***; caused by AggregateError: all failed ' +
    '[Error: {"password":*** (code: DENIED); Error: password = *** RangeError: too late]'
  assert.equal(letter.deadLetter()?.cause, expected)
  await cluster.waitFor(() => lines.some((line) => line.includes(expected)))
  assert.doesNotMatch(lines.join('\n'), /hunter/)
})

for (const ordering of [undefined, 'key'] as const) {
  void test(`with ${ordering ?? 'default'} ordering, a key's next call waits until its lost one returns`, async (t) => {
    const cluster = await startCluster(t)
    await cluster.produce(
      't',
      ['paid', 'shipped'].map((value) => ({ key: 'order', value })),
    )
    const consumer = consume(cluster, { heartbeatIntervalMs: 100 })
    let assignments = 0
    consumer.on('assigned', () => assignments++)
    const [stalled, resumed] = [deferred(), deferred()]
    const writes: string[] = []
    let calls = 0
    const running = consumer.run(
      async ({ value }) => {
        if (++calls === 1) {
          stalled.resolve()
          await resumed.promise
        }
        writes.push(String(value))
      },
      { ordering },
    )

    await stalled.promise
    await cluster.expireMember('g', Object.keys((await cluster.group('g'))!.members)[0]!)
    await cluster.waitFor(() => assignments === 2, { timeoutMs: TIMEOUT })
    // Ten heartbeats are ample time for a call that does not wait.
    await cluster.clearRequests()
    await cluster.waitForRequests('HEARTBEAT', 10, TIMEOUT)
    resumed.resolve()
    await cluster.waitFor(() => writes.length === 3, { timeoutMs: TIMEOUT })
    consumer.stop()
    await running
    assert.deepEqual(writes, ['paid', 'paid', 'shipped'])
  })
}
