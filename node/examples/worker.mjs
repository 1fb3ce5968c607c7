// A minimal worker that processes one record at a time until Ctrl-C.
//
//     node examples/worker.mjs BROKERS TOPIC GROUP
//
// Acknowledged records are committed every few seconds and on close.
// Start two instances to see them share the partitions.

import { promisify } from 'node:util'

import { Consumer } from 'cursus-consumer'

// Unlike console.log, this waits for the write, and rejects if it fails.
const write = promisify(process.stdout.write.bind(process.stdout))
process.stdout.on('error', () => {})

const [brokers, topic, groupId] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId })

// Stopping lets the current record finish, commits it and ends the loop.
consumer.stopOnSignals()

try {
  for await (const record of consumer) {
    await write(`${record.topicPartition}@${record.offset}: ${record.value}\n`)
    consumer.ack(record)
  }
} finally {
  // Commits the acknowledged records and leaves the group, even if a record has failed.
  await consumer.close()
}
