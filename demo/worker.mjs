// The Node version of worker.py. It writes one JSON event per line, and closes when standard input ends.

import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'

import { ClosedError, Consumer, RebalancingError, RetryableError } from '../node/index.mjs'

const options = { brokers: {}, topic: {}, group: {}, 'work-ms': { default: '0' } }
for (const option of Object.values(options)) option.type = 'string'
const { values } = parseArgs({ options })

const emit = (event, fields = {}) => console.log(JSON.stringify({ event, ...fields }))
const numbers = (partitions) => partitions.map(({ partition }) => partition).sort((a, b) => a - b)

const consumer = new Consumer({
  brokers: values.brokers,
  topic: values.topic,
  groupId: values.group,
  consumerId: 'demo-node',
  groupProtocol: 'cooperative',
  heartbeatIntervalMs: 200,
  maxPollRecords: 500,
})
consumer.on('assigned', () => emit('assigned', { partitions: numbers(consumer.assignment()) }))
process.stdin.on('end', () => consumer.stop()).resume()

for (;;) {
  try {
    const batch = await consumer.poll()
    await sleep(Number(values['work-ms']))
    const offsets = {}
    for (const { partition, offset } of batch) {
      const read = (offsets[partition] ??= [Number(offset), 0, 0])
      read[1] = Number(offset)
      read[2] += 1
    }
    // The records now count as processed, even if the commit fails.
    emit('processed', { offsets })
    await consumer.commit(batch).catch((error) => {
      if (!(error instanceof RebalancingError)) throw error
      // The partitions' new owners process these records again.
      emit('refused', { partitions: numbers(error.stale), records: batch.length })
    })
  } catch (error) {
    if (error instanceof ClosedError) break
    if (!(error instanceof RetryableError)) throw error
    if (error instanceof RebalancingError) emit('rebalanced', { partitions: numbers(error.stale) })
  }
}
await consumer.close()
emit('closed', { state: consumer.state })
