/** One handler call: the classification of its error. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { UnavailableError } from 'cursus-consumer'

import { committed, consume, SHORT_TIMEOUT, startCluster } from './support.mjs'

void test('the error of a predicate names its option', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }))
  const cause = new RangeError('no code')
  for (const name of ['unavailableOn', 'permanentOn']) {
    const run = consumer.run(() => Promise.reject(new Error('down')), { [name]: () => assert.fail(cause) })
    await assert.rejects(run, { message: new RegExp(`^${name} threw .*no code.*down`), cause })
  }
})

void test('an UnavailableError after the timeout spends no attempt', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const attempts: number[] = []
  await consume(cluster, { stopAtEnd: true }).run(
    async (_, { attempt, signal }) => {
      if (attempts.push(attempt) > 1) return
      await once(signal, 'abort')
      throw new UnavailableError('down', { delayMs: 1 })
    },
    { handlerTimeoutMs: SHORT_TIMEOUT, maxRetries: 0 },
  )
  assert.deepEqual([attempts, await committed(cluster)], [[1, 1], 1])
})

void test('a misplaced delay of an UnavailableError causes a warning', (t) => {
  const warn = t.mock.method(process, 'emitWarning', () => {})
  for (const delay of [500, { delay: 500 }])
    assert.equal(new UnavailableError('down', delay as never).delayMs, undefined)
  assert.deepEqual(
    warn.mock.calls.map((call) => call.arguments[0]),
    [
      'UnavailableError ignores its second argument; pass { delayMs }',
      'UnavailableError ignores the property delay; it accepts delayMs, cause',
    ],
  )
})
