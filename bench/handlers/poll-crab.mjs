// Reads a topic once with kafka-crab-js, and prints the measurements of ../poll.mjs.

import { KafkaClient } from 'kafka-crab-js'

import { options } from '../meter.mjs'
import { count, kept } from './counting.mjs'

// The size of our batches. Larger ones would hold much of a topic of large records before the clock starts.
const BATCHES = { batchSize: 500, batchTimeout: 2 }
const RECORDS = { serialPrefetchSize: 500, serialPrefetchTimeout: 2 }
// The settings of librdkafka that ../poll_confluent.py explains.
const TUNING = { 'queued.min.messages': 1_000_000, 'fetch.queue.backoff.ms': 10, 'fetch.wait.max.ms': 10 }

const { brokers, topic, group, program: way, work: name } = options()
const client = new KafkaClient({ brokers, logLevel: 'warn', diagnostics: false })
const settings = { groupId: group, configuration: { 'auto.offset.reset': 'earliest', ...TUNING } }
// Its streams are faster than `recv` and `recvBatch`.
const { consumer, stream } =
  way === 'poll-one'
    ? { consumer: client.createConsumer(settings) }
    : client.createWebStreamConsumer({ ...settings, ...(way === 'poll' ? BATCHES : RECORDS) })

const work = {
  // For a record
  value: (message) => message.payload,
  parse: (message) => JSON.parse(message.payload.toString()),
  'commit-async': (message) => consumer.commitMessage(message, 'Async'),
  'commit-record': (message) => consumer.commitMessage(message, 'Sync'),
  assignment: () => consumer.assignment(),
  fields: (message) => [message.topic, message.partition, message.offset, message.key, message.payload],
  details: (message) => message.headers.event_type.toString(),
  // For a batch
  nothing: () => {},
  records: (messages) => {
    for (const message of messages) kept.value = message.payload
  },
}[name]

const ways = {
  async loop() {
    for await (const message of stream) {
      kept.value = work(message)
      if (kept.value instanceof Promise) await kept.value
      count(1)
    }
  },
  async poll() {
    for await (const messages of stream) {
      work(messages)
      count(messages.length)
    }
  },
  async 'poll-one'() {
    for (;;) {
      work([await consumer.recv()])
      count(1)
    }
  },
}

// A commit that does not wait requires a listener.
if (name === 'commit-async') consumer.onEvents(() => {})
await consumer.subscribe(topic)
await ways[way]()
