// Reads ten records, prints their offsets and commits them. Argument: the broker's address.

import { Consumer } from 'cursus-consumer'

async function main(brokers) {
  const consumer = new Consumer({ brokers, topic: 'orders', groupId: 'billing' })
  for await (const record of consumer) {
    console.log(String(record.offset))
    await consumer.commit(record)
    if (record.offset >= 9) break
  }
  await consumer.close()
}

main(process.argv[2])
