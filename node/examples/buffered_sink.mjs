// Collects records in a buffer, writes them together, and then commits them.
//
//     node examples/buffered_sink.mjs
//
// It flushes when the buffer is full, after five seconds, and before its partitions are revoked.
// It discards the records of lost partitions, which are delivered again.

import { promisify } from 'node:util'

import { Batch, ClosedError, Consumer, RetryableError } from 'cursus-consumer'

const write = promisify(process.stdout.write.bind(process.stdout)) // console.log neither waits nor reports errors
const consumer = new Consumer({
  brokers: ['127.0.0.1:9000'],
  topic: 'orders',
  groupId: 'warehouse',
  commitMode: 'manual',
})
consumer.stopOnSignals()
let buffer = []

async function flush() {
  const batch = Batch.from(buffer)
  buffer.length = 0 // a slow listener outlasts its poll, and the loop should not write the same records
  for (const { partition, offset } of batch) await write(`${partition} ${offset}\n`) // your bulk insert
  try {
    await consumer.commit(consumer.owned(batch))
  } catch (error) {
    // At worst, the records are written again.
    if (!(error instanceof RetryableError || error instanceof ClosedError)) throw error
  }
}

consumer.on('revoked', flush)
consumer.on('lost', (lost) => {
  buffer = buffer.filter((record) => !lost.includes(record.topicPartition))
})
let flushed = performance.now()
while (true) {
  try {
    for (const record of await consumer.poll({ timeoutMs: 1000 })) buffer.push(record)
    if (buffer.length >= 1000 || performance.now() - flushed >= 5000) {
      await flush()
      flushed = performance.now()
    }
  } catch (error) {
    if (error instanceof ClosedError) break
    if (!(error instanceof RetryableError)) throw error
  }
}
await consumer.close()
