/** `stopOnSignals`, in programs that send real signals to themselves. */

import assert from 'node:assert/strict'
import { describe, test } from 'node:test'

import { InvalidArgumentError } from 'cursus-consumer'

import { committed, consume, runNode, startCluster } from './support.mjs'

const BEGIN = `import { once } from 'node:events'
  import { writeSync } from 'node:fs'
  import { setTimeout as sleep } from 'node:timers/promises'
  import { Consumer } from 'cursus-consumer'
  const create = (more) => new Consumer({ brokers: process.argv[1], topic: 't', groupId: 'g', ...more })
  const print = (...values) => writeSync(1, values.join(' ') + '\\n')
  const raise = (signal) => process.kill(process.pid, signal)
  const until = async (condition) => { while (!condition()) await sleep(5) }
  const untilListeners = (count) => until(() => process.listenerCount('SIGINT') === count)
  // Signals are delivered in order, so the second shows that the listeners of the first have run.
  async function deliver(signal) {
    let isDelivered = false
    process.once('SIGWINCH', () => (isDelivered = true))
    raise(signal)
    raise('SIGWINCH')
    await until(() => isDelivered)
  }
  let consumer = create()\n`

/** Each program's exit status or fatal signal, its output, and the offset that it commits. */
const PROGRAMS: [name: string, source: string, code: number | string, out: string, offset: number][] = [
  [
    'repeats count as one signal, even after the close',
    `consumer.stopOnSignals()
    await deliver('SIGINT')
    await deliver('SIGINT')
    await consumer.close()
    await deliver('SIGINT')
    await deliver('SIGTERM')`,
    0,
    '',
    0,
  ],
  [
    'a later SIGINT ends a hung program, without the event loop',
    `consumer.stopOnSignals({ timeoutMs: Infinity })
    await consumer.run(async () => { raise('SIGTERM'); await untilListeners(0); print('hung'); raise('SIGINT'); for (;;); })`,
    'SIGINT',
    'hung\n',
    0,
  ],
  [
    'a later SIGTERM leaves the stop alone, and ends the program after it',
    `consumer.stopOnSignals({ timeoutMs: Infinity })
    await consumer.run(async () => { raise('SIGTERM'); await untilListeners(0); await deliver('SIGTERM') })
    raise('SIGTERM')`,
    'SIGTERM',
    '',
    1,
  ],
  [
    'a repeated call replaces the timeout, which also limits a stop that the program began',
    `consumer.stopOnSignals({ timeoutMs: Infinity })
    consumer.stopOnSignals({ timeoutMs: 100 })
    print(process.listenerCount('SIGINT'))
    await consumer.run((_, { signal }) => {
      consumer.stop({ timeoutMs: Infinity })
      raise('SIGINT')
      return once(signal, 'abort')
    })`,
    0,
    '1\n',
    0,
  ],
  [
    'a new consumer is stopped only by a new signal',
    `consumer.stopOnSignals()
    raise('SIGINT')
    await untilListeners(0)
    consumer = create()
    consumer.stopOnSignals()
    for await (const record of consumer) {
      if (record.offset === 1n) await deliver('SIGINT')
      consumer.ack(record)
    }`,
    0,
    '',
    2,
  ],
  [
    "the program's earlier and later listeners run, and remain",
    `process.on('SIGINT', () => print('earlier'))
    consumer.stopOnSignals()
    process.on('SIGINT', () => print('later'))
    await consumer.run(() => deliver('SIGINT'))
    await untilListeners(2)
    await deliver('SIGINT')`,
    0,
    'earlier\nlater\n'.repeat(2),
    1,
  ],
  [
    'a library that acts only as the sole listener gets the later SIGINT',
    `process.on('SIGINT', () => process.listenerCount('SIGINT') === 1 && process.exit(7))
    consumer.stopOnSignals({ timeoutMs: Infinity })
    await consumer.run(async () => { raise('SIGINT'); await untilListeners(1); print('hung'); await deliver('SIGINT') })`,
    7,
    'hung\n',
    0,
  ],
  [
    'the end of a job restores the signals at once',
    `consumer = create({ stopAtEnd: true })
    consumer.stopOnSignals()
    for await (const record of consumer) consumer.ack(record)
    raise('SIGINT')`,
    'SIGINT',
    '',
    3,
  ],
  [
    'the shared cases of several consumers',
    `import assert from 'node:assert/strict'
    import { randomUUID } from 'node:crypto'
    import { readFileSync } from 'node:fs'
    import { setLogger } from 'cursus-consumer'
    const [consumers, logged, expectedLog] = [{}, [], []]
    const info = (line) => logged.push(...(line.match(/process received \\w+/) ?? []))
    setLogger({ info, error() {}, warn() {}, debug() {} })
    const steps = {
      register: (name) => (consumers[name] = create({ groupId: randomUUID() })).stopOnSignals({ timeoutMs: 600_000 }),
      hold: async (name) => assert.ok((await consumers[name].poll()).length > 0),
      stop: (name) => consumers[name].stop({ timeoutMs: 600_000 }),
      close: (name) => consumers[name].close(),
      raise: deliver,
      stopped(name, signal) {
        assert.equal(consumers[name].stopSignal, signal)
        expectedLog.push('process received ' + signal)
      },
      running: (name) => assert.equal(consumers[name].stopSignal, undefined),
      ends: (name) => consumers[name].run(() => print('the handler was called')),
    }
    for (const line of readFileSync('../tests/signals/cases.txt', 'utf8').match(/^\\w.*/gm)) {
      for (const [action, ...words] of line.split(', ').map((step) => step.split(' '))) await steps[action](...words)
    }
    await until(() => logged.length >= expectedLog.length)
    assert.deepEqual(logged, expectedLog)`,
    0,
    '',
    0,
  ],
  [
    'a call whose child process the signal ends is not given up',
    `import { execSync } from 'node:child_process'
    consumer.stopOnSignals()
    const handler = ({ offset }) => offset === 1n && execSync('kill -TERM ' + process.pid + ' $$')
    await consumer.run(handler, { maxRetries: 0, onFailure: () => print('given up') })
    print(consumer.stopSignal)`,
    0,
    'SIGTERM\n',
    1,
  ],
  [
    'a handled signal does not stop a later consumer at its first failure',
    `consumer.stopOnSignals()
    await deliver('SIGTERM')
    await consumer.close()
    consumer = create({ stopAtEnd: true })
    consumer.stopOnSignals()
    await consumer.run(() => Promise.reject(new Error()), { maxRetries: 0, onFailure() {} })`,
    0,
    '',
    3,
  ],
  [
    'a signal that the program has taken over does not stop the consumer at its next failure',
    `consumer = create({ stopAtEnd: true })
    consumer.stopOnSignals()
    const own = () => print('own')
    process.on('SIGTERM', own)
    for (const listener of process.listeners('SIGTERM')) if (listener !== own) process.off('SIGTERM', listener)
    await deliver('SIGTERM')
    await consumer.run(() => Promise.reject(new Error()), { maxRetries: 0, onFailure() {} })`,
    0,
    'own\n',
    3,
  ],
  ['the call does not keep the process alive', 'consumer.stopOnSignals()', 0, '', 0],
  [
    'a dropped consumer is collected, which restores the signals',
    `consumer.stopOnSignals()
    consumer = undefined
    await until(() => (gc(), process.listenerCount('SIGTERM') === 0))
    raise('SIGTERM')`,
    'SIGTERM',
    '',
    0,
  ],
  [
    'a worker thread gets an error',
    `import { Worker } from 'node:worker_threads'
    const source = "new (require('./dist').Consumer)({ brokers: process.argv.at(-1), topic: 't' }).stopOnSignals()"
    const [error] = await once(new Worker(source, { eval: true, execArgv: [], argv: [process.argv[1]] }), 'error')
    print(error.code, error.message.includes('worker thread'))`,
    0,
    'ERR_INVALID_STATE true\n',
    0,
  ],
]

for (const signal of ['SIGINT', 'SIGTERM']) {
  const stopAll = `const others = Array.from({ length: 12 }, () => create())
    const bystander = create()
    for (const it of [consumer, ...others]) it.stopOnSignals()
    await others[0].close()
    await consumer.run(() => deliver('${signal}'))
    await until(() => others.every((it) => it.state === 'closed'))
    print(bystander.state)`
  PROGRAMS.push([`${signal} stops every consumer that made the call`, stopAll, 0, 'new\n', 1])
  const closeFirst = `consumer.stopOnSignals(); await consumer.close(); raise('${signal}')`
  PROGRAMS.push([`${signal} ends the program after a close`, closeFirst, signal, '', 0])
}

void describe('stopOnSignals', { concurrency: 3, skip: process.platform === 'win32' }, () => {
  for (const [name, source, code, out, offset] of PROGRAMS) {
    void test(name, async (t) => {
      const cluster = await startCluster(t, { records: 3 })
      const ended = await runNode(BEGIN + source, '--expose-gc', '--no-warnings', String(cluster.brokers))
      assert.deepEqual([ended, await committed(cluster)], [{ code, out }, offset])
    })
  }
})

void test('neither an invalid timeout nor a closed consumer adds a listener', async (t) => {
  const consumer = consume(await startCluster(t))
  const before = process.listeners('SIGINT')
  assert.throws(() => consumer.stopOnSignals({ timeoutMs: -1 }), InvalidArgumentError)
  assert.throws(() => consumer.stopOnSignals(5 as never), TypeError)
  assert.deepEqual(process.listeners('SIGINT'), before)
  await consumer.close()
  consumer.stopOnSignals()
  assert.deepEqual(process.listeners('SIGINT'), before)
})
