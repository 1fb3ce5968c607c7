// Reads a topic once from Node and prints the measurements. Needs `make node`.
// `--package=FOLDER` measures the `node` folder of another checkout instead.

import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

import { measure, options } from './meter.mjs'

// An empty poll of this length fails the benchmark.
const POLL_TIMEOUT = 10_000
const [CONCURRENCY, DELAY] = [256, 10]
const BY_KEY = { ordering: 'key', concurrency: 64 }
const UNORDERED = { ordering: 'none', concurrency: 64 }
const TIMEOUT = { handlerTimeoutMs: 30_000 }

const { brokers, topic, records, batch = 8192, group, program, package: folder } = options()
const packageUrl = folder ? pathToFileURL(`${folder}/`) : new URL('../node/', import.meta.url)
const { Consumer } = await import(new URL('index.mjs', packageUrl))

/** Take the next batch. */
async function poll(consumer) {
  const batch = await consumer.poll({ timeoutMs: POLL_TIMEOUT })
  if (batch.length === 0) throw new Error(`no records arrived within ${POLL_TIMEOUT} ms`)
  return batch
}

/** Poll for this many records, and acknowledge each batch after `work`. */
async function polls(consumer, records, work) {
  while (records > 0) {
    const batch = await poll(consumer)
    work(batch)
    consumer.ack(batch)
    records -= batch.length
  }
}

/** Register the consumer's metrics, and return the registry. */
async function register(consumer) {
  const require = createRequire(new URL('package.json', packageUrl))
  const registry = require('prom-client').register
  require('cursus-consumer/prometheus').registerMetrics(consumer, registry)
  // The first scrape compiles the code.
  await registry.metrics()
  return registry
}

const programs = {
  /** Poll, and only count the records. */
  async batches(consumer, records) {
    await polls(consumer, records, () => {})
  },
  /** Poll, and take all values at once. */
  async values(consumer, records) {
    await polls(consumer, records, (batch) => batch.values())
  },
  /** The same as text. */
  async texts(consumer, records) {
    await polls(consumer, records, (batch) => batch.values('latin1'))
  },
  /** Poll, and take every record's value. */
  async records(consumer, records) {
    await polls(consumer, records, (batch) => {
      for (const record of batch) record.value
    })
  },
  /** Iterate over the consumer, and read and acknowledge every record. */
  async iterate(consumer, records) {
    for await (const record of consumer) {
      record.value
      consumer.ack(record)
      if (--records === 0) break
    }
  },
  /** The same in the commit mode `ack`. */
  async ack(consumer, records) {
    await programs.iterate(consumer, records)
  },
  /** Iterate over the consumer, and parse every value as JSON. */
  async parse(consumer, records) {
    for await (const record of consumer) {
      JSON.parse(record.value.toString())
      consumer.ack(record)
      if (--records === 0) break
    }
  },
  /** Run a handler that parses the value as JSON. */
  async handler(consumer, records, options = {}) {
    const handle = async (record) => {
      JSON.parse(record.value.toString())
      if (--records === 0) void consumer.stop()
    }
    await consumer.run(handle, options)
  },
  /** The same, with a handler timeout. */
  async timeout(consumer, records) {
    await programs.handler(consumer, records, TIMEOUT)
  },
  /** The same, ordered by key. */
  async key(consumer, records) {
    await programs.handler(consumer, records, BY_KEY)
  },
  /** The same, ordered by key and with a handler timeout. */
  async 'key-timeout'(consumer, records) {
    await programs.handler(consumer, records, { ...BY_KEY, ...TIMEOUT })
  },
  /** The same, in any order. */
  async unordered(consumer, records) {
    await programs.handler(consumer, records, UNORDERED)
  },
  /** The same, with a scrape at the start and then every second. */
  async metrics(consumer, records) {
    setInterval(() => registry.metrics(), 1000).unref()
    await Promise.all([registry.metrics(), programs.handler(consumer, records)])
  },
  /** Run a batch handler that parses every value as JSON. */
  async 'batch-handler'(consumer, records) {
    const handle = async (batch) => {
      for (const record of batch) JSON.parse(record.value.toString())
      records -= batch.length
      if (records <= 0) void consumer.stop()
    }
    await consumer.runBatches(handle)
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

const consumer = new Consumer({
  brokers,
  topic,
  groupId: group,
  fetchBatchSize: Number(batch),
  commitMode: program === 'ack' ? 'ack' : undefined,
})
const registry = program === 'metrics' && (await register(consumer))
const first = await poll(consumer)
consumer.ack(first)
const left = Number(records) - first.length
const stop = measure(left)
await programs[program](consumer, left)
stop()
await consumer.close()
