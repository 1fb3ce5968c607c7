// Records through a pipeline of streams, as far as it takes them, and what a consumer tells on the way.
//
//     node examples/streams.mjs BROKERS TOPIC GROUP [COUNT]
//
// Streams ask for more than they have passed on. So what is processed is said at the end of the pipeline, and not by asking.

import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'

import { Consumer, RebalancingError } from 'cursus-consumer'

const [brokers, topic, groupId, count = 'Infinity'] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId, commitMode: 'ack' })
consumer.on('state', (state) => console.error(`it is ${state}`))
consumer.on('assigned', (partitions) => console.error(`it reads ${partitions.join(', ') || 'nothing'}`))
consumer.on('revoked', (partitions) => console.error(`it no longer reads ${partitions.join(', ')}`))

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
  // Commits the acknowledged records, also if a stage has failed.
  await consumer.close()
}
