// Passes one group's dead letters to the service's handler, and exits after the last one.
//
//     CURSUS_CONSUMER_BROKERS=127.0.0.1:9000 node examples/redrive.mjs
//
// Create orders.failed-again first. docs/dead-letters.md explains the settings, and how to keep each key's order.

import { promisify } from 'node:util'

import { Consumer, loadSettings } from 'cursus-consumer'

const write = promisify(process.stdout.write.bind(process.stdout)) // console.log neither waits nor reports errors

/** Replace this with the service's handler. */
async function work({ topic, offset, value }) {
  await write(`${topic} ${offset} ${value}\n`)
}

const group = 'billing' // the service's groupId
let [matched, skipped] = [0, 0]
const settings = loadSettings({
  topic: 'orders.failed',
  groupId: `${group}-redrive`,
  deadLetterTopic: 'orders.failed-again',
  autoOffsetReset: 'earliest',
  stopAtEnd: true,
  maxRetries: 0,
  maxFailuresPerMinute: 1_000_000,
  assumeOutageForMs: 0,
})
const letters = new Consumer(settings)
letters.stopOnSignals()
try {
  await letters.run(async (record) => {
    const letter = record.deadLetter()
    if (letter?.group === group) {
      matched++
      const result = await work(letter.original)
      const isOutput = typeof result === 'string' || result instanceof Uint8Array || Array.isArray(result)
      if (isOutput && !settings.outputTopic) {
        console.error("the handler's result would be lost: add the service's outputTopic, or return nothing")
        process.exit(1)
      }
      return result
    }
    skipped++
  }) // add the service's unavailableOn and permanentOn
  console.log(`skipped: ${skipped}, failed again: ${letters.stats().deadLetters}`)
  if (!letters.reachedEnd) process.exitCode = 1
  else if (skipped && !matched) throw new Error(`every letter was skipped: check that ${group} is the service's group`)
} finally {
  await letters.close()
}
