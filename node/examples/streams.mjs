// Feeds records through a stream pipeline with backpressure, and logs the consumer's events.
//
//     node examples/streams.mjs BROKERS TOPIC GROUP [COUNT]
//
// Streams read ahead, so auto-commit would commit unprocessed records. The last stage acknowledges them instead.

import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'

import { Consumer, RebalancingError } from 'cursus-consumer'

const [brokers, topic, groupId, count = 'Infinity'] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId, commitMode: 'ack' })
consumer.on('state', (state) => console.error(`state: ${state}`))
consumer.on('assigned', (partitions) => console.error(`assigned: ${partitions.join(', ') || 'nothing'}`))
consumer.on('revoked', (partitions) => console.error(`revoked: ${partitions.join(', ')}`))

function acknowledge(record) {
  try {
    consumer.ack(record)
  } catch (error) {
    // A rebalance took the partition while the record was in the pipeline. The new owner reads the record again.
    if (!(error instanceof RebalancingError)) throw error
  }
}

try {
  await pipeline(
    Readable.from(consumer).take(Number(count)),
    async function* (records) {
      for await (const record of records) yield { record, text: record.value.toString().toUpperCase() }
    },
    async function (results) {
      for await (const { record, text } of results) {
        console.log(text)
        acknowledge(record)
      }
    },
  )
} finally {
  // Commits the acknowledged records, even if a stage has failed.
  await consumer.close()
}
