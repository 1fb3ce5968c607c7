/** Tests inherit no settings, and one that hangs is named and leaves no process behind. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { runNode, TIMEOUT } from './support.mjs'

void test('settings, colours and proxies are removed, and the variables of the tests remain', async () => {
  const program = `
    const names = ['CURSUS_CONSUMER_BROKERS', 'FORCE_COLOR', 'http_proxy', 'NODE_ENV', 'CURSUS_TEST_WIRE_VERSION']
    for (const name of names) process.env[name] = '1'
    await import('./build/setup/environment.mjs')
    console.log(names.filter((name) => name in process.env).join())`
  assert.deepEqual(await runNode(program), { code: 0, out: 'CURSUS_TEST_WIRE_VERSION\n' })
})

for (const [name, hang] of Object.entries({ waits: 'await new Promise(() => {})', blocks: 'for (;;);' })) {
  void test(`a test that ${name} forever is named, and its child ends`, { timeout: TIMEOUT }, async () => {
    // The child shares the program's output, so `runNode` returns only when both have ended.
    const { code, out } = await runNode(`
      import { spawn } from 'node:child_process'
      import { once } from 'node:events'
      import { test } from 'node:test'
      import { setTimeLimit } from './build/setup/time-limit.mjs'
      test('ends', () => {})
      test('hangs', async () => {
        await once(spawn('sleep', ['100'], { stdio: 'inherit' }), 'spawn')
        setTimeLimit(1)
        ${hang}
      })`)
    assert.deepEqual([code, out.match(/time limit.*/g)], ['SIGKILL', ['time limit exceeded: hangs']], out)
  })
}
