// Handles partitions concurrently. On a signal the service finishes its current records and commits them, so nothing is
// reprocessed. It has no dead-letter topic, so it retries a failed record until that succeeds.
//
//     node examples/service.mjs BROKERS TOPIC GROUP

import { setTimeout as sleep } from 'node:timers/promises'
import { promisify } from 'node:util'

import { Consumer, isNetworkError, UnavailableError } from 'cursus-consumer'

// Unlike console.log, this waits for the write, and rejects if it fails.
const write = promisify(process.stdout.write.bind(process.stdout))
process.stdout.on('error', () => {})

const [brokers, topic, groupId] = process.argv.slice(2)
const stop = new AbortController()
// Not `once`: under `npm start`, one Ctrl-C can arrive twice.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => stop.abort())

// This signal aborts if the call times out or its partition is lost.
async function work(record, { signal }) {
  await sleep(1, undefined, { signal })
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  await write(`${record.partition}@${record.offset}\n`).catch((cause) => {
    throw new UnavailableError('cannot write to standard output', { cause })
  })
}

const consumer = new Consumer({ brokers, topic, groupId })
try {
  await consumer.run(work, {
    handlerTimeoutMs: 30_000,
    maxFailureRatio: 0.02,
    unavailableOn: isNetworkError,
    signal: stop.signal,
  })
} finally {
  // Commits the finished records, even if a record has failed.
  await consumer.close()
}
console.log('stopped')
