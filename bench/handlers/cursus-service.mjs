// The equivalent of cursus_service.py for Node.

import { Consumer } from '../../node/index.mjs'
import { options } from '../meter.mjs'
import { CONCURRENCY, handle } from './workload.mjs'

const { brokers, topic, group } = options()
const consumer = new Consumer({ brokers, topic, groupId: group })
await consumer.run(handle, { ordering: 'key', concurrency: CONCURRENCY, deadLetterTopic: `${topic}.failed` })
