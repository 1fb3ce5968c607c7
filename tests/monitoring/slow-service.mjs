// A Node service that takes 50 ms for each record. Its arguments are the way to consume and the kind of work.

import { setTimeout as sleep } from 'node:timers/promises'

import { Consumer, loadSettings, serveMonitoring } from '../../node/index.mjs'

const CALL_MS = 50
const cell = new Int32Array(new SharedArrayBuffer(4))

const kinds = {
  compute() {
    const end = performance.now() + CALL_MS
    while (performance.now() < end);
  },
  wait: () => void Atomics.wait(cell, 0, 0, CALL_MS),
  block_briefly: () => void Atomics.wait(cell, 0, 0, 2),
  await_io: () => sleep(CALL_MS),
}

const [way, name] = process.argv.slice(2)
const consumer = new Consumer(loadSettings())
console.log(`Listening on ${serveMonitoring(consumer, '127.0.0.1:0').address}`)
if (way === 'node') await consumer.run(kinds[name])
else {
  for await (const record of consumer) {
    await kinds[name](record)
    consumer.ack(record)
  }
}
