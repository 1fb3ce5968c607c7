// A complete service: order per key, retries, dead letters, probes, metrics and a graceful shutdown.
// Run it with `node service.mjs`. Variables such as CURSUS_CONSUMER_BROKERS override its defaults.

import { promisify } from 'node:util'

import { Consumer, loadSettings, PermanentError, serveMonitoring, UnavailableError } from 'cursus-consumer'

// Unlike console.log, this waits for the write, and rejects if it fails.
const write = promisify(process.stdout.write.bind(process.stdout))
process.stdout.on('error', () => {})

// pm2 only logs a rejection, so a service that has failed would stay "online" instead of being restarted.
// It also gives up on one that keeps exiting within a second, hence the delay.
process.on('unhandledRejection', (error) => {
  setTimeout(() => {
    throw error
  }, 1000)
})

async function work({ partition, offset, value }) {
  if (value.length === 0) throw new PermanentError('the order is empty')
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  await write(`${partition}@${offset}\n`).catch((cause) => {
    throw new UnavailableError('cannot write to standard output', { cause })
  })
}

const defaults = { brokers: '127.0.0.1:9000', groupId: 'billing', ordering: 'key', deadLetterTopic: 'orders.failed' }
const settings = { ...defaults, ...loadSettings() }
const consumer = new Consumer(settings.topics ? settings : { topic: 'orders', ...settings })
consumer.stopOnSignals()
const server = serveMonitoring(consumer, process.env.MONITORING_ADDRESS || '127.0.0.1:8000')
console.log(`listening on http://${server.address}`)
try {
  await consumer.run(work)
} finally {
  // Only now is it safe to close what the handler uses, such as a database pool.
  await consumer.close()
}
