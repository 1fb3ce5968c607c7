// The measurement that the Node peers of ../throughput.py share.

import { measure, options } from '../meter.mjs'

const TIMEOUT_MS = 120_000

/** Holds the last value that a loop has read, so that the compiler cannot remove the reading. */
export const kept = { value: undefined }

let left = Number(options().records)
let stop

/** Count finished records. The first call starts the clock, and the last prints the measurements and ends the process. */
export function count(records) {
  left -= records
  stop ??= measure(left)
  if (left > 0) return
  stop()
  process.exit()
}

setTimeout(() => {
  throw new Error(`${left} records were not read within ${TIMEOUT_MS} ms`)
}, TIMEOUT_MS)
