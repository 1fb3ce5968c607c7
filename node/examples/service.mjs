// Handles partitions concurrently. On SIGTERM the service finishes its current records and commits them, so nothing is
// reprocessed. It has no dead-letter topic, so it backs off and repeats a failed call until that succeeds.
//
//     node examples/service.mjs BROKERS TOPIC GROUP

import { setTimeout as sleep } from 'node:timers/promises'

import { Consumer } from 'cursus-consumer'

const [brokers, topic, groupId] = process.argv.slice(2)
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())

// This signal aborts if the call times out or its partition is lost.
async function work(record, { signal }) {
  await sleep(1, undefined, { signal })
  console.log(`${record.partition}@${record.offset}`)
}

// Add the codes with which your database or HTTP client reports an outage. `fetch` has them in `cause`.
const OUTAGES = new Set(['ECONNREFUSED', 'ECONNRESET', 'ETIMEDOUT', 'EHOSTUNREACH', 'ENOTFOUND', 'EAI_AGAIN'])
const unavailableOn = (error) => OUTAGES.has(error?.code) || OUTAGES.has(error?.cause?.code)

const consumer = new Consumer({ brokers, topic, groupId })
try {
  await consumer.run(work, { handlerTimeoutMs: 30_000, maxFailuresPerMinute: 10, unavailableOn, signal: stop.signal })
} finally {
  // Commits the finished records, even if a record has failed.
  await consumer.close()
}
console.log('stopped')
