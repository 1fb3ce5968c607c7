// How service.mts handles orders. orders.test.mts tests it.

import { type Consumer, type ConsumerSettings, PermanentError } from 'cursus-consumer'
import { z } from 'zod'

const orderSchema = z.object({ id: z.int(), amount: z.number().positive() })
export type Order = z.infer<typeof orderSchema>

// Only these errors are permanent. A ZodError elsewhere, as for a server's reply, need not be the record's fault.
export function parseOrder(value: Buffer): Order {
  try {
    return orderSchema.parse(JSON.parse(value.toString()))
  } catch (cause) {
    throw new PermanentError('the order is invalid', { cause })
  }
}

export const defaults: ConsumerSettings = {
  brokers: '127.0.0.1:9000',
  groupId: 'billing',
  ordering: 'key',
  deadLetterTopic: 'orders.failed',
}

export function bill(consumer: Consumer<Buffer, Order>, charge: (order: Order) => Promise<void>): Promise<void> {
  return consumer.run((record) => charge(record.value))
}
