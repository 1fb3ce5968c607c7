// Prints every offset, and fails if a handler's `close` waits for that handler. Argument: the broker's address.

import { setTimeout as sleep } from 'node:timers/promises'

import { Consumer } from 'cursus-consumer'

const HOUR = { timeoutMs: 3_600_000 }
const settings = { brokers: process.argv[2], topic: 'orders', stopAtEnd: true }
const watchdog = setTimeout(() => process.exit(1), 60_000)

const closing = new Consumer({ ...settings, groupId: 'closing' })
await closing.run(async () => {
  await sleep(1)
  closing.stop(HOUR)
  await closing.close(HOUR)
})
clearTimeout(watchdog)

await new Consumer({ ...settings, groupId: 'billing' }).run(({ offset }) => console.log(String(offset)))
