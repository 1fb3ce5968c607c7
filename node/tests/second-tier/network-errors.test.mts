/** `isNetworkError`, with the errors that real clients raise against local servers. */

import assert from 'node:assert/strict'
import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, readFile, rm } from 'node:fs/promises'
import { createServer as createHttpServer } from 'node:http'
import { createServer, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { inspect } from 'node:util'

import axios from 'axios'
import { isNetworkError, TimedOutError } from 'cursus-consumer'
import got from 'got'
import pg from 'pg'
import Stripe from 'stripe'

import { answerQuery, fakePostgres, listen, refusingPort } from '../servers.mjs'
import { committed, consume, failureOf, PACKAGE, startCluster, TIMEOUT, waitsAfter } from '../support.mjs'

type Client = (port: number, timeout: number) => Promise<unknown>
type Fault = (socket: Socket) => void

const http = axios.create({ proxy: false })
const url = (port: number) => `http://127.0.0.1:${port}/`
const database = (port: number, timeout: number) => ({
  host: '127.0.0.1',
  port,
  user: 'test',
  connectionTimeoutMillis: timeout,
  query_timeout: timeout,
})

const HTTP_CLIENTS: Record<string, Client> = {
  fetch: async (port, timeout) => (await fetch(url(port), { signal: AbortSignal.timeout(timeout) })).text(),
  axios: (port, timeout) => http.get(url(port), { timeout }),
  'axios with a signal': (port, timeout) => http.get(url(port), { signal: AbortSignal.timeout(timeout) }),
}

const PG_CLIENTS = {
  'pg.Pool': (port, timeout) => new pg.Pool(database(port, timeout)).query('SELECT 1'),
  async 'pg.Client'(port, timeout) {
    const client = new pg.Client(database(port, timeout)).on('error', () => {})
    await client.connect()
    await client.query('SELECT 1')
  },
} satisfies Record<string, Client>

const FAULTS: Record<string, Fault> = {
  resets: (socket) => socket.resetAndDestroy(),
  closes: (socket) => socket.end(),
  hangs: () => {},
}

function serve(t: TestContext, onRequest: Fault): Promise<number> {
  return listen(
    t,
    createServer((socket) => socket.once('data', () => onRequest(socket))),
  )
}

async function assertClassified(expected: boolean, request: Promise<unknown>): Promise<void> {
  await assert.rejects(request, (error) => {
    assert.equal(isNetworkError(error), expected, inspect(error, { depth: 1 }))
    assert.equal(isNetworkError(new Error('cannot ship the order', { cause: error })), expected)
    return true
  })
}

for (const [name, request] of Object.entries({ ...HTTP_CLIENTS, ...PG_CLIENTS })) {
  void test(`${name} has a network error if its server refuses`, async (t) => {
    await assertClassified(true, request(await refusingPort(t), TIMEOUT))
  })

  for (const [verb, fault] of Object.entries(FAULTS)) {
    void test(`${name} has a network error if its server ${verb}, at once or later`, async (t) => {
      const inBody = (header: string) =>
        serve(t, (socket) => socket.write(`HTTP/1.1 200 OK\r\n${header}\r\n\r\n5\r\nab`, () => fault(socket)))
      const headers = ['Content-Length: 99', 'Content-Length: 99\r\nConnection: close', 'Transfer-Encoding: chunked']
      const servers = [serve(t, fault), ...(name in PG_CLIENTS ? [fakePostgres(t, fault)] : headers.map(inBody))]
      const timeout = verb === 'hangs' ? 200 : TIMEOUT
      await Promise.all(servers.map(async (port) => assertClassified(true, request(await port, timeout))))
    })
  }
}

void test('an invalid server certificate is a network error', async (t) => {
  const [cluster, folder] = [await startCluster(t), await mkdtemp(join(tmpdir(), 'cursus-'))]
  t.after(() => rm(folder, { recursive: true }))
  for (const certificate of [undefined, 'expired', 'self_signed']) {
    await cluster.useTls(folder, certificate)
    await assertClassified(true, fetch(`https://${cluster.brokers[0]}`))
    await assertClassified(true, http.get(`https://${cluster.brokers[0]}`))
  }
})

void test('pg has a network error for a dead client, an exhausted pool and a missing socket file', async (t) => {
  const settings = database(await fakePostgres(t, (socket) => socket.end()), TIMEOUT)
  const pool = new pg.Pool({ ...settings, max: 1 })
  const client = (await pool.connect()).on('error', () => {})
  await assert.rejects(client.query('SELECT 1'))
  await assertClassified(true, client.query('SELECT 1'))
  pool.options.connectionTimeoutMillis = 1
  await assertClassified(true, pool.query('SELECT 1'))
  await assertClassified(true, new pg.Client({ ...settings, host: join(PACKAGE, 'build') }).connect())
})

void test("PostgreSQL's errors count only if they concern the connection", async (t) => {
  const outages = ['08006', '53300', '57P01', '57P02', '57P03', '57P04']
  for (const code of [...outages, '08P01', '22P02', '23505', '25006', '40P01', '54000', '57014']) {
    const port = await fakePostgres(t, (socket) => answerQuery(socket, code))
    await assertClassified(outages.includes(code), PG_CLIENTS['pg.Pool'](port, TIMEOUT))
  }
})

void test('errors that a record can cause are not network errors', async (t) => {
  const server = createHttpServer((request, response) => {
    response.writeHead(Number(request.url!.slice(1)), { location: request.url }).end('ECONNRESET')
  })
  const base = url(await listen(t, server))
  for (const target of ['no URL', 'http://', base.replace('http', 'gopher'), `${base}302`]) {
    await assertClassified(false, fetch(target))
    await assertClassified(false, http.get(target))
  }
  for (const status of [400, 404, 408, 429, 500, 503]) await assertClassified(false, http.get(`${base}${status}`))
  await assertClassified(false, http.get(`${base}200`, { maxContentLength: 1 }))
  await assertClassified(false, fetch(`${base}200`, { headers: { name: 'two\nlines' } }))
  await assertClassified(false, (await fetch(`${base}200`)).json())
  await assertClassified(false, readFile(join(PACKAGE, 'no such file')))
  assert.equal(isNetworkError(new Error('bad status: timeout expired')), false)
})

void test('a child process that rejects its input is not a network error', async () => {
  const child = spawn(process.execPath, ['--version'])
  const [error] = (await once(child.stdin.end(Buffer.alloc(10_000_000)), 'error')) as [NodeJS.ErrnoException]
  assert.deepEqual([error.code, isNetworkError(error), isNetworkError({ cause: error })], ['EPIPE', false, false])
})

void test('the timeout of a synchronous child process is not a network error', () => {
  const hang = () => execFileSync(process.execPath, ['--eval', 'setInterval(() => {}, 1000)'], { timeout: 1 })
  assert.throws(hang, (cause: NodeJS.ErrnoException) => {
    const copy = Object.assign(new Error('the command timed out', { cause }), { code: cause.code })
    const besideOutage = new AggregateError([cause, { code: 'ECONNRESET' }])
    assert.deepEqual(
      [cause.code, ...[cause, copy, besideOutage].map(isNetworkError)],
      ['ETIMEDOUT', false, false, true],
    )
    return true
  })
})

void test('Stripe holds its outages in a field', async (t) => {
  const request = (port: number, timeout = TIMEOUT) => {
    const settings = { host: '127.0.0.1', port, protocol: 'http', timeout, maxNetworkRetries: 0 } as const
    return new Stripe('test', settings).customers.retrieve('1')
  }
  const rejecting = createHttpServer((_, response) => response.writeHead(400).end('{"error": {}}'))
  await Promise.all([
    assertClassified(true, request(await refusingPort(t))),
    assertClassified(true, request(await serve(t, FAULTS.closes!))),
    assertClassified(true, request(await serve(t, FAULTS.hangs!), 200)),
    assertClassified(false, request(await listen(t, rejecting))),
  ])
})

void test('the errors of clients that are not installed here are recognised by their fields', () => {
  class SimpleError extends Error {}
  const outages = [
    { code: 14, message: '14 UNAVAILABLE: No connection established' },
    { name: 'MaxRetriesPerRequestError' },
    { message: 'Command timed out after 5000ms waiting to be sent' },
    { code: 'PROTOCOL_CONNECTION_LOST' },
    { code: 'EPIPE', fatal: true },
    { code: 4031, fatal: true },
    { code: 'ETIMEDOUT', syscall: 'connect' },
    { code: 'ETIMEDOUT' },
    { code: 'EPIPE', isAxiosError: true },
    { message: 'fetch failed', cause: { code: 'EPIPE' } },
    { name: 'MongoBulkWriteError', errorResponse: { name: 'MongoServerSelectionError' } },
    { code: '08P01', severity: 'FATAL' },
    { message: 'LOADING Redis is loading the dataset in memory' },
    { name: 'ReplyError', previousErrors: [{ message: 'LOADING Redis is loading the dataset in memory' }] },
    { message: 'LOADING Valkey is loading the dataset in memory' },
    new SimpleError('LOADING not ready yet'),
    new SimpleError('ERR max number of clients reached'),
    new SimpleError('ERR max number of clients + cluster connections reached'),
    { name: 'SequelizeConnectionRefusedError', original: { code: 'ECONNREFUSED' } },
    { name: 'SequelizeDatabaseError', original: { code: '57P01' } },
    { name: 'SequelizeConnectionAcquireTimeoutError' },
    { name: 'SequelizeConnectionTimedOutError' },
    { code: 'ER_SERVER_SHUTDOWN' },
    { name: 'MongoServerError', code: 91 },
    { name: 'MongoServerError', code: 11600 },
    { name: 'MongoBulkWriteError', code: 11600 },
  ]
  const others = [
    { code: 14, message: 'Command failed: convert' },
    { code: 4031, message: 'the card is blocked' },
    { code: 12, message: '12 UNIMPLEMENTED' },
    { code: 91, message: 'Command failed: convert' },
    { message: 'LOADING is not a status of an order' },
    new SimpleError("ERR unknown command 'LOADING '"),
    new SimpleError("ERR unknown command 'ERR max number of clients reached'"),
    { name: 'SequelizeDatabaseError', original: { code: '42601', message: 'syntax error' } },
    { name: 'SequelizeUniqueConstraintError', errors: [{}], original: { code: 'ER_DUP_ENTRY' } },
    { name: 'ValidationError', original: { code: '08001', city: 'Barcelona' } },
    { name: 'ReplyError', previousErrors: [{ message: 'ERR wrong number of arguments' }] },
    { name: 'MongoBulkWriteError', errorResponse: { code: 11000 } },
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test('the errors of postgres.js count only if they concern the connection, also inside those of drizzle', () => {
  const outages = [
    { code: 'CONNECTION_CLOSED' },
    { code: 'CONNECT_TIMEOUT' },
    { code: 'QUEUE_TIMEOUT' },
    { code: 'QUERY_TIMEOUT', cause: { code: 'CANCEL_UNANSWERED' } },
  ]
  const others = [
    { code: 'QUERY_TIMEOUT', cause: { code: '57014' } },
    { code: 'CONNECTION_ENDED' },
    { code: 'UNDEFINED_VALUE' },
    { code: '23505' },
  ]
  const all = [...outages, ...others]
  const message = 'Failed query: insert into t values ($1)\nparams: a - Connection terminated unexpectedly'
  assert.deepEqual(all.filter(isNetworkError), outages)
  assert.deepEqual(
    all.filter((cause) => isNetworkError(new Error(message, { cause }))),
    outages,
  )
})

void test("knex's errors count only if they concern the connection, whatever the statement quotes", () => {
  const lost = 'Connection terminated unexpectedly'
  const outages = [
    { message: `insert into "t" ("v") values ($1) - ${lost}` },
    { message: `/* orders */ select 2 - 1 - ${lost}` },
    { message: '\n  UPDATE t\n  SET v = $1 - Query read timeout' },
    { message: 'COMMIT; - Client has encountered a connection error and is not queryable' },
    {
      name: 'KnexTimeoutError',
      message:
        'Knex: Timeout acquiring a connection. The pool is probably full. Are you missing a .transacting(trx) call?',
    },
  ]
  const others = [
    { name: 'KnexTimeoutError', message: 'Defined query timeout of 50ms exceeded when running query.' },
    { code: '23505', message: `insert into u values ('a - ${lost}') - duplicate key value violates unique constraint` },
    { code: 'P0001', message: `select reject($1) - bad status - ${lost}` },
    { message: `select 'a - ${lost}' - Query values must be an array` },
    { message: `unknown status: a - ${lost}` },
    { message: `insert failed: a - ${lost}`, cause: { code: '23505' } },
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test("MySQL's errors count only if they concern the connection or the user's limits", () => {
  const outages = [
    { code: 'ER_TOO_MANY_USER_CONNECTIONS', errno: 1203, sqlState: '42000' },
    { code: 'ER_USER_LIMIT_REACHED', errno: 1226, sqlState: '42000' },
    { errno: 1927, sqlState: '70100' },
    { code: 'ER_SOCKET_UNEXPECTED_CLOSE', errno: 45009, sqlState: '08S01' },
    { code: 'ER_CONNECTION_TIMEOUT', errno: 45012, sqlState: '08S01' },
    { code: 'ER_CMD_CONNECTION_CLOSED', errno: 45013, sqlState: '08S01' },
    { code: 'ER_SOCKET_TIMEOUT', errno: 45026, sqlState: '08S01' },
  ]
  const others = [
    { code: 'ER_DUP_ENTRY', errno: 1062, sqlState: '23000' },
    { code: 'ER_PARSE_ERROR', errno: 1064, sqlState: '42000' },
    { code: 'ER_NET_PACKET_TOO_LARGE', errno: 1153, sqlState: '08S01', fatal: true },
    { code: 'ER_STATEMENT_TIMEOUT', errno: 1969, sqlState: '70100' },
    { errno: 1927 },
  ]
  const all = [...outages, ...others]
  assert.deepEqual(all.filter(isNetworkError), outages)
  assert.deepEqual(
    all.filter((original) => isNetworkError({ name: 'SequelizeDatabaseError', original })),
    outages,
  )
})

// Recorded from Prisma 7.10 with adapter-pg.
void test("Prisma's errors count only if they concern the connection, also in raw queries", () => {
  const name = 'PrismaClientKnownRequestError'
  const adapter = (cause: object) => ({ name: 'DriverAdapterError', cause })
  const failed = (code: string, cause: object) => ({ name, code, meta: { driverAdapterError: adapter(cause) } })
  const outages = [
    failed('P1001', { kind: 'DatabaseNotReachable' }),
    failed('P1017', { kind: 'ConnectionClosed' }),
    failed('P2010', { kind: 'DatabaseNotReachable' }),
    failed('P2010', { kind: 'ConnectionClosed' }),
    failed('P2010', { kind: 'postgres', code: '57P01' }),
    failed('P2039', { kind: 'postgres', code: '57P01' }),
    { name, code: 'P2028', message: 'Transaction API error: Unable to start a transaction in the given time.' },
  ]
  const others = [
    failed('P2002', { kind: 'UniqueConstraintViolation', originalCode: '23505' }),
    failed('P2010', { kind: 'postgres', code: '22012' }),
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test("Prisma's codes count without an adapter, but not in the errors of others", () => {
  const outages = [
    { name: 'PrismaClientInitializationError', errorCode: 'P1001' },
    { name: 'PrismaClientKnownRequestError', code: 'P2024' },
  ]
  const others = [
    { name: 'UnknownProductError', code: 'P1001' },
    { name: 'PrismaClientKnownRequestError', code: 'P2028' },
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test("Prisma 6's errors without a code count by their words, unless the login or the setup is wrong", () => {
  const failed = (reason: string, name = 'PrismaClientInitializationError') => {
    const call =
      '\nInvalid `prisma.order.create()` invocation in\n/app/work.js:3:22\n\n→ 3 await prisma.order.create(\n'
    return { name, errorCode: undefined, message: call + reason }
  }
  const unreachable = "Can't reach database server at `db:5432`\n\nPlease make sure your database server is running"
  const starting = 'Error querying the database: FATAL: the database system is starting up'
  const outages = [
    failed(unreachable),
    failed('The database server was reached but timed out.'),
    failed('The database server at `db:5432` was reached but timed out.'),
    failed('Error opening a TLS connection: unexpected EOF'),
    failed('Server has closed the connection.'),
    failed('Timed out fetching a new connection from the connection pool. More info:'),
    failed('Too many database connections opened: FATAL: sorry, too many clients already'),
    failed(starting),
    failed(`Error in connector: ${starting}`, 'PrismaClientUnknownRequestError'),
    { name: 'PrismaClientUnknownRequestError', code: 'P1017' },
  ]
  const others = [
    failed('Authentication failed against database server, the provided database credentials for `app` are not valid.'),
    failed('Error querying the database: FATAL: password authentication failed for user "app"'),
    failed('Database `orders` does not exist'),
    failed('error: Environment variable not found: DATABASE_URL.'),
    failed(`Error occurred during query execution: invalid note "${unreachable}"`, 'PrismaClientUnknownRequestError'),
    failed(unreachable, 'PrismaClientValidationError'),
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

// The outages were recorded from mongoose 9.14, @elastic/elasticsearch 9.4 and nodemailer 11.4.
void test('the errors of mongoose, Elasticsearch and nodemailer count by class or code, whatever they quote', () => {
  const message = 'connect ECONNREFUSED 127.0.0.1:40331'
  const buffered = 'Operation `orders.insertOne()` buffering timed out after 200ms'
  const meta = { meta: { attempts: 0 } }
  const outages = [
    { name: 'MongooseServerSelectionError', message },
    { name: 'MongooseError', message: buffered },
    { name: 'ConnectionError', message, meta },
    { name: 'TimeoutError', message: 'Request timed out', meta },
    { code: 'ESOCKET', command: 'CONN', message },
    { code: 'ECONNECTION', message: 'Reached maximum number of retries after connection was closed' },
    { code: 'EENVELOPE', command: 'MAIL FROM', responseCode: 421 },
  ]
  const others = [
    new Error(message),
    { name: 'MongooseError', message },
    { name: 'ValidationError', message: buffered },
    { name: 'ConnectionError', message },
    { name: 'ConnectionError', message: 'invalid x-opaque-id header', meta },
    { name: 'ResponseError', message, meta },
    { code: 'EENVELOPE', command: 'RCPT TO', responseCode: 550, message },
    { code: 'ECONNECTION', command: 'CONN', responseCode: 550 },
    { name: 'HttpError', responseCode: 421 },
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test("MongoDB's step-downs and pool timeouts are outages, also in bulk writes", () => {
  const stepDowns = [189, 10058, 10107, 11602, 13435, 13436]
  const outages = [
    ...stepDowns.map((code) => ({ name: 'MongoServerError', code })),
    { name: 'MongoWriteConcernError', code: 11602 },
    { name: 'MongoBulkWriteError', code: 11000, writeErrors: [{ code: 11000 }, { code: 11602 }] },
    { name: 'MongoClientBulkWriteError', writeErrors: new Map(), writeConcernErrors: [{ code: 189 }] },
    { name: 'MongoClientBulkWriteError', writeErrors: new Map([[0, { code: 11602 }]]), writeConcernErrors: [] },
    { name: 'MongoWaitQueueTimeoutError' },
    { name: 'MongoOperationTimeoutError', cause: { name: 'MongoWaitQueueTimeoutError' } },
    { name: 'PoolClearedOnNetworkError' },
  ]
  const others = [
    { name: 'MongoServerError', code: 18 },
    { name: 'MongoServerError', code: 50 },
    { name: 'MongoBulkWriteError', code: 11000, writeErrors: [{ code: 11000 }] },
    { name: 'MongoPoolClosedError' },
    { name: 'OrderError', code: 11602 },
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

// Recorded from nodemailer 6.10.
void test("nodemailer 6's closed connections are outages, although they have no code", () => {
  const messages = ['Unexpected socket close', 'Reached maximum number of retries after connection was closed']
  for (const message of messages) {
    assert.equal(isNetworkError(new Error(message)), true)
    assert.equal(isNetworkError(new Error(`invalid subject: ${message}`)), false)
  }
})

void test('a rejected recipient is no outage, although the mail server then closes the connection', () => {
  const refused = (...codes: number[]) => {
    const rejectedErrors = codes.map((responseCode) => ({ code: 'EENVELOPE', command: 'RCPT TO', responseCode }))
    return { ...rejectedErrors.at(-1), rejectedErrors }
  }
  assert.deepEqual([refused(550, 421), refused(450, 421), refused(421)].map(isNetworkError), [false, true, true])
})

void test('an oversized packet is not an outage, although the rollback then fails', () => {
  const tooLarge = { code: 'ER_NET_PACKET_TOO_LARGE', errno: 1153, sqlState: '08S01' }
  const lost = { code: 'PROTOCOL_CONNECTION_LOST' }
  const chains = [
    { ...lost, cause: tooLarge },
    new AggregateError([lost, tooLarge]),
    { ...lost, cause: { errno: 1153 } },
  ]
  assert.deepEqual(chains.map(isNetworkError), [false, false, true])
})

void test("the errors of Deno's fetch are recognised by their words", () => {
  const failed = (reason: string) => new TypeError('fetch failed', { cause: new Error(reason) })
  const connect = 'error sending request for url (https://127.0.0.1:1/): client error (Connect): '
  const send =
    'error sending request from 127.0.0.1:2 for http://127.0.0.1:1/ (127.0.0.1:1): client error (SendRequest): '
  const outages = [
    failed(`${connect}tcp connect error: Connection refused (os error 111)`),
    failed(`${connect}tls handshake eof`),
    failed(`${connect}invalid peer certificate: UnknownIssuer`),
    failed(`${connect}dns error: failed to lookup address information: Name or service not known`),
    failed(`${send}connection closed before message completed`),
    failed('Connection reset by peer (os error 104)'),
    failed('peer closed connection without sending TLS close_notify'),
    failed('stream closed because of a broken pipe'),
    failed('stream error received: refused stream before processing any application logic'),
    new TypeError('error reading a body from connection'),
    new TypeError(`${connect}tcp connect error: Connection refused (os error 111)`),
  ]
  const others = [
    failed(`${send}invalid HTTP version parsed`),
    new TypeError("Error fetching file 'file:///missing': No such file or directory (os error 2)"),
    new TypeError('Fetch failed: Maximum number of redirects (20) reached'),
    new TypeError("Invalid URL: 'dns error'"),
    failed("No such file or directory (os error 2): readfile '/missing'"),
    new TypeError('Invalid gzip header'),
    new Error('Permission denied (os error 13)'),
  ]
  assert.deepEqual([...outages, ...others].filter(isNetworkError), outages)
})

void test('any thrown value can be classified', () => {
  const cyclic = new Error('again')
  cyclic.cause = cyclic
  const endless = (): object => Object.defineProperty({}, 'cause', { get: endless })
  const hostile = new Proxy({}, { get: () => assert.fail() })
  const others = [undefined, null, 'ECONNRESET', Symbol(), cyclic, endless(), hostile, new AggregateError([])]
  for (const value of others) assert.equal(isNetworkError(value), false)
  assert.equal(isNetworkError(new AggregateError([...others, { cause: { code: 'EAI_AGAIN' } }])), true)
})

void test('a run waits out closed connections, and spends no attempt', async (t) => {
  let requests = 0
  const server = createHttpServer(({ socket }, response) => (++requests <= 3 ? socket.destroy() : response.end()))
  const [port, cluster] = [await listen(t, server), await startCluster(t, { records: 5 })]
  const consumer = consume(cluster, { enableAutoCommit: true, stopAtEnd: true })
  await consumer.run(() => fetch(url(port)), { unavailableOn: isNetworkError, retryBackoffMs: 1 })
  assert.deepEqual([requests, await committed(cluster)], [8, 5])
})

void test('a request that the handler timeout cancels is not an outage', { timeout: TIMEOUT }, async (t) => {
  const target = url(await serve(t, () => {}))
  const consumer = consume(await startCluster(t, { records: 1 }))
  for (const get of [fetch, (to: string, options: { signal: AbortSignal }) => http.get(to, options)]) {
    const options = { unavailableOn: isNetworkError, handlerTimeoutMs: 100 }
    const { cause } = await failureOf(consumer.run((_, { signal }) => get(target, { signal }), options))
    assert.ok(cause instanceof TimedOutError, String(cause))
  }
})

void test("by default, a run waits for each client's error of a busy server, and for no other status", async (t) => {
  const clients = {
    axios: (port: number) => http.get(url(port)),
    got: (port: number) => got(url(port), { retry: { limit: 0 } }),
    stripe: (port: number) =>
      new Stripe('sk_test', { host: '127.0.0.1', port, protocol: 'http', maxNetworkRetries: 0 }).customers.list(),
  }
  const errors: Record<string, unknown> = {}
  for (const status of [400, 404, 429, 500, 502, 503, 504, 529]) {
    const server = createHttpServer((_, response) => response.writeHead(status).end('{"error":{"message":"no"}}'))
    const port = await listen(t, server)
    for (const [name, request] of Object.entries(clients)) {
      const cause = await request(port).then(
        () => assert.fail(),
        (error: unknown) => error,
      )
      errors[`${status} from ${name}`] = cause
      errors[`${status} from ${name}, wrapped`] = new Error('cannot save', { cause })
    }
  }
  const busy = Object.keys(errors).filter((name) => /^(429|50[234]|529)/.test(name))
  assert.deepEqual(await waitsAfter(t, errors), busy)
})
