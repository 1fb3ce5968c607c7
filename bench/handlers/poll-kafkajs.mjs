// Reads a topic once with kafkajs, and prints the measurements of ../poll.mjs.

import { setTimeout as sleep } from 'node:timers/promises'

import { Kafka, logLevel } from 'kafkajs'

import { options } from '../meter.mjs'
import { count, kept } from './counting.mjs'

// Our default for the concurrency of a keyed run.
const CONCURRENCY = 16

const { brokers, topic, group, program: way, work: name } = options()

const work = {
  // For a record
  value: ({ message }) => message.value,
  parse: ({ message }) => JSON.parse(message.value.toString()),
  mix: ({ message }) => (Number(message.offset) % 100 === 99 ? sleep(50) : undefined),
  fields: ({ topic, partition, message }) => [topic, partition, message.offset, message.key, message.value],
  details: ({ message }) => message.headers.event_type.toString(),
  // For a batch
  nothing: () => {},
  records: (messages) => {
    for (const message of messages) kept.value = message.value
  },
}[name]

async function eachMessage(payload) {
  kept.value = work(payload)
  if (kept.value instanceof Promise) await kept.value
  count(1)
}

async function eachBatch({ batch }) {
  work(batch.messages)
  count(batch.messages.length)
}

const ways = {
  loop: { eachMessage },
  poll: { eachBatch },
  pool: { eachMessage, partitionsConsumedConcurrently: CONCURRENCY },
}

// Node warns about a negative timeout that kafkajs sets.
process.removeAllListeners('warning')

const kafka = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.WARN })
// By default, a broker without further records would hold up the others for 5 s.
const consumer = kafka.consumer({ groupId: group, maxWaitTimeInMs: 10 })
await consumer.connect()
await consumer.subscribe({ topic, fromBeginning: true })
await consumer.run(ways[way])
