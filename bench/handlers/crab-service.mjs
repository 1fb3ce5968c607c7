// kafka-crab-js's serial stream, which its documentation recommends for handlers. It makes one call at a time.

import { KafkaClient } from 'kafka-crab-js'

import { options } from '../meter.mjs'
import { handle } from './workload.mjs'

const { brokers, topic, group } = options()
const client = new KafkaClient({ brokers, logLevel: 'warn', diagnostics: false })
const { consumer, stream } = client.createWebStreamConsumer({
  groupId: group,
  enableAutoCommit: true,
  configuration: { 'auto.offset.reset': 'earliest', 'fetch.wait.max.ms': 10 },
  serialPrefetchSize: 500,
  serialPrefetchTimeout: 2,
})
await consumer.subscribe(topic)
for await (const message of stream) await handle({ value: message.payload })
