/** Commits, acknowledgements and their arguments. */

import assert from 'node:assert/strict'
import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { test } from 'node:test'

import { InvalidArgumentError, OffsetRegressionError, type Offsets, TopicPartition } from 'cursus-consumer'

import { consume, PACKAGE, run, startCluster } from './support.mjs'

void test('a commit takes a batch, a record, or offsets in any shape', async (t) => {
  const cluster = await startCluster(t, { partitions: 2, records: 40 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  const here = batch.at(0)!.topicPartition
  const committed = async () => (await consumer.committed(here)) ?? 0n
  await consumer.commit(batch.at(0)!)
  await assert.rejects(consumer.commit(batch.at(2)!), { code: 'ERR_INVALID_STATE', message: /offset 1 .* unfinished/ })
  await consumer.commit([batch.at(2)!, batch.at(1)!])
  assert.equal(await committed(), 3n)
  await consumer.commit(new Map([[here, 4n]]))
  assert.equal(await committed(), 4n)
  await consumer.commit({ [here.partition]: 5 })
  assert.equal(await committed(), 5n)
  await consumer.commit(new Map([[here.partition, 6]]))
  assert.equal(await committed(), 6n)
  await consumer.commit(batch.slice(0, 8))
  assert.equal(await committed(), 8n)
  await assert.rejects(consumer.commit(), InvalidArgumentError)
  await consumer.commit(batch)
  assert.equal(await committed(), consumer.position(here))
  assert.equal(batch.nextOffsets().get(here), consumer.position(here))
  await assert.rejects(consumer.commit({ [here.partition]: 1 }), OffsetRegressionError)
  await assert.rejects(consumer.commit({ [here.partition]: 999 }), InvalidArgumentError)
  for (const [wrong, expected] of [
    [null, /omit the argument/],
    ['t', /not a string/],
    [[1], /item 0 is a number/],
    [{ a: 1 }, /invalid offsets key "a"/],
    [{ 0: 'x' }, /an offset must be a bigint, a number/],
  ] as [Offsets, RegExp][]) {
    await assert.rejects(consumer.commit(wrong), expected)
  }
})

for (const method of ['commit', 'commitAsync'] as const) {
  void test(`${method} with only undefined is a TypeError`, async (t) => {
    const cluster = await startCluster(t, { records: 3 })
    const consumer = consume(cluster, { enableAutoCommit: undefined, autoCommitIntervalMs: 3_600_000 })
    const commit = async (...given: Parameters<typeof consumer.commit>) => {
      const result = consumer[method](...given)
      await ('result' in result ? result.result() : result)
    }

    const batch = await consumer.poll()
    consumer.ack(batch.at(0)!)
    await assert.rejects(commit(undefined), { name: 'TypeError', message: /not undefined: skip the call/ })
    assert.equal(await consumer.committed(0), undefined)

    await commit()
    await commit(undefined, { timeoutMs: 60_000 })
    assert.equal(await consumer.committed(0), 1n)
  })
}

void test('TypeScript accepts every form of a commit', async (t) => {
  const supported = ['()', '(record)', '([record], {})', '({ 0: 1 })', '(undefined, {})', '(last, options)']
  const calls = (forms: string[]) => forms.flatMap((form) => [`consumer.commit${form}`, `consumer.commitAsync${form}`])
  const source = [
    "import type { Consumer, Record, TimeoutOptions } from 'cursus-consumer'",
    'declare const consumer: Consumer, record: Record, last: Record | undefined, options: TimeoutOptions | undefined',
    // Wrappers and test doubles must fit every overload.
    'const original = consumer.commit.bind(consumer)',
    'consumer.commit = (what, given) => original(what, given)',
    'consumer.commit = (...given) => original(...given)',
    'consumer.commit = async (_: Record, __: TimeoutOptions) => {}',
    ...calls(supported),
  ].join('\n')

  // Only a file inside the package can import it by its name.
  const file = join(PACKAGE, 'build/commit-forms.mts')
  await writeFile(file, source)
  t.after(() => rm(file))
  const compiler = ['exec', '--no', '--', 'tsc', '--noEmit', '--strict', '--skipLibCheck']
  const result = await run('npm', [...compiler, '--module', 'nodenext', '--types', 'node', file], PACKAGE)
  assert.deepEqual(result, { code: 0, out: '' })
})

void test('commitAsync reports a failure only through result()', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster)
  const batch = await consumer.poll()
  const hold = await cluster.hold('BATCH_COMMIT')
  const commit = consumer.commitAsync(batch)
  await hold.reached()
  assert.equal(commit.done, false)
  await assert.rejects(commit.result({ timeoutMs: 5 }), { code: 'ERR_TIMED_OUT', message: /still in progress/ })
  await assert.rejects(commit.result({ timeoutMs: -1 }), InvalidArgumentError)
  await hold.release()
  await commit.result()
  assert.equal(commit.done, true)
  // The commit must advance the offset, or it would not be sent.
  await cluster.produce('t', ['later'])
  const later = await consumer.poll()
  await cluster.failNext('BATCH_COMMIT', 1, 'something_else')
  const failed = consumer.commitAsync(later)
  await cluster.waitFor(() => failed.done)
  await assert.rejects(failed.result(), { code: 'ERR_BROKER', message: /something_else/ })
  await commit.result()
})

void test('thousands of asynchronous commits are coalesced', async (t) => {
  const cluster = await startCluster(t)
  await cluster.fill('t', 5000, 10)
  const consumer = consume(cluster)
  const hold = await cluster.hold('BATCH_COMMIT')
  const commits: Promise<void>[] = []
  for await (const record of consumer) {
    if (commits.push(consumer.commit(record)) === 5000) break
  }
  await hold.release()
  await Promise.all(commits)
  assert.equal(await consumer.committed(0), 5000n)
  const sent = (await cluster.requests()).filter(({ command }) => command === 'BATCH_COMMIT').length
  assert.ok(sent > 0 && sent < commits.length, `${sent} requests`)
})

void test('acks commit up to the first gap', async (t) => {
  const cluster = await startCluster(t, { records: 5 })
  const consumer = consume(cluster, { commitMode: 'ack', autoCommitIntervalMs: 10 })
  const batch = await consumer.poll()
  for (const i of [3, 0, 1]) consumer.ack(batch.at(i)!)
  await cluster.waitForCommitted('g', 't', 0, 2)
  consumer.ack(batch.at(2)!)
  await cluster.waitForCommitted('g', 't', 0, 4)
})

void test('partitions are named in full or by their number, one or several', async (t) => {
  const cluster = await startCluster(t, { partitions: 3, records: 9 })
  const consumer = consume(cluster)
  await consumer.start()
  const [zero, one] = [new TopicPartition('t', 0), new TopicPartition('t', 1)]
  assert.equal(zero, consumer.assignment()[0], 'partitions are interned')
  consumer.pause([zero, 1])
  assert.deepEqual(consumer.paused(), [zero, one])
  consumer.resume(one)
  consumer.resume({ topic: 't', partition: 0 })
  consumer.pause(2)
  assert.equal(String(consumer.paused()), 't-2')
  assert.deepEqual(await consumer.endOffsets(new Set([one])), new Map([[one, 3n]]))
  assert.deepEqual(await consumer.beginOffsets(0), new Map([[zero, 0n]]))
  assert.equal((await consumer.endOffsets()).size, 3)
  assert.equal(consumer.position(99), undefined)
  for (const wrong of ['0', null, undefined, {}, [null]]) {
    assert.throws(() => {
      consumer.pause(wrong as never)
    }, TypeError)
  }
  assert.throws(() => {
    consumer.pause(0.5)
  }, /0.5 is not accepted/)
})

void test('an array of anything but records is refused with a remedy that works', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, { commitMode: 'manual' })
  const batch = await consumer.poll()
  const offsets = [{ topic: 't', partition: 0, offset: 1n }]
  const remedy = 'new Map(offsets.map((it) => [it, it.offset]))'
  const hasRemedy = (error: unknown) => error instanceof TypeError && error.message.endsWith(remedy)
  await assert.rejects(consumer.commit(offsets as never), hasRemedy)
  assert.throws(() => consumer.commitAsync(offsets as never), hasRemedy)
  await consumer.commit(new Map(offsets.map((it) => [it, it.offset])))
  assert.equal(await consumer.committed(0), 1n)
  for (const method of ['ack', 'nack'] as const) {
    const wrong = [batch.at(0), batch] as never
    assert.throws(() => consumer[method](wrong), /^TypeError: .*item 1 is an instance of Batch: pass the records/)
  }
})
