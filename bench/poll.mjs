// Reads a topic once from Node and prints the measurements. Needs `make node`.

import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'

import { Consumer } from '../node/index.mjs'
import { measure, options } from './meter.mjs'

// An empty poll of this length fails the benchmark.
const POLL_TIMEOUT = 10_000
const [CONCURRENCY, DELAY] = [256, 10]
const EMPTY_CONCURRENCY = 64
const HANDLER_TIMEOUT = 30_000

/** Take the next batch. */
async function poll(consumer) {
  const batch = await consumer.poll({ timeoutMs: POLL_TIMEOUT })
  if (batch.length === 0) throw new Error(`no records arrived within ${POLL_TIMEOUT} ms`)
  return batch
}

/** Register the consumer's metrics, and return the registry. */
async function register(consumer) {
  const require = createRequire(new URL('../node/package.json', import.meta.url))
  const registry = require('prom-client').register
  require('cursus-consumer/prometheus').registerMetrics(consumer, registry)
  // The first scrape compiles the code.
  await registry.metrics()
  return registry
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
  /** The same, and acknowledge each record. */
  async ack(consumer, records) {
    for await (const record of consumer) {
      record.value
      consumer.ack(record)
      if (--records === 0) break
    }
  },
  /** Iterate over the consumer, and parse every value as JSON. */
  async parse(consumer, records) {
    for await (const record of consumer) {
      JSON.parse(record.value.toString())
      if (--records === 0) break
    }
  },
  /** Run a handler that only reads the value. */
  async handler(consumer, records, options = {}) {
    const handle = async (record) => {
      record.value
      if (--records === 0) void consumer.stop()
    }
    await consumer.run(handle, options)
  },
  /** The same, with a handler timeout. */
  async timeout(consumer, records) {
    await programs.handler(consumer, records, { handlerTimeoutMs: HANDLER_TIMEOUT })
  },
  /** The same, ordered by key. */
  async key(consumer, records) {
    await programs.handler(consumer, records, { ordering: 'key', concurrency: EMPTY_CONCURRENCY })
  },
  /** The same, in any order. */
  async unordered(consumer, records) {
    await programs.handler(consumer, records, { ordering: 'none', concurrency: EMPTY_CONCURRENCY })
  },
  /** The same, with a scrape at the start and then every second. */
  async metrics(consumer, records) {
    setInterval(() => registry.metrics(), 1000).unref()
    await Promise.all([registry.metrics(), programs.handler(consumer, records)])
  },
  /** Run a handler that only counts batches of 100,000 records. */
  async large(consumer, records) {
    const handle = (batch) => {
      records -= batch.length
      if (records <= 0) void consumer.stop()
    }
    await consumer.runBatches(handle, { maxRecords: 100_000, maxWaitMs: 1000 })
  },
  /** Run a handler that waits, ordered by key. */
  async slow(consumer, records) {
    const handle = async () => {
      await sleep(DELAY)
      if (--records === 0) void consumer.stop()
    }
    await consumer.run(handle, { ordering: 'key', concurrency: CONCURRENCY })
  },
  /** Perform the same waits without using the consumer. */
  async tasks(_, records) {
    const work = async () => {
      while (records-- > 0) await sleep(DELAY)
    }
    await Promise.all(Array.from({ length: CONCURRENCY }, work))
  },
}

/** The settings of the programs that need their own. */
const settings = {
  large: { enableAutoCommit: false, maxBufferedBytes: 512 << 20 },
  iterate: { enableAutoCommit: true },
  parse: { enableAutoCommit: true },
  ack: { commitMode: 'ack' },
}

const { brokers, topic, records, batch = 8192, group, program } = options()
const consumer = new Consumer({
  brokers,
  topic,
  groupId: group,
  fetchBatchSize: Number(batch),
  ...(settings[program] ?? { enableAutoCommit: false }),
})
const registry = program === 'metrics' && (await register(consumer))
const first = await poll(consumer)
if (program === 'ack') consumer.ack(first)
const left = Number(records) - first.length
const stop = measure(left)
await programs[program](consumer, left)
stop()
await consumer.close()
