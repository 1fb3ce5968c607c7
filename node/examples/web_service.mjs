// A service with Prometheus metrics at /metrics, and liveness and readiness probes at /livez and /readyz.
//
//     npm install prom-client
//     node examples/web_service.mjs BROKERS TOPIC GROUP PORT
//
// It listens on 127.0.0.1. In a container, listen on all addresses instead.

import { once } from 'node:events'
import { createServer } from 'node:http'

import { Consumer } from 'cursus-consumer'
import { registerMetrics } from 'cursus-consumer/prometheus'
import { register } from 'prom-client'

const [brokers, topic, groupId, port = 8000] = process.argv.slice(2)
const consumer = new Consumer({ brokers, topic, groupId })
registerMetrics(consumer)
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => consumer.stop())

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

try {
  await consumer.run((record) => console.log(`${record.partition}@${record.offset}`))
} finally {
  server.close().closeAllConnections()
  await consumer.close()
}
