// The TypeScript version of web_service.mjs, which describes the service.
//
//     npm install prom-client && npm install --save-dev typescript @types/node
//     npx tsc --strict --module nodenext --types node --outDir out web_service.mts
//     node out/web_service.mjs BROKERS TOPIC GROUP DEAD_LETTER_TOPIC HTTP_PORT

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { promisify } from 'node:util'

import { Consumer, isNetworkError, loadSettings, PermanentError, type Record, UnavailableError } from 'cursus-consumer'
import { registerMetrics } from 'cursus-consumer/prometheus'
import { register } from 'prom-client'

const [brokers, topic, groupId, ...rest] = process.argv.slice(2)
// The port may also come first, and the dead-letter topic is then optional.
const [deadLetterTopic, port = 8000] = Number.isNaN(Number(rest[0])) ? rest : [rest[1], rest[0]]
const host = process.env.HTTP_HOST || '127.0.0.1'
const consumer = new Consumer(loadSettings({ brokers, topic, groupId }))
registerMetrics(consumer)
// Not `once`: under `npm start`, one Ctrl-C can arrive twice.
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => consumer.stop())

const server = createServer(async ({ url }, response) => {
  if (url === '/metrics') {
    response.setHeader('Content-Type', register.contentType).end(await register.metrics())
  } else if (url === '/livez' || url === '/readyz') {
    const { live, ready, reason } = consumer.health()
    const ok = url === '/livez' ? live : ready
    response.writeHead(ok ? 200 : 503, { 'Content-Type': 'text/plain' }).end(ok ? 'ok' : reason)
  } else {
    response.writeHead(404).end()
  }
})
await once(server.listen(Number(port), host), 'listening')
console.log(`listening on http://${host}:${(server.address() as AddressInfo).port}`)

// Unlike console.log, this waits for the write, and rejects if it fails.
const write = promisify(process.stdout.write.bind(process.stdout))
process.stdout.on('error', () => {})

async function work({ partition, offset, value }: Record): Promise<void> {
  if (value.length === 0) throw new PermanentError('the order is empty')
  // Standard output stands in for a database. The run waits for it, and gives up on no record.
  await write(`${partition}@${offset}\n`).catch((cause: unknown) => {
    throw new UnavailableError('cannot write to standard output', { cause })
  })
}

try {
  await consumer.run(work, {
    ordering: 'key',
    maxRetries: 3,
    handlerTimeoutMs: 30_000,
    deadLetterTopic,
    maxFailureRatio: 0.02,
    unavailableOn: isNetworkError,
  })
} finally {
  // Only now is it safe to close what the handler uses, such as a database pool.
  server.close().closeAllConnections()
  await consumer.close()
}
