// The equivalent of cursus_service.py for Node.

import { Consumer, serveMonitoring } from '../../node/index.mjs'
import { options } from '../meter.mjs'
import { CONCURRENCY, handle } from './workload.mjs'

const { brokers, topic, group } = options()
const consumer = new Consumer({ brokers, topic, groupId: group })
serveMonitoring(consumer, '127.0.0.1:0')
consumer.stopOnSignals()
await consumer.run(handle, { ordering: 'key', deadLetterTopic: `${topic}.failed`, concurrency: CONCURRENCY })
