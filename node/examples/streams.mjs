// Feeds records through a stream pipeline with backpressure, and logs the consumer's events.
//
//     node examples/streams.mjs BROKERS TOPIC GROUP [COUNT]
//
// Only the records that the last stage acknowledges are committed.

import { pipeline } from 'node:stream/promises'
import { promisify } from 'node:util'

import { Consumer } from 'cursus-consumer'

// Unlike console.log, this waits for the write, and rejects if it fails.
const write = promisify(process.stdout.write.bind(process.stdout))
process.stdout.on('error', () => {})

const [brokers, topic, groupId, count = 'Infinity'] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId, commitMode: 'ack', valueDeserializer: String })
consumer.on('state', (state) => console.error(`state: ${state}`))
consumer.on('assigned', (partitions) => console.error(`assigned: ${partitions.join(', ') || 'nothing'}`))
consumer.on('revoked', (partitions) => console.error(`revoked: ${partitions.join(', ')}`))

// Stopping ends the stream, and the stages finish the records that they hold.
consumer.stopOnSignals()

const stream = consumer.stream()
try {
  await pipeline(
    stream.take(Number(count)),
    async function* (records) {
      for await (const record of records) yield { record, text: record.value.toUpperCase() }
    },
    async function (results) {
      for await (const { record, text } of results) {
        await write(`${text}\n`)
        stream.ack(record)
      }
    },
  )
} finally {
  // Commits the acknowledged records, even if a stage has failed.
  await consumer.close()
}
