/** Every way to consume, each written as a program that passes its records to a sink. */

import { Readable, Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { WritableStream } from 'node:stream/web'

import { ClosedError, type Consumer, type ConsumerSettings, type Record, type RunOptions } from 'cursus-consumer'

/** Writes one record, or throws. */
export type Sink = (record: Record) => unknown

export interface Way {
  readonly settings: Partial<ConsumerSettings>
  /** Whether the program asks for more records while its sink is busy. */
  readonly readsAhead?: true
  /** Consumes until the consumer closes or the sink fails. Only handlers have options. */
  consume(consumer: Consumer, sink: Sink, options?: RunOptions<unknown>): Promise<void>
}

const DEFAULT = { enableAutoCommit: undefined }
const ACK = { commitMode: 'ack' } as const
const BATCHING = { maxRecords: 2 }

async function writeAll(records: Iterable<Record>, sink: Sink): Promise<void> {
  for (const record of records) await sink(record)
}

const LOOPS: { [name: string]: Way } = {
  poll: {
    settings: DEFAULT,
    async consume(consumer, sink) {
      for (;;) {
        const batch = await consumer.poll(BATCHING).catch((error: unknown) => {
          if (!(error instanceof ClosedError)) throw error
        })
        if (batch === undefined) return
        await writeAll(batch, sink).catch((error: unknown) => {
          consumer.nack(batch)
          throw error
        })
        consumer.ack(batch)
      }
    },
  },
  'record loop': {
    settings: DEFAULT,
    async consume(consumer, sink) {
      for await (const record of consumer) {
        await sink(record)
        consumer.ack(record)
      }
    },
  },
  'loop that reads ahead': {
    settings: ACK,
    readsAhead: true,
    async consume(consumer, sink) {
      const records = consumer.records()
      try {
        let current = await records.next()
        while (current.done !== true) {
          const next = records.next()
          // The loop awaits this promise only if the sink succeeds.
          next.catch(() => {})
          await sink(current.value)
          consumer.ack(current.value)
          current = await next
        }
      } finally {
        await records.return!()
      }
    },
  },
  'batch loop': {
    settings: DEFAULT,
    async consume(consumer, sink) {
      for await (const batch of consumer.batches(BATCHING)) {
        await writeAll(batch, sink)
        consumer.ack(batch)
      }
    },
  },
}

const STREAMS: { [name: string]: Way } = {
  'stream loop': {
    settings: ACK,
    async consume(consumer, sink) {
      const stream = consumer.stream()
      for await (const record of stream) {
        await sink(record)
        stream.ack(record)
      }
    },
  },
  'Node stream': {
    settings: ACK,
    readsAhead: true,
    async consume(consumer, sink) {
      const stream = consumer.stream()
      const writable = new Writable({
        objectMode: true,
        write(record: Record, _, done) {
          writeAll([record], sink)
            .then(() => stream.ack(record))
            .then(() => done(), done)
        },
      })
      await pipeline(stream, writable)
    },
  },
  'web stream': {
    settings: ACK,
    async consume(consumer, sink) {
      const stream = consumer.stream()
      const writable = new WritableStream<Record>({
        async write(record) {
          await sink(record)
          stream.ack(record)
        },
      })
      await Readable.toWeb(stream).pipeTo(writable)
    },
  },
}

export const HANDLERS: { [name: string]: Way } = {
  'record handler': {
    settings: DEFAULT,
    consume: (consumer, sink, options) => consumer.run(sink, options),
  },
  'batch handler': {
    settings: DEFAULT,
    consume: (consumer, sink, options) =>
      consumer.runBatches((batch) => writeAll(batch, sink), { ...BATCHING, ...options }),
  },
}

export const ALL_WAYS = { ...LOOPS, ...STREAMS, ...HANDLERS }
