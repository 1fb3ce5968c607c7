// Reads the records of trickle.py in a loop, and prints what deliveries.py prints. `--package=FOLDER` names the build.

import { pathToFileURL } from 'node:url'

import { options } from './meter.mjs'

const { brokers, topic, records, group, package: folder } = options()
const { Consumer, loadSettings } = await import(pathToFileURL(`${folder}/index.mjs`))

const consumer = new Consumer({ ...loadSettings(), brokers, topic, groupId: group })
await consumer.start({ timeoutMs: 10_000 })
console.log('started')

const delivered = new Map()
for await (const record of consumer) {
  delivered.set(record.value.toString(), (performance.timeOrigin + performance.now()) * 1000)
  consumer.ack(record)
  if (delivered.size === Number(records)) break
}
await consumer.close()
console.log(JSON.stringify(Object.fromEntries(delivered)))
