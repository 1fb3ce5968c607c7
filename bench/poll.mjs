// Reads a topic once from Node and prints the measurements. Needs `make node`.
// The arguments are a way to consume and the work for each record or batch, under the names of operations.py.
// Environment variables give the settings and run options. `--package=FOLDER` measures another checkout's `node` folder.

import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'

import { measure, options } from './meter.mjs'

// An empty poll of this length fails the benchmark.
const POLL_TIMEOUT = 10_000

const { brokers, topic, records, group, program: way, work: name, package: folder } = options()
const packageUrl = folder ? pathToFileURL(`${folder}/`) : new URL('../node/', import.meta.url)
const cursus = await import(new URL('index.mjs', packageUrl))

const parse = (value) => JSON.parse(value.toString())
const created = performance.now()
const consumer = new cursus.Consumer({
  ...cursus.loadSettings(),
  brokers,
  topic,
  groupId: group,
  valueDeserializer: name === 'deserializer' ? parse : undefined,
})

const refused = Object.assign(new Error('connect ECONNREFUSED'), { code: 'ECONNREFUSED' })
const wrapped = new Error('the order was not stored', { cause: refused })
const isRefused = cursus.causedBy((error) => error.code === 'ECONNREFUSED')

/** Holds the last value that a loop has read, so that the compiler cannot remove the reading. */
const kept = { value: undefined }

function compute(record) {
  let hash = record.partition
  for (let step = 0; step < 10_000; step++) hash = Math.imul(hash ^ step, 0x01000193)
  return hash
}

function failOneIn50(ErrorType, record) {
  if (record.offset % 50n === 49n) throw new ErrorType('the customer is unknown')
}

const works = {
  // For a record
  value: (record) => record.value,
  deserializer: (record) => record.value,
  parse: (record) => parse(record.value),
  compute,
  wait: () => sleep(10),
  mix: (record) => (record.offset % 100n === 99n ? sleep(50) : undefined),
  fail: (record) => failOneIn50(Error, record),
  reject: (record) => failOneIn50(cursus.PermanentError, record),
  'commit-async': (record) => consumer.commitAsync(record),
  'commit-record': (record) => consumer.commit(record),
  'pause-resume': (record) => {
    consumer.pause(record.topicPartition)
    consumer.resume(record.topicPartition)
  },
  paused: () => consumer.paused(),
  subscription: () => consumer.subscription(),
  assignment: () => consumer.assignment(),
  position: (record) => consumer.position(record.topicPartition),
  'group-metadata': () => consumer.groupMetadata(),
  state: () => [consumer.state, consumer.reachedEnd, consumer.fatalError],
  health: () => consumer.health(),
  stats: () => consumer.stats(),
  metrics: () => consumer.metrics(),
  committed: (record) => consumer.committed(record.topicPartition),
  lag: () => consumer.lag(),
  'begin-offsets': (record) => consumer.beginOffsets(record.topicPartition),
  'end-offsets': (record) => consumer.endOffsets(record.topicPartition),
  'partitions-for': (record) => consumer.partitionsFor(record.topic),
  'describe-group': () => consumer.describeGroup(),
  fields: (record) => [record.topic, record.partition, record.offset, record.key, record.value, record.isControl],
  details: (record) => record.details().eventType,
  'dead-letter': (record) => record.deadLetter().original,
  detach: (record) => record.detach(),
  serialize: (record) => record.pack(),
  'serialize-and-load': (record) => cursus.Record.unpack(record.pack()),
  'is-network-error': () => cursus.isNetworkError(wrapped),
  'caused-by': () => isRefused(wrapped),
  // For a batch
  nothing: () => {},
  records: (batch) => {
    for (const record of batch) kept.value = record.value
  },
  'parse-records': (batch) => {
    for (const record of batch) kept.value = parse(record.value)
  },
  index: (batch) => {
    for (let index = 0; index < batch.length; index++) kept.value = batch.at(index)
  },
  slice: (batch) => batch.slice(0, batch.length >> 1),
  'by-partition': (batch) => batch.byPartition(),
  keys: (batch) => batch.keys(),
  values: (batch) => batch.values(),
  texts: (batch) => batch.values('latin1'),
  offsets: (batch) => batch.offsets(),
  owned: (batch) => batch.owned(),
  'next-offsets': (batch) => batch.nextOffsets(),
  'batch-metadata': (batch) => batch.groupMetadata(),
  'commit-batch': (batch) => consumer.commit(batch),
  'commit-finished': (batch) => {
    consumer.ack(batch)
    return consumer.commit()
  },
  'commit-offsets': (batch) => consumer.commit(batch.nextOffsets()),
  nack: (batch) => consumer.nack(batch),
  seek: (batch) => consumer.seek(batch.at(-1).topicPartition, batch.at(-1).offset + 1n),
}

const work = works[name]
const finishesItself = name.startsWith('commit-') || name === 'nack'

async function loop(source, left) {
  for await (const record of source) {
    kept.value = work(record)
    if (kept.value instanceof Promise) await kept.value
    if (!finishesItself) source.ack(record)
    if (--left === 0) break
  }
}

async function poll(left, maxRecords) {
  while (left > 0) {
    const batch = await consumer.poll({ timeoutMs: POLL_TIMEOUT, maxRecords })
    if (batch.length === 0) throw new Error(`no records arrived within ${POLL_TIMEOUT} ms`)
    kept.value = work(batch)
    if (kept.value instanceof Promise) await kept.value
    if (!finishesItself) consumer.ack(batch)
    left -= batch.length
  }
}

async function batches(left) {
  for await (const batch of consumer.batches()) {
    kept.value = work(batch)
    consumer.ack(batch)
    left -= batch.length
    if (left <= 0) break
  }
}

/** The handler is an async function, as nearly every real one is. */
async function run(left) {
  await consumer.run(async (record) => {
    if (--left === 0) consumer.stop()
    kept.value = work(record)
    if (kept.value instanceof Promise) await kept.value
  })
}

async function runBatches(left) {
  await consumer.runBatches(async (batch) => {
    kept.value = work(batch)
    left -= batch.length
    if (left <= 0) consumer.stop()
  })
}

const ways = {
  loop: (left) => loop(consumer, left),
  stream: (left) => loop(consumer.stream(), left),
  poll,
  'poll-one': (left) => poll(left, 1),
  batches,
  run,
  'run-batches': runBatches,
  service: run,
}

/** Wait until the first records have arrived, without the poll that a service would not make. */
async function waitForRecords() {
  await consumer.start({ timeoutMs: POLL_TIMEOUT })
  const signal = AbortSignal.timeout(POLL_TIMEOUT)
  while (!consumer.stats().bufferedBytes) await sleep(1, undefined, { signal })
}

const server = way === 'service' ? cursus.serveMonitoring(consumer, '127.0.0.1:0') : undefined
if (server) consumer.stopOnSignals()
await waitForRecords()
const stop = measure(Number(records), created)
await ways[way](Number(records))
stop()
await consumer.close()
