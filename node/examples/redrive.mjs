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
const letters = new Consumer(
  loadSettings({
    topic: 'orders.failed',
    groupId: `${group}-redrive`,
    deadLetterTopic: 'orders.failed-again',
    autoOffsetReset: 'earliest',
    stopAtEnd: true,
    maxRetries: 0,
    maxFailuresPerMinute: 1_000_000,
    assumeOutageForMs: 0,
  }),
)
letters.stopOnSignals()
try {
  await letters.run(async (record) => {
    const letter = record.deadLetter()
    if (letter?.group === group) {
      matched++
      return await work(letter.original)
    }
    skipped++
  }) // add the service's unavailableOn, permanentOn and outputTopic
  console.log(`skipped: ${skipped}, failed again: ${letters.stats().deadLetters}`)
  if (!letters.reachedEnd) process.exitCode = 1
  else if (skipped && !matched) throw new Error(`every letter was skipped: check that ${group} is the service's group`)
} finally {
  await letters.close()
}
