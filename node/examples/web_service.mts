// The TypeScript version of web_service.mjs, which describes the service.
//
//     npm install prom-client && npm install --save-dev typescript @types/node
//     npx tsc --strict --module nodenext --types node --outDir out web_service.mts
//     node out/web_service.mjs BROKERS TOPIC GROUP PORT [DEAD_LETTER_TOPIC]

import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'

import { Consumer, isNetworkError, loadSettings, PermanentError, type Record } from 'cursus-consumer'
import { registerMetrics } from 'cursus-consumer/prometheus'
import { register } from 'prom-client'

const [brokers, topic, groupId, port = 8000, deadLetterTopic] = process.argv.slice(2)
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
await once(server.listen(Number(port), '127.0.0.1'), 'listening')
console.log(`listening on http://127.0.0.1:${(server.address() as AddressInfo).port}`)

function work({ partition, offset, value }: Record): void {
  if (value.length === 0) throw new PermanentError('the order is empty')
  console.log(`${partition}@${offset}`)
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
