/** The consumer's lifecycle: creating, starting and closing it. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { test } from 'node:test'

import { ClosedError, Consumer, InvalidStateError, setLogger, type State } from 'cursus-consumer'

import { consume, killBrokers, produce, SHORT_TIMEOUT, startCluster, TIMEOUT } from './support.mjs'

void test('each state change is emitted', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  const states: State[] = []
  consumer.on('state', (state) => states.push(state))
  assert.equal(consumer.state, 'new')
  await consumer.start()
  await cluster.waitFor(() => states.includes('running'))
  await consumer.close()
  // The last state is emitted before close resolves.
  assert.equal(states.at(-1), 'closed')
})

void test('calls after close fail, but state remains readable', async (t) => {
  const cluster = await startCluster(t, { records: 2 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  await consumer.close()
  const record = batch.at(0)!
  const calls: (() => unknown)[] = [
    () => consumer.start(),
    () => consumer.poll(),
    () => consumer.commit(),
    () => consumer.commit(batch),
    () => consumer.commitAsync(batch),
    () => consumer.seek(0, 0),
    () => consumer.pause(0),
    () => consumer.resume(0),
    () => consumer.assign([0]),
    () => consumer.beginOffsets(),
    () => consumer.endOffsets(),
    () => consumer.lag(),
    () => consumer.groupMetadata(),
    () => consumer.describeGroup(),
    () => consumer.committed(0),
    () => consumer.position(0),
    () => consumer.owned(batch),
    () => consumer.batches(),
    () => consumer[Symbol.asyncIterator](),
  ]
  for (const call of calls) {
    await assert.rejects(async () => call(), ClosedError, String(call))
  }
  assert.equal(consumer.state, 'closed')
  assert.equal(consumer.fatalError, undefined)
  assert.deepEqual([consumer.assignment(), consumer.paused(), consumer.subscription()], [[], [], ['t']])
  assert.equal(consumer.stats().state, 'closed')
  assert.equal(record.value.toString(), '0')
  consumer.on('assigned', () => {})
  await Promise.all([consumer.close(), consumer.close({ timeoutMs: 0 })])
})

void test('close ends a poll that waits, and a loop', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  await consumer.start()
  const polled = assert.rejects(consumer.poll(), ClosedError)
  const looped = (async () => {
    for await (const record of consumer) assert.fail(`unexpected ${record}`)
  })()
  await consumer.close()
  await Promise.all([polled, looped])
  assert.equal(Object.keys((await cluster.group('g'))!.members).length, 0, 'it has left its group')
})

void test('close keeps its timeout if brokers do not respond', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  for (const broker of cluster.brokers.keys()) await cluster.pauseBroker(broker)
  const commit = consumer.commitAsync(batch)
  const begun = performance.now()
  await consumer.close({ timeoutMs: 200 })
  assert.ok(performance.now() - begun < TIMEOUT / 3, 'close exceeded its timeout')
  assert.ok(consumer.stats().givenUp.length > 0, 'abandoned work is reported')
  await assert.rejects(commit.result())
})

void test('close flushes an asynchronous commit', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  void consumer.commit(batch)
  await consumer.close()
  assert.deepEqual(await cluster.committed('g', 't'), new Map([[0, BigInt(batch.length)]]))
})

void test('await using closes the consumer', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  let left: Consumer
  {
    await using consumer = consume(cluster)
    left = consumer
    assert.equal((await consumer.poll()).length, 1)
  }
  assert.equal(left.state, 'closed')
})

void test('a fatal error rejects the current poll and is kept', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster, { topic: 'missing', topicMissingTimeoutMs: 100 })
  const closed = once(consumer, 'state')
  await assert.rejects(consumer.poll(), { code: 'ERR_UNKNOWN_TOPIC', fatal: true })
  await closed
  assert.equal(consumer.fatalError?.code, 'ERR_UNKNOWN_TOPIC')
  await assert.rejects(consumer.poll(), { name: 'UnknownTopicError' })
})

void test('unreachable brokers are reported without failing a poll', async (t) => {
  const cluster = await startCluster(t)
  await killBrokers(cluster)
  const consumer = consume(cluster)
  const begun = performance.now()
  assert.equal((await consumer.poll({ timeoutMs: 300 })).length, 0)
  const took = performance.now() - begun
  assert.ok(took > 298 && took < TIMEOUT / 3, `a poll of 300 ms took ${took}`)
  await cluster.waitFor(() => consumer.stats().lastError !== undefined)
  assert.match(String(consumer.stats().lastError), /connect|refused|reach/i)
  await assert.rejects(consumer.start({ timeoutMs: 50 }), { code: 'ERR_UNREACHABLE', retryable: true })
})

void test('without a group, poll before assign fails', async (t) => {
  const cluster = await startCluster(t, { partitions: 2 })
  await produce(cluster, 4)
  const consumer = consume(cluster, { groupId: undefined })
  await assert.rejects(consumer.poll(), InvalidStateError)
  consumer.assign({ 1: 1n })
  const batch = await consumer.poll()
  assert.deepEqual(
    Array.from(batch, (record) => [record.partition, record.offset]),
    [[1, 1n]],
  )
  consumer.assign([0, { topic: 't', partition: 1 }])
  await consumer.start()
  assert.equal(String(consumer.assignment()), 't-0,t-1')
})

void test('a logger receives messages only while it is set', async (t) => {
  const cluster = await startCluster(t)
  const lines: string[] = []
  const logger = (level: string) => (message: string) => lines.push(`${level} ${message}`)
  const levels = { error: logger('error'), warn: logger('warn'), info: logger('info'), debug: logger('debug') }
  t.after(() => setLogger(undefined))
  assert.throws(() => setLogger(levels, 'loud' as never), /error, warn, info, debug/)
  assert.throws(() => setLogger({ info() {} } as never), /the logger must have a method error/)
  setLogger(levels, 'warn')
  const consumer = consume(cluster, { groupId: 'logged' })
  await consumer.start()
  assert.deepEqual(lines, [])
  for (const broker of cluster.brokers.keys()) await cluster.killBroker(broker)
  await cluster.waitFor(() => lines.length > 0)
  assert.match(lines[0]!, /^warn cursus: .* failed: .* topic=t group=logged$/)
  setLogger(undefined)
  const events = lines.length
  for (const broker of cluster.brokers.keys()) await cluster.restartBroker(broker)
  await cluster.waitFor(() => consumer.stats().failingSeconds === undefined)
  assert.equal(lines.length, events)
})

void test('a blocked event loop does not stop heartbeats', async (t) => {
  const cluster = await startCluster(t, { records: 3, sessionTimeoutMs: SHORT_TIMEOUT, expiryCheckMs: 50 })
  const consumer = consume(cluster, { heartbeatIntervalMs: 50 })
  const batch = await consumer.poll()
  // Block the event loop.
  for (const begun = performance.now(); performance.now() - begun < 1.5 * SHORT_TIMEOUT;);
  await consumer.commit(batch)
  assert.equal((await cluster.group('g'))!.generation, 1)
})
