// A complete service: validated orders, order per key, retries, dead letters, probes, metrics and a graceful shutdown.
// Save it beside orders.mts. Variables such as CURSUS_CONSUMER_BROKERS override its defaults.
//
//     npm install zod && npm install --save-dev typescript @types/node vitest
//     node service.mts
//
// To check the types, compile it:
//
//     npx tsc --strict --module nodenext --types node --rewriteRelativeImportExtensions --outDir out service.mts
//     node out/service.mjs

import { promisify } from 'node:util'

import { Consumer, loadSettings, serveMonitoring, UnavailableError } from 'cursus-consumer'

import { bill, defaults, type Order, parseOrder } from './orders.mts'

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

async function charge({ id, amount }: Order): Promise<void> {
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  await write(`charged ${amount} for order ${id}\n`).catch((cause: unknown) => {
    throw new UnavailableError('cannot write to standard output', { cause })
  })
}

const settings = { ...defaults, ...loadSettings(), valueDeserializer: parseOrder }
const consumer = new Consumer(settings.topics ? settings : { topic: 'orders', ...settings })
consumer.stopOnSignals()
const server = serveMonitoring(consumer, process.env.MONITORING_ADDRESS || '127.0.0.1:8000')
console.log(`listening on http://${server.address}`)
try {
  await bill(consumer, charge)
} finally {
  // Only now is it safe to close what the handler uses, such as a database pool.
  await consumer.close()
}
