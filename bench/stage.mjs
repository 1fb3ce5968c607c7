// Runs one stage of stages.py from Node, and prints what stage.py prints. `--package=FOLDER` names the build.

import { pathToFileURL } from 'node:url'

import { measure, options } from './meter.mjs'

const { brokers, topic, records, group, output, program: name, package: folder } = options()
const { Consumer, loadSettings } = await import(pathToFileURL(`${folder}/index.mjs`))

function rewrite(record) {
  const order = JSON.parse(record.value.toString())
  order.country = 'NO'
  return JSON.stringify(order)
}

const works = {
  copy: (record) => record.value,
  rewrite,
  stamp: () => String(Math.round((performance.timeOrigin + performance.now()) * 1000)),
}
const work = works[name]
let left = Number(records)

/** The handler is an async function, as nearly every real one is. */
async function handle(record) {
  if (--left === 0) consumer.stop()
  return work(record)
}

const stop = measure(Number(records))
const consumer = new Consumer({ ...loadSettings(), brokers, topic, groupId: group })
await consumer.run(handle, { ordering: 'key', outputTopic: output })
stop()
await consumer.close()
