// The demo's consumer process in Node: the twin of worker.py, in the same group. It writes one JSON object a line, and closes when its
// standard input does.

import { setTimeout as sleep } from 'node:timers/promises'
import { parseArgs } from 'node:util'

import { ClosedError, Consumer, RebalancingError } from '../node/index.mjs'

const options = { brokers: {}, topic: {}, group: {}, 'work-ms': { default: '0' } }
for (const option of Object.values(options)) option.type = 'string'
const { values } = parseArgs({ options })

const tell = (event, facts = {}) => console.log(JSON.stringify({ event, ...facts }))
const numbers = (partitions) => partitions.map(({ partition }) => partition).sort((a, b) => a - b)

const consumer = new Consumer({
  brokers: values.brokers,
  topic: values.topic,
  groupId: values.group,
  consumerId: 'demo-node',
  commitMode: 'manual',
  heartbeatIntervalMs: 200,
  maxPollRecords: 500,
})
consumer.on('assigned', (partitions) => tell('assigned', { partitions: numbers(partitions) }))
process.stdin.on('end', () => void consumer.close()).resume()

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
    // From here on the records count as processed, whatever becomes of the commit.
    tell('processed', { offsets })
    await consumer.commit(batch).catch((error) => {
      if (!(error instanceof RebalancingError)) throw error
      // Whoever has the partitions now processes these records again.
      tell('refused', { partitions: numbers(error.stale), records: batch.length })
    })
  } catch (error) {
    if (error instanceof ClosedError) break
    if (!(error instanceof RebalancingError)) throw error
    tell('rebalanced', { partitions: numbers(error.stale) })
  }
}
await consumer.close()
tell('closed', { state: consumer.state })
