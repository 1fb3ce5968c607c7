// Graceful shutdown: on SIGTERM the service finishes the current record and commits it, so nothing is reprocessed.
//
//     node examples/service.mjs BROKERS TOPIC GROUP
//
// Each record is acknowledged after processing. Acknowledged records are committed periodically and on close.

import { setTimeout as sleep } from 'node:timers/promises'

import { Consumer, MaxPollIntervalError, RebalancingError } from 'cursus-consumer'

const [brokers, topic, groupId] = process.argv.slice(2)
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())

async function work(record) {
  await sleep(1)
  console.log(`${record.partition}@${record.offset}`)
}

const consumer = new Consumer({ brokers, topic, groupId, commitMode: 'ack' })
try {
  while (!stop.signal.aborted) {
    try {
      for (const record of await consumer.poll({ signal: stop.signal })) {
        await work(record)
        consumer.ack(record)
        if (stop.signal.aborted) break
      }
    } catch (error) {
      if (stop.signal.aborted) break
      // A rebalance or a poll timeout revoked these partitions. Their next owner starts at the last commit, so drop any records
      // that you still hold from `error.stale`, and poll again.
      if (!(error instanceof RebalancingError || error instanceof MaxPollIntervalError)) throw error
    }
  }
} finally {
  // Commits the acknowledged records, even if a record has failed.
  await consumer.close()
}
console.log('stopped')
