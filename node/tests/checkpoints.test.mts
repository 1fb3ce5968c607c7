/** `loadCheckpoint`. The engine's own tests have the faults of logs and groups. */

import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { setImmediate } from 'node:timers/promises'

import {
  type Batch,
  type CheckpointContext,
  type CheckpointOptions,
  type HandlerContext,
  InvalidArgumentError,
  OffsetGapError,
  TimedOutError,
  TopicPartition,
  UnavailableError,
} from 'cursus-consumer'
import type { EmbeddedCluster } from 'cursus-consumer/testing'

import { committed, consume, failureOf, range, startCluster } from './support.mjs'

/** A destination for one partition. */
class Store {
  readonly offsets: number[] = []
  readonly history: string[] = []
  checkpoint: string | null

  constructor(checkpoint: string | null = null) {
    this.checkpoint = checkpoint
  }

  readonly load = async (partition: TopicPartition): Promise<string | null> => {
    assert.deepEqual(partition, new TopicPartition('t', 0))
    await setImmediate()
    return this.checkpoint
  }

  readonly write = (batch: Batch, { checkpoint, previousCheckpoint }: CheckpointContext): void => {
    assert.equal(previousCheckpoint, this.checkpoint)
    this.checkpoint = checkpoint
    this.history.push(checkpoint)
    this.offsets.push(...[...batch].map(({ offset }) => Number(offset)))
  }
}

async function job(
  cluster: EmbeddedCluster,
  store: Store,
  options: Partial<CheckpointOptions> = {},
  write: Store['write'] = store.write,
): Promise<void> {
  await using consumer = consume(cluster, { stopAtEnd: true })
  await consumer.runBatches(write, { loadCheckpoint: store.load, ...options })
  assert.equal(consumer.reachedEnd, true)
}

void test('the checkpoints are those of the fixture', async (t) => {
  const lines = (name: string) =>
    readFileSync(new URL(`../../tests/checkpoints/${name}`, import.meta.url), 'utf8').match(/^\d.*/gm)!
  const version2 = lines('v2.txt')
  const rows = lines('v1.txt').map((line) => line.split(' ') as [string, string, string, string])
  const cluster = await startCluster(t)
  const records = rows.map(([, key, piece, count]) => ({
    key: Buffer.from(key, 'hex'),
    value: Buffer.from(piece.repeat(Number(count)), 'hex'),
  }))
  await cluster.produce('t', records)

  const store = new Store()
  await job(cluster, store, { maxRecords: 1 })
  assert.deepEqual(
    store.history.map((text) => `${text.slice(0, 33)}00000000${text.slice(41)}`),
    version2,
  )

  for (const checkpoint of [rows[2]![0], version2[2], store.history[2]]) {
    const restored = new Store(checkpoint)
    await job(cluster, restored)
    assert.deepEqual(restored.offsets, [3, 4])
  }
})

void test('a plain offset may be a number or a bigint, and no checkpoint may be undefined', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  for (const first of [7, 7n, undefined]) {
    const store = new Store(first === undefined ? null : '7')
    await job(cluster, store, { loadCheckpoint: () => store.history.at(-1) ?? first })
    assert.deepEqual([store.offsets, await committed(cluster)], [range(Number(first ?? 0), 10), 10])
  }
})

void test('a write that commits and then throws is not repeated', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const store = new Store()
  await job(cluster, store, { maxRecords: 3 }, (batch, context) => {
    store.write(batch, context)
    throw new Error('the reply was lost')
  })
  assert.deepEqual(store.offsets, range(0, 10))
})

void test('an outage of the load waits', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const store = new Store()
  const errors = [new UnavailableError('down'), new RangeError('down')]
  await job(cluster, store, {
    loadCheckpoint: (partition) => (errors.length > 0 ? Promise.reject(errors.pop()!) : store.load(partition)),
    unavailableOn: (error) => error instanceof RangeError,
    retryBackoffMs: 10,
  })
  assert.deepEqual(store.offsets, range(0, 10))
})

void test('a load that hangs is cancelled by the handler timeout', async (t) => {
  const cluster = await startCluster(t)
  const loadCheckpoint = (_: TopicPartition, { signal }: HandlerContext) =>
    new Promise<null>((resolve) => {
      signal.addEventListener('abort', () => {
        resolve(null)
      })
    })
  const error = await failureOf(job(cluster, new Store(), { loadCheckpoint, handlerTimeoutMs: 50 }))
  assert.ok(error.cause instanceof TimedOutError)
})

void test('a load that fails rejects the run with its error', async (t) => {
  const cluster = await startCluster(t)
  const error = await failureOf(job(cluster, new Store(), { loadCheckpoint: () => ({ next: '3' }) as never }))
  assert.match(error.message, /loading the checkpoint failed for t-0, on attempt 1.*unavailableOn/)
  assert.match(String(error.cause), /TypeError: loadCheckpoint returned .*: return the stored checkpoint as a string/)
  assert.equal(error.batch, undefined)
})

void test('a recreated topic rejects the run before any write', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  const store = new Store()
  await job(cluster, store)
  await cluster.deleteTopic('t')
  await cluster.createTopic('t', 1)
  await cluster.produce('t', range(100, 120).map(String))
  await assert.rejects(job(cluster, store), OffsetGapError)
  assert.deepEqual(store.offsets, range(0, 10))
})

void test('runs that cannot load checkpoints are refused', async (t) => {
  const cluster = await startCluster(t)
  for (const options of [{ ordering: 'key' }, { deadLetterTopic: 'dead' }, { onFailure: () => {} }] as const) {
    const message = new RegExp(`loadCheckpoint .*${Object.keys(options)[0]!}`)
    await assert.rejects(job(cluster, new Store(), options as never), { name: InvalidArgumentError.name, message })
  }
  const run = consume(cluster).run(() => {}, { loadCheckpoint: () => null } as never)
  await assert.rejects(run, /loadCheckpoint needs a batch handler: use runBatches/)
})
