// Tests orders.mts on an embedded cluster. Run it with `npx vitest run`.

import { Consumer } from 'cursus-consumer'
import { EmbeddedCluster } from 'cursus-consumer/testing'
import { expect, onTestFinished, test, vi } from 'vitest'

import { bill, defaults, parseOrder } from './orders.mts'

test('an outage is waited out, and only invalid orders are dead-lettered', { timeout: 30_000 }, async () => {
  const cluster = await EmbeddedCluster.start()
  onTestFinished(() => cluster.stop())
  await cluster.createTopic('orders', 1)
  await cluster.createTopic('orders.failed', 1)
  await cluster.produce('orders', ['no JSON', '{"id": 1}', '{"id": 2, "amount": 12.5}'])

  const refused = Object.assign(new Error('the database is down'), { code: 'ECONNREFUSED' })
  const charge = vi.fn().mockRejectedValueOnce(refused).mockResolvedValue(undefined)
  const settings = { ...defaults, brokers: cluster.brokers, topic: 'orders', stopAtEnd: true }
  const consumer = new Consumer({ ...settings, valueDeserializer: parseOrder })
  onTestFinished(() => consumer.close())
  await bill(consumer, charge)

  expect(charge).toHaveBeenCalledTimes(2)
  expect(charge).toHaveBeenLastCalledWith({ id: 2, amount: 12.5 })
  expect(consumer.stats()).toMatchObject({ deadLetters: 2, handlerFailures: 3 })
})
