// Handles a topic to its end with key ordering, and prints what the consumer cost from its creation to its close.
// `scaling.py` runs this. Environment variables give the settings, and the argument the number of records to expect.

import { Consumer, loadSettings } from '../node/index.mjs'
import { measure } from './meter.mjs'

const records = Number(process.argv[2])
let handled = 0

const stop = measure(records)
const consumer = new Consumer({ ...loadSettings(), stopAtEnd: true })
await consumer.run(
  async (record) => {
    if (record.value.length > 0) handled++
  },
  { ordering: 'key', concurrency: 64 },
)
await consumer.close()
if (!consumer.reachedEnd || handled < records) throw new Error(`the job has handled ${handled} of ${records} records`)
stop()
