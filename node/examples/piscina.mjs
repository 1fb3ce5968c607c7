// CPU-bound processing on every core: a piscina pool handles the records, in order for each key.
// Run `npm install piscina`, create the topic TOPIC.failed, and then `node piscina.mjs BROKERS TOPIC GROUP`.

import { availableParallelism } from 'node:os'

import { Consumer, PermanentError, UnavailableError } from 'cursus-consumer'
import { Piscina } from 'piscina'

const [brokers, topic, groupId] = process.argv.slice(2)
const threads = availableParallelism()
const filename = new URL('piscina-worker.mjs', import.meta.url).href
const pool = new Piscina({ filename, minThreads: threads, maxThreads: threads })
// The death of an idle worker fails no call, and the pool replaces that worker.
pool.on('error', (error) => console.error(error))

const ERRORS = { unavailable: UnavailableError, permanent: PermanentError, retryable: Error }

async function handle({ partition, offset, value }, { signal }) {
  // Pass a copy of the value. Its Buffer is a view of many records, all of which would be cloned.
  // If the call is cancelled, the signal makes piscina terminate its worker, even inside an endless loop.
  const { digest, failure } = await pool.run(value.toString(), { signal })
  if (failure) {
    const error = new ERRORS[failure.kind](failure.message)
    // The log and the dead letter then name the line in the worker.
    error.stack = failure.stack
    throw error
  }
  console.log(`${partition}@${offset}: ${digest}`)
}

const consumer = new Consumer({ brokers, topic, groupId })
consumer.stopOnSignals()
try {
  await consumer.run(handle, {
    // With more slots than threads, calls would time out in the pool's queue.
    concurrency: threads,
    ordering: 'key',
    // Unlike a promise, a worker can be interrupted, so a timeout keeps the order of its key.
    handlerTimeoutMs: 30_000,
    deadLetterTopic: `${topic}.failed`,
  })
} finally {
  await consumer.close()
  await pool.destroy()
}
