/** How a run's workers share the event loop after they have yielded. */

import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { test } from 'node:test'

import { runNode } from './support.mjs'

const require = createRequire(import.meta.url)
const eventLoop = require('../dist/engine/eventloop.js') as typeof import('../dist/engine/eventloop.js')
const { shouldYield, yieldToEventLoop } = eventLoop
const { Turns } = require('../dist/handlers/turns.js') as typeof import('../dist/handlers/turns.js')

/** Returns the order of the calls that three workers make after a yield. Each worker then ends. */
async function orderAfter(calls: number): Promise<string> {
  const turns = new Turns()
  let order = ''
  const work = async (name: string) => {
    await turns.yield(calls)
    for (let i = 0; i < 3; i++) {
      order += name
      await Promise.resolve()
    }
  }
  await Promise.all(['a', 'b', 'c'].map(work))
  return order
}

void test('workers with quick calls resume one after another', async (t) => {
  // On a busy machine, the workers could otherwise become overdue and resume together.
  t.mock.method(eventLoop, 'now', () => 0)
  assert.equal(await orderAfter(100), 'aaabbbccc')
})

void test('workers whose calls wait or are slow resume together', async () => {
  assert.equal(await orderAfter(1), 'abcabcabc')
})

void test('workers do not add up the delays of other work that blocks the event loop', async () => {
  const turns = new Turns()
  let blocks = 0
  let isBlocking = true
  const block = async () => {
    for (; isBlocking; blocks++) {
      shouldYield()
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 20)
      await yieldToEventLoop()
    }
  }
  const blocking = block()
  await Promise.all(Array.from({ length: 50 }, () => turns.yield(100)))
  isBlocking = false
  await blocking
  // They may wait for 50 ms, which is three blocks.
  assert.ok(blocks <= 5, `the last worker resumed after ${blocks} blocks`)
})

void test('a worker waits for at most 50 ms, however many are before it', async (t) => {
  let time = 0
  t.mock.method(eventLoop, 'now', () => time)
  const turns = new Turns()
  const work = async () => {
    await turns.yield(100)
    const resumedAt = time
    // Its calls then take a whole time slice.
    await Promise.resolve()
    time += 2
    return resumedAt
  }
  assert.equal(Math.max(...(await Promise.all(Array.from({ length: 256 }, work)))), 50)
})

void test('workers resume although nextTick is faked', async () => {
  const program = `
    const { Turns } = await import('./dist/handlers/turns.js')
    const turns = new Turns()
    const { nextTick } = process
    process.nextTick = () => {}
    const resumed = await Promise.all([turns.yield(100), turns.yield(100)])
    process.nextTick = nextTick
    console.log(String(resumed.length))`
  assert.deepEqual(await runNode(program), { code: 0, out: '2\n' })
})
