// The equivalent of ../poll.mjs for node-rdkafka.

const { KafkaConsumer } = require('node-rdkafka')

async function main() {
  const { measure, options } = await import('../meter.mjs')
  const { brokers, topic, records, group } = options()
  const consumer = new KafkaConsumer(
    { 'bootstrap.servers': brokers, 'group.id': group, 'enable.auto.commit': false },
    { 'auto.offset.reset': 'earliest' },
  )
  await new Promise((resolve, reject) => consumer.connect({}, (error) => (error ? reject(error) : resolve())))
  consumer.subscribe([topic])
  const poll = () =>
    new Promise((resolve, reject) => consumer.consume(500, (error, batch) => (error ? reject(error) : resolve(batch))))
  let left = Number(records)
  let stop
  while (left > 0) {
    for (const record of await poll()) {
      record.value
      left -= 1
    }
    // Start after the first batch, which is not counted.
    if (left < Number(records)) stop ??= measure(left)
  }
  stop()
  process.exit()
}

void main()
