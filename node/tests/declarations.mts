/** `make lint-node` compiles this with the oldest and the newest TypeScript and types of Node. It never runs. */

import { type EventEmitter, once } from 'node:events'

import type { Consumer, State, TopicPartition } from 'cursus-consumer'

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
