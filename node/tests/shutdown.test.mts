/** `close` after `stop`. */

import assert from 'node:assert/strict'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'

import { committed, consume, deferred, runNode, startCluster, TIMEOUT } from './support.mjs'

void test('close lets the calls of a stopped run finish', async (t) => {
  const cluster = await startCluster(t, { records: 16 })
  const [consumer, closing] = [consume(cluster), deferred()]
  let calls = 0
  const run = consumer.run(
    async (_, { signal }) => {
      calls += 1
      await closing.promise
      await sleep(100, undefined, { signal })
    },
    { ordering: 'none', concurrency: 16 },
  )
  await cluster.waitFor(() => calls === 16)
  consumer.stop()
  closing.resolve()
  await consumer.close()
  assert.equal(await committed(cluster), 16)
  await run
})

const HOUR = { timeoutMs: 3_600_000 }

for (const [method, commitMode] of [
  ['records', 'auto'],
  ['records', 'manual'],
  ['records', 'ack'],
  ['stream', 'ack'],
] as const) {
  void test(`close does not wait for a loop over ${method} in mode ${commitMode}`, { timeout: TIMEOUT }, async (t) => {
    const cluster = await startCluster(t, { records: 1 })
    const consumer = consume(cluster, { commitMode, enableAutoCommit: undefined })
    for await (const record of consumer[method]()) {
      assert.equal(record.offset, 0n)
      consumer.stop(HOUR)
      await consumer.close(HOUR)
    }
    assert.deepEqual([consumer.state, await committed(cluster)], ['closed', 0])
  })
}

void test('close in a handler still revokes first in a cooperative group', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1, cooperativeGroups: true })
  const consumer = consume(cluster, { groupProtocol: 'cooperative' })
  const states: string[] = []
  consumer.on('revoked', () => states.push(consumer.state))
  await consumer.run(async () => {
    consumer.stop(HOUR)
    await consumer.close(HOUR)
  })
  assert.deepEqual(states, ['running'])
})

async function nested(depth: number, work: () => Promise<void>): Promise<void> {
  await sleep(1)
  await (depth === 0 ? work() : nested(depth - 1, work))
}

const CALLERS: Record<string, (close: () => Promise<void>) => Promise<unknown>> = {
  'after an await': (close) => nested(0, close),
  'beyond the stack trace limit': (close) => nested(30, close),
  'in a then callback': (close) => sleep(1).then(close),
  'in Promise.all': (close) => Promise.all([nested(0, close)]),
  'in Promise.race': (close) => Promise.race([nested(0, close)]),
}

for (const [where, call] of Object.entries(CALLERS)) {
  void test(`a handler that stops and closes ${where} does not wait for itself`, { timeout: TIMEOUT }, async (t) => {
    const cluster = await startCluster(t, { records: 3 })
    const [consumer, limit] = [consume(cluster), Error.stackTraceLimit]
    const close = async () => {
      consumer.stop(HOUR)
      await consumer.close(HOUR)
    }
    await consumer.run(async ({ offset }) => {
      if (offset === 2n) await call(close)
    })
    assert.deepEqual([consumer.state, await committed(cluster), Error.stackTraceLimit], ['closed', 2, limit])
    assert.match(new Error('as usual').stack!, /^Error: as usual\n +at /)
  })
}

for (const [flag, before] of [
  ['--disallow-code-generation-from-strings', 'await null'],
  ['--frozen-intrinsics', 'await null'],
  ['--no-async-stack-traces', ''],
] as const) {
  void test(`a handler can stop and close under ${flag}`, async (t) => {
    const cluster = await startCluster(t, { records: 3 })
    const program = `import { Consumer } from 'cursus-consumer'
      const consumer = new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g' })
      await consumer.run(async ({ offset }) => {
        if (offset < 2n) return
        ${before}
        consumer.stop({ timeoutMs: 3_600_000 })
        await consumer.close({ timeoutMs: 3_600_000 })
      })`
    const { code, out } = await runNode(program, flag, String(cluster.brokers))
    assert.deepEqual([code, await committed(cluster)], [0, 2], out)
  })
}

void test('a close in a timer that a handler has set lets that handler finish', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  let closed: Promise<void> | undefined
  await consumer.run(async (_, { signal }) => {
    consumer.stop(HOUR)
    setTimeout(() => void (closed = consumer.close(HOUR)), 1)
    await sleep(100, undefined, { signal })
  })
  await closed
  assert.deepEqual([consumer.state, await committed(cluster)], ['closed', 1])
})

void test('a handler that waits for a close in a timer is cancelled in time', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  await consumer.run(async ({ offset }) => {
    if (offset < 2n) return
    consumer.stop(HOUR)
    await new Promise((resolve) => setTimeout(() => resolve(consumer.close({ timeoutMs: 8000 })), 1))
  })
  assert.deepEqual([consumer.state, await committed(cluster)], ['closed', 2])
})

void test('a handler that stops and closes another consumer lets its calls finish', { timeout: TIMEOUT }, async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const [other, started, closing] = [consume(cluster), deferred(), deferred()]
  const run = other.run(async (_, { signal }) => {
    started.resolve()
    await closing.promise
    await sleep(100, undefined, { signal })
  })
  await started.promise
  await consume(cluster, { groupId: 'control', stopAtEnd: true }).run(async () => {
    await sleep(1)
    other.stop()
    closing.resolve()
    await other.close()
  })
  await run
  assert.equal(await committed(cluster), 1)
})
