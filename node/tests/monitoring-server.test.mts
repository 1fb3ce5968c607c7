/** `serveMonitoring`: its routes, and its lifetime in processes and worker threads. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { text } from 'node:stream/consumers'
import { test } from 'node:test'
import { Worker } from 'node:worker_threads'

import { InvalidArgumentError, serveMonitoring } from 'cursus-consumer'

import { consume, failureOf, PACKAGE, runNode, startCluster } from './support.mjs'

const ANY_PORT = '127.0.0.1:0'

async function get(address: string, path: string, method = 'GET'): Promise<{ status: number; text: string }> {
  const response = await fetch(`http://${address}${path}`, { method })
  return { status: response.status, text: await response.text() }
}

void test('the probes succeed only if every consumer is live or ready', async (t) => {
  const cluster = await startCluster(t)
  const [first, second] = [consume(cluster), consume(cluster, { groupId: 'other' })]
  using server = serveMonitoring(new Set([first, second]), ANY_PORT)
  const probe = () => Promise.all(['/livez', '/readyz'].map(async (path) => (await get(server.address, path)).status))
  await first.start()
  assert.deepEqual(await probe(), [200, 503])
  assert.ok((await get(server.address, '/readyz')).text.includes(second.health().reason!))
  await second.start()
  assert.deepEqual(await probe(), [200, 200])
  await first.close()
  assert.deepEqual(await probe(), [503, 503])
})

void test('the server has metrics, statistics and a status page, and is read-only', async (t) => {
  using server = serveMonitoring(consume(await startCluster(t), { groupId: 'billing' }), ANY_PORT)
  const { address } = server
  assert.match((await get(address, '/metrics?a=b')).text, /^cursus_consumer_live\{.*"billing".*\} 1$/m)
  const statistics: unknown = JSON.parse((await get(address, '/stats')).text)
  assert.match(JSON.stringify(statistics), /"live":true/)
  assert.match((await get(address, '/')).text, /<!doctype html>/i)
  assert.deepEqual(await get(address, '/livez', 'HEAD'), { status: 200, text: '' })
  assert.equal((await get(address, '/livez', 'POST')).status, 405)
  assert.equal((await get(address, '/other')).status, 404)
})

void test('a server on loopback refuses a foreign Host', async (t) => {
  using server = serveMonitoring(consume(await startCluster(t)), ANY_PORT)
  // `fetch` does not let its caller set Host.
  const getAs = (host: string) =>
    new Promise<IncomingMessage>((resolve, reject) => {
      request(`http://${server.address}/stats`, { headers: { host } }, resolve).on('error', reject).end()
    })
  assert.equal((await getAs('localhost:8000')).resume().statusCode, 200)
  const refused = await getAs('site.test')
  assert.equal(refused.statusCode, 403)
  assert.match(await text(refused), /use localhost or an IP address/)
})

void test("the routes name a handler's error without its message", async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }))
  using server = serveMonitoring(consumer, ANY_PORT)
  const cause = Object.assign(new Error('the token hunter2 was not sent'), { code: 'ECONNREFUSED' })
  await failureOf(consumer.run(() => Promise.reject(new TypeError('fetch failed', { cause }))))
  assert.match(consumer.health().reason!, /hunter2/)
  for (const path of ['/readyz', '/stats']) {
    const { text } = await get(server.address, path)
    assert.match(text, /TypeError \(ECONNREFUSED\) at monitoring-server\.test\.m[jt]s:\d+/)
    assert.doesNotMatch(text, /hunter2/)
  }
})

for (const name of ['responseCode', 'errorCode']) {
  void test(`the routes show an error's ${name}, but never run a getter for it`, async (t) => {
    const consumer = consume(await startCluster(t, { records: 1 }))
    using server = serveMonitoring(consumer, ANY_PORT)
    const getter = t.mock.fn(() => 1)
    const cause = Object.assign(new Error('refused'), { [name]: 550 })
    const error = Object.defineProperty(new TypeError('cannot send', { cause }), name, { get: getter })
    await failureOf(consumer.run(() => Promise.reject(error)))
    assert.equal(getter.mock.callCount(), 0)
    assert.match((await get(server.address, '/readyz')).text, /TypeError \(550\)/)
  })
}

void test('bad arguments and a taken port fail at the call, and close frees the port', async (t) => {
  const consumer = consume(await startCluster(t))
  using server = serveMonitoring(consumer, ANY_PORT)
  assert.throws(() => serveMonitoring(consumer, server.address), InvalidArgumentError)
  assert.throws(() => serveMonitoring(consumer, '127.0.0.1'), InvalidArgumentError)
  assert.throws(() => serveMonitoring([], ANY_PORT), InvalidArgumentError)
  assert.throws(() => serveMonitoring(consumer, 0 as never), /^TypeError: the address must be a string such as/)
  assert.throws(() => serveMonitoring(undefined as never, ANY_PORT), /^TypeError: expected a Consumer/)
  server.close()
  serveMonitoring(consumer, server.address)[Symbol.dispose]()
  serveMonitoring(consumer, server.address).close()
})

void test('a new server takes the address of one whose consumer has closed', async (t) => {
  const cluster = await startCluster(t)
  const consumer = consume(cluster)
  using old = serveMonitoring(consumer, ANY_PORT)
  await consumer.close()
  using server = serveMonitoring(consume(cluster), old.address)
  old.close()
  assert.equal((await get(server.address, '/livez')).status, 200)
})

void test('an ignored server keeps serving, and keeps neither its consumer nor the process alive', async (t) => {
  const source = `import { Consumer, serveMonitoring } from 'cursus-consumer'
    let consumer = new Consumer({ brokers: process.argv[1], topic: 't' })
    const address = (() => serveMonitoring(consumer, '${ANY_PORT}').address)()
    const probe = async () => (gc(), await fetch('http://' + address + '/livez', { method: 'HEAD' })).status
    console.log(await probe(), await probe())
    consumer = undefined
    while ((await probe()) !== 503);`
  const { brokers } = await startCluster(t)
  assert.deepEqual(await runNode(source, '--expose-gc', String(brokers)), { code: 0, out: '200 200\n' })
})

void test("a worker's server answers while its event loop is blocked, and ends with the worker", async (t) => {
  const cluster = await startCluster(t)
  const source = `const { parentPort, workerData } = require('node:worker_threads')
    const { Consumer, serveMonitoring } = require(${JSON.stringify(PACKAGE)})
    globalThis.consumer = new Consumer({ brokers: workerData, topic: 't' })
    parentPort.postMessage(serveMonitoring(consumer, '${ANY_PORT}').address)
    Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0)`
  const worker = new Worker(source, { eval: true, workerData: cluster.brokers })
  t.after(() => worker.terminate())
  const [address] = (await once(worker, 'message')) as [string]
  assert.equal((await get(address, '/livez')).status, 200)
  await worker.terminate()
  using successor = serveMonitoring(consume(cluster), address)
  assert.equal(successor.address, address)
})
