// Handles JSON records in key order, and writes those that keep failing to a dead-letter topic.
//
//     node examples/dead_letters.mjs BROKERS TOPIC GROUP DEAD_LETTER_TOPIC
//
// A failed record is committed only after its dead letter is written.

import { Consumer } from 'cursus-consumer'
import { TransactionalWriter } from 'cursus-consumer/testing'

const [addresses, topic, groupId, deadLetterTopic] = process.argv.slice(2)
const brokers = addresses.split(',')
const writer = new TransactionalWriter({ brokers, transactionalId: `${groupId}-dead-letters` })

const consumer = new Consumer({ brokers, topic, groupId, valueDeserializer: JSON.parse })
process.once('SIGTERM', () => consumer.stop())
try {
  await consumer.run((record) => console.log(`order ${record.value.id}`), {
    ordering: 'key',
    maxRetries: 2,
    onFailure: (record) => writer.send(deadLetterTopic, record.valueBytes, { key: record.keyBytes }),
  })
} finally {
  await consumer.close()
}
