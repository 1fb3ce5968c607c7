/** `make lint-node` compiles this with the oldest and the newest TypeScript and types of Node. It never runs. */

import { type EventEmitter, once } from 'node:events'

import {
  type Batch,
  type CheckpointContext,
  type CheckpointLoader,
  Consumer,
  type ConsumerSettings,
  type Deserializers,
  type Handler,
  type HandlerOptions,
  Output,
  type OutputHandler,
  Record,
  type RunBatchesOptions,
  type RunOptions,
  type State,
  type TopicPartition,
} from 'cursus-consumer'

export type * as opentelemetry from 'cursus-consumer/opentelemetry'
export type * as prometheus from 'cursus-consumer/prometheus'
export type * as testing from 'cursus-consumer/testing'

export async function listen(consumer: Consumer, ...listener: Parameters<Consumer['on']>): Promise<EventEmitter> {
  consumer.on('assigned', async (partitions) => partitions satisfies TopicPartition[])
  consumer.once('state', (state) => state satisfies State)
  consumer.addListener('revoked', (partitions) => partitions.length)
  consumer.prependListener('lost', (partitions) => partitions.length)
  consumer.prependOnceListener('state', (state) => state.length)
  consumer.on(...listener)
  consumer.on.call(consumer, 'state', () => undefined)
  // @ts-expect-error there is no such event
  consumer.on('nothing', () => undefined)
  // @ts-expect-error the listener is for another event
  consumer.on('assigned', (state: State) => state)
  await once(consumer, 'state')
  return consumer
}

/** With overloads on the listener methods, none of these would compile. */
export function wrap(consumer: Consumer, either: Consumer | Consumer<string, string>): Pick<Consumer, 'on'> {
  either.on('revoked', (partitions) => partitions.length)
  const original = consumer.on.bind(consumer)
  consumer.on = (event, listener) => original(event, listener)
  return { on: (event, listener) => consumer.on(event, listener) }
}

interface Order {
  id: number
}

declare const settings: ConsumerSettings
declare const fields: { topic: string; partition: number; offset: number; value: string }
declare const parse: (value: Buffer) => Order
declare const maybeParse: typeof parse | undefined

export function namedTypesNeedDeserializers(packed: Buffer): unknown[] {
  const bill = (consumer: Consumer<Buffer, Order>) => consumer
  return [
    // @ts-expect-error nothing converts the value
    bill(new Consumer(settings)),
    // @ts-expect-error nothing converts the value
    new Consumer<Buffer, Order>(settings),
    // @ts-expect-error nothing converts the key
    new Consumer<string, Order>({ ...settings, valueDeserializer: parse }),
    // @ts-expect-error the value may stay a buffer
    new Consumer({ ...settings, valueDeserializer: maybeParse }),
    // @ts-expect-error nothing converts the value
    new Record<Buffer, Order>(fields),
    // @ts-expect-error nothing converts the value
    Record.unpack<string, Order>(packed, { keyDeserializer: String }),
  ]
}

export function typesThatNeedNoDeserializer(): unknown[] {
  return [
    new Consumer(settings) satisfies Consumer,
    new Consumer<Uint8Array, unknown>(settings),
    new Consumer<Buffer, Order | Buffer>({ ...settings, valueDeserializer: maybeParse }),
    new Record(fields) satisfies Record,
  ]
}

export function deserializersGiveTheTypes(packed: Buffer): unknown[] {
  const inline = new Consumer({ ...settings, keyDeserializer: String, valueDeserializer: (value) => value.length })
  const record = new Record({ ...fields, valueDeserializer: parse })
  return [
    inline satisfies Consumer<string, number>,
    record.value.id,
    Record.unpack(packed, { valueDeserializer: parse }).value.id,
    new Consumer<string, Order>({ ...settings, keyDeserializer: String, valueDeserializer: parse }),
  ]
}

export function withValues<V>(valueDeserializer: (value: Buffer) => V): Consumer<Buffer, V> {
  return new Consumer({ ...settings, valueDeserializer })
}

export function withDeserializers<K, V>(deserializers: Deserializers<K, V>): Consumer<K, V> {
  return new Consumer<K, V>({ ...settings, ...deserializers })
}

declare const loadCheckpoint: CheckpointLoader
declare const maybeLoad: CheckpointLoader | undefined
declare const write: Handler<Batch>
declare const writeWithCheckpoint: Handler<Batch, CheckpointContext>
declare const store: (checkpoint: string, previous: string | null) => void

export async function checkpointsExcludeADestination(consumer: Consumer): Promise<RunBatchesOptions<Batch>> {
  // @ts-expect-error no checkpoint would cover a dead letter
  await consumer.runBatches(write, { loadCheckpoint, deadLetterTopic: 'dead' })
  // @ts-expect-error no checkpoint would cover a record that is given up
  await consumer.runBatches(write, { loadCheckpoint, onFailure: () => undefined })
  // @ts-expect-error a checkpoint needs partition ordering
  await consumer.runBatches(write, { loadCheckpoint, ordering: 'key' })
  const options = { loadCheckpoint, deadLetterTopic: 'dead' }
  // @ts-expect-error a variable is checked like a literal
  await consumer.runBatches(write, options)
  // @ts-expect-error the type of the options refuses it too
  return options
}

export async function checkpointedCallsHaveCheckpoints(consumer: Consumer): Promise<void> {
  await consumer.runBatches((_, call) => store(call.checkpoint, call.previousCheckpoint), { loadCheckpoint })
  await consumer.runBatches((_, { checkpoint }) => checkpoint.length, { loadCheckpoint: ({ topic }) => topic })
  await consumer.runBatches(writeWithCheckpoint, { loadCheckpoint, ordering: 'partition', maxRecords: 10 })
  // @ts-expect-error this run has no checkpoints
  await consumer.runBatches((_, { checkpoint }) => checkpoint.length, { onFailure: (batch) => batch.length })
  // @ts-expect-error this run may have no checkpoints
  await consumer.runBatches(writeWithCheckpoint, { loadCheckpoint: maybeLoad })
}

export async function plainHandlersSuitEveryRun(consumer: Consumer, options: RunBatchesOptions<Batch>): Promise<void> {
  await consumer.runBatches(write)
  await consumer.runBatches(write, options)
  await consumer.runBatches(write, { ...options, maxRecords: 10 })
  await consumer.runBatches(write, { loadCheckpoint })
  await consumer.runBatches(write, { loadCheckpoint: maybeLoad })
  await consumer.runBatches(write, { deadLetterTopic: 'dead', ordering: 'key', onFailure: (batch) => batch.length })
}

declare const stage: OutputHandler<Record>
declare const anything: Handler<Record>
declare const log: (record: Record) => void

export async function aStageReturnsOutputs(consumer: Consumer, options: RunOptions<Record>): Promise<void> {
  const outputTopic = 'out'
  await consumer.run(stage, { outputTopic })
  await consumer.run(log, { outputTopic })
  await consumer.run(({ value }) => value, { outputTopic, onFailure: (record) => record.offset })
  await consumer.run(async ({ key }) => (key.length > 0 ? ['a', null, new Output(key)] : undefined), { outputTopic })
  await consumer.runBatches((batch) => batch.values(), { outputTopic: ['out', 'other'], maxRecords: 10 })
  // @ts-expect-error a plain object is no output
  await consumer.run(({ key, value }) => ({ key, value }), { outputTopic })
  // @ts-expect-error nor is one with all the fields of an output
  await consumer.run(() => ({}) as Pick<Output, keyof Output>, { outputTopic })
  // @ts-expect-error a number is no output
  await consumer.run(async () => 1, { outputTopic: ['out'], onFailure: (record) => record.offset })
  // @ts-expect-error this handler may return anything
  await consumer.run(anything, { ...options, outputTopic })
  // @ts-expect-error the promises need Promise.all
  await consumer.runBatches((batch) => batch.values().map(async (value) => value), { outputTopic })
  // @ts-expect-error no checkpoint would cover an output
  await consumer.runBatches(() => 'a', { loadCheckpoint, outputTopic })
}

export async function otherRunsTakeAnyResult(
  consumer: Consumer,
  either: Consumer | Consumer<string, string>,
  options: RunOptions<Record>,
  shared: HandlerOptions,
  ...given: Parameters<Consumer['run']>
): Promise<void> {
  await consumer.run((record) => record)
  await consumer.run(anything, options)
  await consumer.run(anything, { ...shared, ordering: 'key' })
  await consumer.run(anything, { outputTopic: undefined })
  await consumer.run(...given)
  await either.run((record) => record.offset, { ordering: 'key' })
  // @ts-expect-error an unknown option is still found
  await consumer.run(anything, { ordering: 'key', outputTopics: 'out' })
}
