/** `causedBy`, and Node's columns of the shared table of wrapped errors. */

import assert from 'node:assert/strict'
import { readFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'
import { runInNewContext } from 'node:vm'

import { causedBy, isNetworkError, PermanentError, UnavailableError } from 'cursus-consumer'

import { consume, PACKAGE, startCluster } from './support.mjs'

const table = await readFile(join(PACKAGE, '../tests/cases/wrapped-errors.json'), 'utf8')
const rows = JSON.parse(table) as { chain: string[]; node: string; caused_by: string }[]

class OutageError extends Error {}
class RefusedError extends Error {
  readonly code = 'ECONNREFUSED'
}

const CLASSES: Record<string, new (message: string, options: ErrorOptions) => Error> = {
  plain: Error,
  outage: OutageError,
  bad: RangeError,
  refused: RefusedError,
  unavailable: UnavailableError,
  permanent: PermanentError,
}

function build([name, ...causes]: string[]): Error {
  return new CLASSES[name!]!(name!, causes.length > 0 ? { cause: build(causes) } : {})
}

const PREDICATES = {
  node: {
    unavailableOn: (error: unknown) => error instanceof OutageError || isNetworkError(error),
    permanentOn: (error: unknown) => error instanceof RangeError,
  },
  caused_by: { unavailableOn: causedBy(OutageError, isNetworkError), permanentOn: causedBy(RangeError) },
}

for (const column of ['node', 'caused_by'] as const) {
  void test(`verdicts match the column ${column} of the shared table`, async (t) => {
    const cluster = await startCluster(t, { partitions: 1, records: rows.length })
    const verdicts: string[] = []
    await consume(cluster, { stopAtEnd: true }).run(
      ({ offset }, { attempt }) => {
        const index = Number(offset)
        if (verdicts[index] === undefined) {
          verdicts[index] = 'given up'
          throw build(rows[index]!.chain)
        }
        verdicts[index] = attempt === 1 ? 'waits' : 'retried'
      },
      { ...PREDICATES[column], onFailure: () => undefined, maxRetries: 1, retryBackoffMs: 1 },
    )
    for (const [index, row] of rows.entries()) assert.equal(verdicts[index], row[column], row.chain.join())
  })
}

void test('causedBy follows the causes that isNetworkError does', () => {
  const cycle = new Error()
  cycle.cause = cycle
  const original = new RefusedError()
  const errors = [
    new AggregateError([cycle, original]),
    { name: 'SequelizeError', original },
    { original },
    cycle,
    null,
  ]
  for (const predicate of [isNetworkError, causedBy(RefusedError)]) {
    assert.deepEqual(errors.map(predicate), [true, true, false, false, false])
  }
})

void test('an error in a field is followed, unless its holder reports bad data', () => {
  const holding = (holder: Error, fields = {}) => Object.assign(holder, fields, { detail: new RefusedError() })
  const withGetter = Object.defineProperty(holding(new Error()), 'body', { get: () => assert.fail() })
  const outages = [
    holding(new Error()),
    holding(new Error(), { status: 502 }),
    holding(runInNewContext('new Error()') as Error),
    withGetter,
  ]
  const others = [
    holding(new TypeError()),
    holding(new SyntaxError()),
    holding(new Error(), { name: 'ValidationError' }),
    holding(new Error(), { issues: [{ message: 'required' }] }),
    holding(new Error(), { statusCode: 400 }),
    holding(new Error(), { response: { status: 422 } }),
    holding(new Error(), { code: '23505', severity: 'ERROR' }),
    holding(new Error(), { sqlState: '23000' }),
    holding(new Error(), { code: 'ENOENT' }),
    Object.assign(new Error(), { order: { code: 'ECONNREFUSED' } }),
  ]
  for (const predicate of [isNetworkError, causedBy(RefusedError)]) {
    assert.deepEqual([...outages, ...others].filter(predicate), outages)
  }
})

void test('an explicit cause hides the errors in fields, if it is an error', () => {
  const holding = (cause: unknown) =>
    Object.assign(new Error('no server took the order', { cause }), { primaryError: new RefusedError() })
  const rejections = [Object.assign(new Error(), { status: 400 }), runInNewContext('new Error()')].map(holding)
  const outages = [new RefusedError(), undefined, null, 'no answer', { attempts: 2 }].map(holding)
  for (const predicate of [isNetworkError, causedBy(RefusedError)]) {
    assert.deepEqual([...rejections, ...outages].filter(predicate), outages)
  }
})

class InvalidOrderError extends PermanentError {}

/** Throws `failure` from the body of nested blocks, whose disposers throw the others, from the inside out. */
async function failInBlocks(failure: Error, ...disposals: Error[]): Promise<never> {
  const disposal = disposals.pop()
  if (disposal === undefined) throw failure
  await using transaction = { failure, [Symbol.asyncDispose]: () => Promise.reject(disposal) }
  return await failInBlocks(transaction.failure, ...disposals)
}

void test("a disposer's outage does not excuse a permanent error of the block's body", async (t) => {
  const refused = new RefusedError()
  const blocks: [Error, ...Error[]][] = [
    [new PermanentError(), refused],
    [new InvalidOrderError(), refused],
    [new InvalidOrderError(), refused, refused],
    [new PermanentError('given up', { cause: refused }), new Error('no rollback')],
  ]
  for (const block of blocks) {
    const error = await failInBlocks(...block).catch((error: unknown) => error)
    assert.deepEqual([error, new Error('cannot save', { cause: error })].map(isNetworkError), [false, false])
    assert.equal(isNetworkError(new AggregateError([error, refused])), true, 'another call has met an outage')
    assert.equal(causedBy(RefusedError)(error), true)
  }
  assert.equal(await failInBlocks(refused, new PermanentError()).catch(isNetworkError), true)

  const cluster = await startCluster(t, { partitions: 1, records: blocks.length })
  await cluster.createTopic('dead', 1)
  const consumer = consume(cluster, { stopAtEnd: true })
  const options = { unavailableOn: isNetworkError, deadLetterTopic: 'dead' }
  await consumer.run(({ offset }) => failInBlocks(...blocks[Number(offset)]!), options)
  assert.equal(consumer.stats().deadLetters, blocks.length)
})

void test('causedBy does not mistake a class from another realm for a predicate', () => {
  const Foreign = runInNewContext('RangeError') as RangeErrorConstructor
  assert.deepEqual([new Foreign(), new Error()].map(causedBy(Foreign)), [true, false])
})

void test('a predicate of causedBy sees no absent cause, and may throw only on a cause', () => {
  assert.equal(causedBy((error) => !(error instanceof Error))(new Error()), false)
  const isBusy = causedBy((error) => (error as Error).message.startsWith('busy'))
  assert.equal(isBusy(new Error('cannot save', { cause: { cause: new Error('busy') } })), true)
  assert.throws(() => isBusy({}), TypeError)
})

void test('causedBy rejects other arguments', () => {
  assert.throws(() => causedBy(), /nothing to match/)
  assert.throws(() => causedBy('ECONNRESET' as never), /classes and predicates/)
  assert.throws(() => causedBy((() => Promise.resolve(false)) as never)(new Error()), /not a promise/)
})

void test('a predicate that returns causedBy without calling it ends the run', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }))
  const permanentOn = () => causedBy(RangeError) as never
  const running = consumer.run(() => Promise.reject(new Error('busy')), { permanentOn })
  await assert.rejects(running, /write causedBy/)
})

void test('each row of the table of error codes', async () => {
  interface Row {
    code: string | number
    name: string
    verdict: string
    source?: string
  }
  const errors: Record<string, (row: Row) => object> = {
    postgresql: ({ code }) => ({ code, severity: 'ERROR' }),
    mysql: ({ code, name, source }) => ({ code: source === 'server' ? name : undefined, errno: code, sqlState: '' }),
    mongodb: ({ code }) => ({ name: 'MongoServerError', code }),
    smtp: ({ code }) => ({ code: 'EMESSAGE', command: 'DATA', responseCode: code }),
  }
  const text = await readFile(join(PACKAGE, '../bindings/generate/error-codes.json'), 'utf8')
  for (const [server, codes] of Object.entries(JSON.parse(text) as Record<string, Row[]>)) {
    // No driver for Node uses MySQL's client library.
    for (const row of codes.filter(({ source }) => source !== 'client')) {
      const error = errors[server]!(row)
      assert.equal(isNetworkError(error), row.verdict === 'outage', row.name)
      assert.equal(isNetworkError({ ...error, severity: 'FATAL' }), row.verdict.startsWith('outage'), row.name)
      assert.equal(isNetworkError({ code: 'ECONNRESET', cause: error }), row.verdict !== 'too large', row.name)
    }
  }
})
