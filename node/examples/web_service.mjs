// A service that handles records in order per key, with retries and a dead-letter topic. It serves Prometheus metrics at
// /metrics, and probes at /livez and /readyz. On SIGTERM it finishes the running handlers and commits its progress.
//
//     npm install prom-client
//     node examples/web_service.mjs BROKERS TOPIC GROUP PORT [DEAD_LETTER_TOPIC]
//
// It listens on 127.0.0.1. In a container, listen on all addresses instead.

import { once } from 'node:events'
import { createServer } from 'node:http'

import { Consumer, isNetworkError, loadSettings, PermanentError } from 'cursus-consumer'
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
console.log(`listening on http://127.0.0.1:${server.address().port}`)

function work({ partition, offset, value }) {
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
