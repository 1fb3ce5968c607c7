/** A package that is loaded while the timers are faked. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { runNode } from './support.mjs'

for (const resets of [false, true]) {
  void test(`runs and timeouts work ${resets ? 'after' : 'without'} a reset of the fake timers`, async () => {
    const program = `
      import { mock } from 'node:test'
      mock.timers.enable()
      const { Consumer } = await import('cursus-consumer')
      const { EmbeddedCluster } = await import('cursus-consumer/testing')
      if (${resets}) mock.timers.reset()
      const cluster = await EmbeddedCluster.start()
      await cluster.createTopic('t', 1)
      await cluster.produce('t', Array(2000).fill('x'))
      let calls = 0
      await new Consumer({ brokers: cluster.brokers, topic: 't', groupId: 'g', stopAtEnd: true }).run(() => ++calls)
      const error = await cluster.waitFor(() => false, { timeoutMs: 20 }).catch((error) => error)
      await cluster.stop()
      console.log(String(calls), error.name)`
    assert.deepEqual(await runNode(program, '--no-warnings'), { code: 0, out: '2000 TimedOutError\n' })
  })
}
