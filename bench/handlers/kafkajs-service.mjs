// kafkajs's `eachMessage`, which makes one call at a time in each partition.

import { Kafka, logLevel } from 'kafkajs'

import { options } from '../meter.mjs'
import { handle } from './workload.mjs'

const PARTITIONS = 4

const { brokers, topic, group } = options()
// Node warns about a negative timeout that kafkajs sets.
process.removeAllListeners('warning')

const kafka = new Kafka({ brokers: brokers.split(','), logLevel: logLevel.WARN })
const consumer = kafka.consumer({ groupId: group })
await consumer.connect()
await consumer.subscribe({ topic, fromBeginning: true })
await consumer.run({ partitionsConsumedConcurrently: PARTITIONS, eachMessage: ({ message }) => handle(message) })
