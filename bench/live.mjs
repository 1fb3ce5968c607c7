// Handles live records in a Node service, and prints its context switches, CPU time and latency, as live.py does.
// `--package=FOLDER` measures another build of the package instead.

import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'

const WARM_UP_MS = 2000
/** Each value starts with its send time in microseconds, followed by JSON. */
const TIME_BYTES = 8

const names = ['brokers', 'topic', 'group', 'seconds', 'package']
const { values } = parseArgs({ options: Object.fromEntries(names.map((name) => [name, { type: 'string' }])) })
const packageUrl = values.package ? pathToFileURL(`${values.package}/`) : new URL('../node/', import.meta.url)
const { Consumer } = await import(new URL('index.mjs', packageUrl))

/** @type {number[]} */
const delays = []

/** @param {{ value: Buffer }} record */
function handle({ value }) {
  const sent = Number(value.readBigUInt64BE()) / 1000
  delays.push(performance.timeOrigin + performance.now() - sent)
  JSON.parse(value.toString('utf8', TIME_BYTES))
}

const { brokers, topic, group } = values
const consumer = new Consumer({ brokers, topic, groupId: group, autoOffsetReset: 'latest' })
await consumer.start()
const running = consumer.run(handle, { ordering: 'key', concurrency: 64 })
await sleep(WARM_UP_MS)

// The meter of the other benchmarks would wake the event loop every millisecond.
delays.length = 0
const before = process.resourceUsage()
await sleep(Number(values.seconds) * 1000)
const after = process.resourceUsage()
if (delays.length === 0) throw new Error('no records arrived during the measurement')

delays.sort((first, second) => first - second)
const measured = {
  records: delays.length,
  user_seconds: (after.userCPUTime - before.userCPUTime) / 1e6,
  system_seconds: (after.systemCPUTime - before.systemCPUTime) / 1e6,
  waits: after.voluntaryContextSwitches - before.voluntaryContextSwitches,
  p50_ms: delays[Math.floor(delays.length / 2)],
}
consumer.stop()
await running
console.log(JSON.stringify(measured))
