// The work and the measurement that the Node services of ../frameworks.py share. They run only the workload that waits.

import { setTimeout as sleep } from 'node:timers/promises'

import { measure, options } from '../meter.mjs'

export const CONCURRENCY = 64
const DELAY_MS = 1
const TIMEOUT_MS = 60_000

const records = Number(options().records)
const ids = []
let stop

/** End the process. A framework would catch an exception from its handler. */
function fail(message) {
  console.error(message)
  process.exit(1)
}

function finish() {
  stop()
  const distinct = new Set(ids).size
  if (distinct !== records) fail(`only ${distinct} of ${records} records were distinct`)
  process.exit()
}

/** Handle a record. After the last one, print the measurements and end the process. */
export async function handle(record) {
  const order = JSON.parse(record.value.toString())
  await sleep(DELAY_MS)
  ids.push(order.id)
  // The first record only starts the clock.
  if (ids.length === 1) stop = measure(records - 1)
  else if (ids.length === records) finish()
}

setTimeout(() => fail(`only ${ids.length} of ${records} records were handled within ${TIMEOUT_MS} ms`), TIMEOUT_MS)
