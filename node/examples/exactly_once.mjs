// An exactly-once consume-process-produce loop: the Node version of examples/exactly_once.py.
//
//     node examples/exactly_once.mjs BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID
//
// A `read_committed` consumer of the output sees each result once, even if this program is killed and restarted with
// the same arguments. docs/transactions.md explains the design.

import { ClosedError, Consumer, RetryableError } from 'cursus-consumer'
import { TransactionalWriter } from 'cursus-consumer/testing'

const [addresses, topic, output, groupId, transactionalId] = process.argv.slice(2)
const brokers = addresses.split(',')

/** Computes a record's result. The writer requires text values, and keys without whitespace. */
const work = (record) => `${record.partition}/${record.offset} ${record.value.toString().toUpperCase()}`

/** Writes a batch's results and offsets in one transaction. */
async function transact(writer, batch) {
  const member = batch.groupMetadata()
  if (member === undefined) return
  try {
    await writer.transaction(async () => {
      await writer.sendOffsets(member, batch.nextOffsets())
      for (const record of batch) await writer.publish(output, work(record), { key: record.key })
    })
    console.log(`${batch.length} records of generation ${member.generation}`)
  } catch (error) {
    // If the group has a newer generation, the batch is redelivered from the committed offsets.
    const isStale = error.broker?.code === 'GEN_MISMATCH' && Number(error.broker.fields?.current) > member.generation
    if (!isStale) throw error
  }
}

async function consume(consumer) {
  // Fence before joining. A killed run may have a commit in flight, and beginning a transaction fences it.
  const writer = new TransactionalWriter({ brokers, transactionalId })
  await writer.begin()
  await writer.abort()

  for (;;) {
    let batch
    try {
      batch = await consumer.poll()
    } catch (error) {
      if (error instanceof RetryableError) continue
      if (error instanceof ClosedError) return
      throw error
    }
    await transact(writer, batch)
  }
}

let consumer
do {
  consumer = new Consumer({
    brokers,
    topic,
    groupId,
    commitMode: 'manual',
    maxPollRecords: 50, // Each batch becomes one transaction.
    heartbeatIntervalMs: 500, // Detect rebalances quickly, because transactions fail until then.
  })
  consumer.stopOnSignals()
  try {
    await consume(consumer)
  } catch (error) {
    // The transaction's outcome may be unknown, so fence again, and resume at the committed offsets.
    if (!(error instanceof RetryableError)) throw error
    console.error(`starting over: ${error.message}`)
  } finally {
    await consumer.close()
  }
} while (!consumer.stopSignal)
