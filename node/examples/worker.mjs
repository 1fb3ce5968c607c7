// The simplest worker: one record after the other, until Ctrl-C.
//
//     node examples/worker.mjs BROKERS TOPIC GROUP
//
// Asking for the next record says that the one before is processed, and that is committed every few seconds and at the end. Start it
// twice, and the two share the partitions.

import { Consumer } from 'cursus-consumer'

const [brokers, topic, groupId] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId, commitMode: 'auto' })

// The loop ends once it is closed. The record that it is at then comes again, at whoever reads next.
process.once('SIGINT', () => void consumer.close())

try {
  for await (const record of consumer) {
    console.log(`${record.topicPartition}@${record.offset}: ${record.value}`)
  }
} finally {
  // Commits the processed records and leaves the group, also if a record has failed.
  await consumer.close()
}
