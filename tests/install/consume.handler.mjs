// Handles every record and prints its offset, after one outage each. Argument: the broker's address.

import { Consumer, UnavailableError } from 'cursus-consumer'

const consumer = new Consumer({ brokers: process.argv[2], topic: 'orders', groupId: 'billing', stopAtEnd: true })
const failed = new Set()

function handle({ offset }) {
  if (failed.has(offset)) return console.log(String(offset))
  failed.add(offset)
  throw new UnavailableError('not yet')
}

// No top-level await, so that only the consumer keeps the process alive.
consumer.run(handle, { retryBackoffMs: 10 }).then(() => (process.exitCode = consumer.reachedEnd ? 0 : 1))
