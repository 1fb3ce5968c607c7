// A pipeline stage: reads JSON orders, drops the cancelled ones, and writes the others with their totals.
//
//     CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 node examples/enrich.mjs
//
// Create orders.enriched and orders.failed first. On a standalone broker, give orders.enriched min_in_sync_replicas=1.
// An order is committed only once the broker has stored its output.
// Each output is stored exactly once, even after a crash. `enrich` can still be called again for the same order.

import { Consumer, loadSettings, PermanentError } from 'cursus-consumer'

function enrich(record) {
  const order = JSON.parse(record.value)
  if (order.cancelled) return undefined // writes nothing
  const total = order.quantity * order.price
  if (!Number.isFinite(total)) throw new PermanentError('the order needs a quantity and a price')
  return JSON.stringify({ ...order, total }) // keeps the record's key
}

const consumer = new Consumer({ topic: 'orders', groupId: 'enrich', ...loadSettings() })
consumer.stopOnSignals()
try {
  await consumer.run(enrich, {
    ordering: 'key',
    outputTopic: 'orders.enriched',
    exactlyOnce: true,
    deadLetterTopic: 'orders.failed',
    permanentOn: (error) => error instanceof SyntaxError,
  })
} finally {
  await consumer.close()
}
