// Consume, process, produce, each record once: the twin of examples/exactly_once.py and .rs, for Node.
//
//     node examples/exactly_once.mjs BROKERS INPUT OUTPUT GROUP TRANSACTIONAL_ID
//
// A `read_committed` reader of the output sees the result of each record once, whenever this program is killed. Start it again, with the
// same arguments. docs/transactions.md says why it is made like this.

import { Consumer, BrokerResponseError, MaxPollIntervalError, RebalancingError } from 'cursus-consumer'
import { TransactionalWriter } from 'cursus-consumer/testing'

const [addresses, topic, output, groupId, transactionalId] = process.argv.slice(2)
const brokers = addresses.split(',')

/** Makes something of a record. The writer takes text, and keys that are one word. */
const work = (record) => `${record.partition}/${record.offset} ${record.value.toString().toUpperCase()}`

// First fence, then join. A killed run may have left a commit on its way, and beginning a transaction takes its right away.
const writer = new TransactionalWriter({ brokers, transactionalId })
await writer.begin()
await writer.abort()

const consumer = new Consumer({
  brokers,
  topic,
  groupId,
  commitMode: 'manual',
  maxPollRecords: 50, // A transaction is a batch.
  heartbeatIntervalMs: 500, // How soon a rebalance is noticed; until then transactions are refused.
})
for (;;) {
  let batch
  try {
    batch = await consumer.poll()
  } catch (error) {
    if (error instanceof RebalancingError || error instanceof MaxPollIntervalError) continue
    throw error
  }
  const member = batch.groupMetadata()
  if (member === undefined) continue
  try {
    await writer.transaction(async () => {
      await writer.sendOffsets(member, batch.nextOffsets())
      for (const record of batch) await writer.publish(output, work(record), { key: record.key })
    })
    console.log(`${batch.length} records of generation ${member.generation}`)
  } catch (error) {
    // The group is at a later generation: what was read under this one isn't this member's any more, and comes again from what is
    // committed. Anything else ends the program, an unknown outcome included: to start again is what it can do best.
    const current = /\bGEN_MISMATCH .*?\bcurrent=(\d+)/.exec(error.message)
    if (!(error instanceof BrokerResponseError) || !(Number(current?.[1]) > member.generation)) throw error
  }
}
