// Run by values.test.mts, with fake timers installed before the package is loaded.

const {
  ClosedError,
  Consumer,
  CursusError,
  InvalidSettingError,
  Record,
  RetryableError,
  TimedOutError,
} = require('../..')
const { EmbeddedCluster } = require('../../dist/testing.js')

let cluster, consumer

beforeEach(async () => {
  cluster = await EmbeddedCluster.start()
  await cluster.createTopic('t', 1)
  consumer = new Consumer({ brokers: cluster.brokers, topic: 't', groupId: 'g', enableAutoCommit: false })
})

afterEach(async () => {
  await consumer.close()
  await cluster.stop()
})

test('timeouts use the real clock', async () => {
  for (let i = 0; i < 3; i++) {
    expect(await consumer.poll({ timeoutMs: 10 })).toHaveLength(0)
    jest.advanceTimersByTime(1000)
  }
  await expect(cluster.waitFor(() => false, { timeoutMs: 10 })).rejects.toThrow(TimedOutError)
})

test('records are compared by content', async () => {
  await cluster.produce('t', [Buffer.from('one'), new TextEncoder().encode('two')])
  const batch = await consumer.poll()
  const fields = { topic: 't', partition: 0, offset: 0, value: 'one' }
  expect(batch.at(0)).toEqual(new Record(fields))
  expect(batch.at(0)).toStrictEqual(new Record(fields))
  for (const change of [{ topic: 'u' }, { partition: 1 }, { offset: 1 }, { value: 'eno' }, { key: 'o', value: 'ne' }]) {
    expect(batch.at(0)).not.toEqual(new Record({ ...fields, ...change }))
  }
  expect(() => expect(batch.at(0)).toEqual(batch.at(1))).toThrow(/two/)
  expect(() => expect(batch.slice(0, 1)).toEqual(batch.slice(1))).toThrow(/two/)
  // The clone belongs to the realm outside the test.
  await consumer.commit(structuredClone(batch.nextOffsets()))
})

test('errors keep their identity after the package is loaded again', () => {
  jest.isolateModules(() => expect(new (require('../..').TimedOutError)()).toBeInstanceOf(RetryableError))
  class OwnError extends InvalidSettingError {}
  const fail = () => new Consumer({})
  for (const type of [InvalidSettingError, CursusError, Error]) expect(fail).toThrow(type)
  for (const type of [ClosedError, RetryableError, OwnError]) expect(fail).not.toThrow(type)
  expect(new OwnError().name).toBe('OwnError')
})

test('a handler can stop and close after an await', async () => {
  await cluster.produce('t', ['one'])
  await consumer.run(async () => {
    await cluster.produce('t', ['two'])
    consumer.stop({ timeoutMs: 3_600_000 })
    await consumer.close({ timeoutMs: 3_600_000 })
  })
  expect(consumer.state).toBe('closed')
})
