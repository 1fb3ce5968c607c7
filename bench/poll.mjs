// Reads a topic once from Node and prints the measurements. Needs `make node`.

import { Consumer } from '../node/index.mjs'
import { measure, options } from './meter.mjs'

// An empty poll of this length fails the benchmark.
const POLL_TIMEOUT = 10_000

/** Take the next batch. */
async function poll(consumer) {
  const batch = await consumer.poll({ timeoutMs: POLL_TIMEOUT })
  if (batch.length === 0) throw new Error(`nothing came for ${POLL_TIMEOUT} ms`)
  return batch
}

const programs = {
  /** Poll, and only count the records. */
  async batches(consumer, records) {
    while (records > 0) records -= (await poll(consumer)).length
  },
  /** Poll, and take all values at once. */
  async values(consumer, records) {
    while (records > 0) records -= (await poll(consumer)).values().length
  },
  /** The same as text. */
  async texts(consumer, records) {
    while (records > 0) records -= (await poll(consumer)).values('latin1').length
  },
  /** Poll, and take every record's value. */
  async records(consumer, records) {
    while (records > 0) {
      const batch = await poll(consumer)
      for (const record of batch) record.value
      records -= batch.length
    }
  },
  /** Iterate over the consumer, and read every value. */
  async iterate(consumer, records) {
    for await (const record of consumer) {
      record.value
      if (--records === 0) break
    }
  },
}

const { brokers, topic, records, batch, group, program } = options()
const consumer = new Consumer({
  brokers,
  topic,
  groupId: group,
  enableAutoCommit: false,
  fetchBatchSize: Number(batch),
})
const left = Number(records) - (await poll(consumer)).length
const stop = measure(left)
await programs[program](consumer, left)
stop()
await consumer.close()
