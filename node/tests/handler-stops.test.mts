/** After a stop, a run tells a bad record from a closed pool, however the handler wraps their errors. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import type { Record } from 'cursus-consumer'

import { committed, consume, deferred, startCluster } from './support.mjs'

/** What the handler throws, and the offsets that are then given up. */
const WRAPPERS: [name: string, wrap: (cause: Error) => unknown, givenUp: bigint[]][] = [
  ['the error itself', (cause) => cause, [0n, 2n]],
  ['a wrapper', (cause) => new Error('not saved', { cause }), [0n, 2n]],
  ['a wrapper with its own property', (original) => Object.assign(new Error('not saved'), { original }), [0n, 2n]],
  ['an AggregateError', (cause) => new AggregateError([new Error('other'), cause]), [0n, 2n]],
  ['a wrapper that quotes its cause', ({ message }) => new Error(`not saved: ${message}`), [0n]],
  ['a wrapper whose cause has no stack', ({ message }) => new Error('not saved', { cause: message }), [0n]],
  ['a string', () => 'not saved', [0n]],
]

for (const [name, wrap, givenUp] of WRAPPERS) {
  void test(`a pool that closes at the stop costs no good record if the handler throws ${name}`, async (t) => {
    const cluster = await startCluster(t)
    // The first record is given up before the stop. The last one stops the run while "wait" holds up those of its key.
    const records = ['ada', 'wait', 'ben', 'good'].map((value) => ({ key: 'a', value }))
    await cluster.produce('t', [...records, { key: 'b', value: 'stop' }])
    const [consumer, waiting, stopped] = [consume(cluster, { enableAutoCommit: true }), deferred(), deferred()]
    const handle = async (record: Record) => {
      const value = String(record.value)
      if (value === 'wait') {
        waiting.resolve()
        await stopped.promise
      } else if (value === 'stop') {
        await waiting.promise
        consumer.stop()
        stopped.resolve()
      } else {
        throw wrap(value === 'good' ? new Error('the pool is closed') : new Error(`no customer: ${value}`))
      }
    }
    const failed: bigint[] = []
    await consumer.run(handle, { ordering: 'key', onFailure: ({ offset }) => void failed.push(offset) })
    assert.deepEqual([failed, await committed(cluster)], [givenUp, givenUp.length + 1])
    assert.match(String(consumer.stats().givenUp), /failed after the stop/)
  })
}
