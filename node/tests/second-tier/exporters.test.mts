/** The Prometheus and OpenTelemetry exporters, read through those libraries. */

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { cp, mkdtemp, rm, writeFile } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { test, type TestContext } from 'node:test'
import { setImmediate } from 'node:timers/promises'

import { context, SpanKind, SpanStatusCode, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { AggregationTemporality, MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import * as successor from '@prometheus-io/client'
import { type Consumer, type Handler, HandlerFailedError, Output, type Record, type RunOptions } from 'cursus-consumer'
import { instrument, uninstrument } from 'cursus-consumer/opentelemetry'
import { registerMetrics, unregisterMetrics } from 'cursus-consumer/prometheus'
import { AggregatorRegistry, type OpenMetricsContentType, register, Registry } from 'prom-client'

import { consume, PACKAGE, runNode, startCluster, TIMEOUT } from '../support.mjs'

class Reader extends MetricReader {
  protected override onShutdown = () => Promise.resolve()
  protected override onForceFlush = () => Promise.resolve()
}

function prometheus() {
  const registry = new Registry()
  return {
    add: (consumer: Consumer) => registerMetrics(consumer, registry),
    remove: (consumer: Consumer) => unregisterMetrics(consumer, registry),
    async lag() {
      const { values } = await registry.getSingleMetric('cursus_consumer_lag')!.get()
      return values.map(({ labels, value }) => [labels.group, labels.partition, value])
    },
  }
}

function openTelemetry() {
  // With cumulative temporality, the SDK repeats the last value of a series that is no longer observed.
  const reader = new Reader({ aggregationTemporalitySelector: () => AggregationTemporality.DELTA })
  const meterProvider = new MeterProvider({ readers: [reader] })
  return {
    add: (consumer: Consumer) => instrument(consumer, { meterProvider }),
    remove: uninstrument,
    async lag() {
      const { resourceMetrics, errors } = await reader.collect()
      assert.deepEqual(errors, [])
      const lag = resourceMetrics.scopeMetrics[0]?.metrics.find((it) => it.descriptor.name === 'cursus.consumer.lag')
      const keys = ['messaging.consumer.group.name', 'messaging.destination.partition.id']
      return (lag?.dataPoints ?? []).map(({ attributes, value }) => [...keys.map((key) => attributes[key]), value])
    },
  }
}

for (const createExporter of [prometheus, openTelemetry]) {
  void test(`${createExporter.name}: series follow the assignment`, async (t) => {
    const exporter = createExporter()
    const cluster = await startCluster(t, { partitions: 2, records: 20 })
    const settings = { groupId: '007', heartbeatIntervalMs: 50 }
    const [first, second] = [consume(cluster, settings), consume(cluster, settings)]
    const waitForSeries = (count: number) =>
      cluster.waitFor(async () => (await exporter.lag()).length === count, { timeoutMs: TIMEOUT })
    exporter.add(first)
    await first.start()
    await waitForSeries(2)
    await second.start()
    await waitForSeries(1)
    exporter.add(second)
    exporter.add(second)
    const expected = '[["007","0",10],["007","1",10]]'
    await cluster.waitFor(async () => JSON.stringify((await exporter.lag()).sort()) === expected, {
      timeoutMs: TIMEOUT,
    })
    exporter.remove(first)
    assert.equal((await exporter.lag()).length, 1)
  })
}

void test('metrics work with OpenMetrics, default labels, a cleared registry and cluster aggregation', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }))
  await consumer.commit(await consumer.poll())
  await consumer.close()
  const registry = new Registry<OpenMetricsContentType>()
  registerMetrics(consumer, registry)
  registry.clear()
  registerMetrics(consumer, registry)
  const worker = await registry.getMetricsAsJSON()
  assert.match(await AggregatorRegistry.aggregate([worker, worker]).metrics(), /messages_received_total\{.*\} 2\n/)
  registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE)
  registry.setDefaultLabels({ zone: 'a' })
  registry.resetMetrics()
  const text = await registry.metrics()
  assert.match(text, /^cursus_consumer_messages_received_total\{.*zone="a".*\} 1$/m)
  assert.match(text, /^cursus_consumer_commit_latency_seconds_bucket\{.*le="\+Inf".*\} 1$/m)
})

void test('registering again restores a metric that was removed', async (t) => {
  const [consumer, registry] = [consume(await startCluster(t)), new Registry()]
  registerMetrics(consumer, registry)
  registry.removeSingleMetric('cursus_consumer_live')
  registerMetrics(consumer, registry)
  assert.match(await registry.metrics(), /^cursus_consumer_live\{.*\} 1$/m)
})

void test('the standard metrics name their operation', async (t) => {
  const reader = new Reader()
  instrument(consume(await startCluster(t)), { meterProvider: new MeterProvider({ readers: [reader] }) })
  const { resourceMetrics } = await reader.collect()
  const operations = resourceMetrics.scopeMetrics[0]!.metrics.map(({ descriptor, dataPoints }) => [
    descriptor.name,
    dataPoints[0]?.attributes['messaging.operation.name'],
  ]).filter(([, operation]) => operation !== undefined)
  assert.deepEqual(Object.fromEntries(operations), {
    'messaging.client.consumed.messages': 'receive',
    'messaging.process.duration.count': 'process',
    'messaging.process.duration.sum': 'process',
  })
})

const spans = new InMemorySpanExporter()
trace.setGlobalTracerProvider(new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] }))
context.setGlobalContextManager(new AsyncLocalStorageContextManager().enable())

for (const [optIn, expected] of Object.entries({
  http: { 'messaging.system': 'cursus' },
  'http, messaging': { 'messaging.system.name': 'cursus' },
  'messaging,messaging/dup': { 'messaging.system': 'cursus', 'messaging.system.name': 'cursus' },
})) {
  void test(`the opt-in "${optIn}" selects the attribute of the system`, async (t) => {
    process.env.OTEL_SEMCONV_STABILITY_OPT_IN = optIn
    t.after(() => delete process.env.OTEL_SEMCONV_STABILITY_OPT_IN)
    spans.reset()
    const [consumer, reader] = [consume(await startCluster(t, { records: 1 })), new Reader()]
    instrument(consumer, { meterProvider: new MeterProvider({ readers: [reader] }) })
    await consumer.run(() => consumer.stop())
    const { metrics } = (await reader.collect()).resourceMetrics.scopeMetrics[0]!
    for (const { attributes } of [spans.getFinishedSpans()[0]!, metrics[0]!.dataPoints[0]!]) {
      const system = Object.entries(attributes).filter(([name]) => name.startsWith('messaging.system'))
      assert.deepEqual(Object.fromEntries(system), expected)
    }
  })
}

void test('each attempt has an active span, which covers the promises that it returns', async (t) => {
  spans.reset()
  const consumer = consume(await startCluster(t, { records: 1 }))
  instrument(consumer)
  async function work(attempt: number) {
    await setImmediate()
    if (attempt === 1) throw new RangeError()
    trace.getActiveSpan()!.setAttribute('active', true)
    consumer.stop()
  }
  await consumer.run((_, { attempt }) => [work(attempt)], { maxRetries: 1 })
  const [failed, retried] = spans.getFinishedSpans()
  assert.deepEqual([failed!.status.code, failed!.attributes['error.type']], [SpanStatusCode.ERROR, 'RangeError'])
  assert.deepEqual([retried!.name, retried!.kind], ['process t', SpanKind.CONSUMER])
  assert.deepEqual(retried!.attributes, {
    active: true,
    'messaging.system': 'cursus',
    'messaging.operation.name': 'process',
    'messaging.operation.type': 'process',
    'messaging.consumer.group.name': 'g',
    'messaging.client.id': consumer.metrics()[0]!.samples[0]!.labels.consumer,
    'messaging.destination.name': 't',
    'messaging.destination.partition.id': '0',
    'messaging.cursus.offset': 0,
    'messaging.cursus.attempt': 2,
  })
})

void test('a traced run writes its outputs, also from a buffer that concurrent calls reuse', async (t) => {
  const cluster = await startCluster(t, { records: 10 })
  await cluster.createTopic('out', 1)
  const consumer = consume(cluster, { stopAtEnd: true })
  instrument(consumer)
  const shared = Buffer.alloc(1)
  const handle = ({ offset, value }: Record) => (offset % 2n ? shared.fill(value) : [shared.fill(value)])
  await consumer.run(handle, { outputTopic: 'out', ordering: 'none' })
  const reader = consume(cluster, { topic: 'out', groupId: undefined, stopAtEnd: true })
  reader.assign([0])
  const written = await Array.fromAsync(reader)
  assert.equal(
    written
      .map(({ value }) => String(value))
      .sort()
      .join(''),
    '0123456789',
  )
})

void test('a traced run without an output topic does not copy a result', async (t) => {
  const cluster = await startCluster(t, { records: 3 })
  const consumer = consume(cluster, { stopAtEnd: true })
  instrument(consumer)
  const result = Buffer.alloc(1)
  const from = t.mock.method(Buffer, 'from')
  await consumer.run(() => result)
  assert.ok(from.mock.calls.every((call) => (call.arguments[0] as unknown) !== result))
})

void test('a traced run refuses the same results as any other', async (t) => {
  const cluster = await startCluster(t, { records: 1 })
  await cluster.createTopic('out', 1)
  const consumer = consume(cluster, { stopAtEnd: true })
  instrument(consumer)
  await assert.rejects(
    consumer.run(() => ({}) as never, { outputTopic: 'out' }),
    /a plain object.*JSON.stringify/,
  )
  await assert.rejects(
    consumer.run(() => Iterator.from('a').map(String) as never, { outputTopic: 'out' }),
    /Array.from/,
  )
  await assert.rejects(
    consumer.run(() => new Output('a')),
    /InvalidArgumentError.*outputTopic/,
  )
})

void test('a traced run starts a returned lazy query only once', async (t) => {
  const consumer = consume(await startCluster(t, { records: 1 }), { stopAtEnd: true })
  instrument(consumer)
  const then = t.mock.fn((resolve: () => void) => resolve())
  await consumer.run(() => [{ then }])
  assert.equal(then.mock.callCount(), 1)
})

for (const failure of ['an error', 'a timeout']) {
  void test(`each attempt starts its own trace, which onFailure continues after ${failure}`, async (t) => {
    spans.reset()
    const consumer = consume(await startCluster(t, { records: 2 }))
    instrument(consumer)
    const handler: Handler<Record> = (_, { signal }) =>
      failure === 'a timeout' ? once(signal, 'abort') : assert.fail()
    const options: RunOptions<Record> = {
      maxRetries: 1,
      retryBackoffMs: 1,
      handlerTimeoutMs: failure === 'a timeout' ? 200 : undefined,
      async onFailure({ offset }) {
        await setImmediate()
        trace.getActiveSpan()?.setAttribute('active', true)
        if (offset === 1n) consumer.stop()
      },
    }
    await trace.getTracer('test').startActiveSpan('startup', () => consumer.run(handler, options))
    const finished = spans.getFinishedSpans()
    const names = new Map(
      finished.map((span) => {
        const { 'messaging.cursus.offset': offset, 'messaging.cursus.attempt': attempt } = span.attributes
        return [span.spanContext().spanId, `${span.name} ${String(offset)}#${String(attempt)}`]
      }),
    )
    const children = finished.filter((span) => span.parentSpanContext !== undefined)
    assert.deepEqual(
      children.map((span) => [span.name, span.attributes.active, names.get(span.parentSpanContext!.spanId)]),
      [0, 1].map((offset) => ['on_failure t', true, `process t ${offset}#2`]),
    )
    assert.equal(new Set(finished.map((span) => span.spanContext().traceId)).size, 4)
  })
}

for (const enabled of [true, false]) {
  void test(`a batch times out with spans: ${enabled}`, async (t) => {
    spans.reset()
    const consumer = consume(await startCluster(t, { records: 1 }))
    instrument(consumer, { spans: enabled })
    const run = consumer.runBatches((_, { signal }) => once(signal, 'abort'), { handlerTimeoutMs: 200 })
    await assert.rejects(run, HandlerFailedError)
    assert.deepEqual(
      spans.getFinishedSpans().map(({ attributes: it }) => [it['error.type'], it['messaging.batch.message_count']]),
      enabled ? [['cancelled', 1]] : [],
    )
  })
}

for (const method of ['run', 'runBatches'] as const) {
  void test(`the spans of ${method} mask the value that an error quotes`, async (t) => {
    spans.reset()
    const cluster = await startCluster(t)
    await cluster.produce('t', ['secret\ncard', ''])
    const consumer = consume(cluster, { splitOnFailure: false, valueDeserializer: () => assert.fail() })
    instrument(consumer)
    const error = new RangeError('bad secret\ncard')
    const fail = () => Promise.reject(error)
    await assert.rejects(consumer[method](fail, { maxRetries: 0, onFailure: fail }), { cause: error })
    const events = spans.getFinishedSpans().map((span) => span.events[0]!.attributes)
    const expected = {
      'exception.type': 'RangeError',
      'exception.message': 'bad <value>',
      'exception.stacktrace': error.stack!.replace('secret\ncard', '<value>'),
    }
    assert.deepEqual(events, [expected, expected])
  })
}

void test('a span masks the secrets of a URL', async (t) => {
  spans.reset()
  const consumer = consume(await startCluster(t, { records: 1 }))
  instrument(consumer)
  const error = new Error('POST https://user:hunter2@shop.example/orders?api_key=hunter3 failed')
  await assert.rejects(
    consumer.run(() => error),
    { cause: error },
  )
  const attributes = spans.getFinishedSpans()[0]!.events[0]!.attributes!
  for (const name of ['exception.message', 'exception.stacktrace']) {
    assert.match(String(attributes[name]), /shop\.example\/orders/)
    assert.doesNotMatch(String(attributes[name]), /hunter/)
  }
})

void test('importing the package loads no exporter', async () => {
  const program = `import 'cursus-consumer'
    import { createRequire } from 'node:module'
    const loaded = Object.keys(createRequire(import.meta.url).cache)
    console.log(loaded.length > 0, loaded.filter((it) => /prom-client|opentelemetry|exporting/.test(it)))`
  assert.deepEqual(await runNode(program), { code: 0, out: 'true []\n' })
})

/** Returns the `require` of a project that has a copy of the exporter, and only these packages. */
async function projectWith(t: TestContext, ...packages: string[]): Promise<NodeJS.Require> {
  const folder = await mkdtemp(join(tmpdir(), 'cursus-'))
  t.after(() => rm(folder, { recursive: true }))
  for (const path of ['dist', ...packages.map((name) => `node_modules/${name}`)]) {
    await cp(join(PACKAGE, path), join(folder, path), { recursive: true })
  }
  await writeFile(join(folder, 'package.json'), '{}')
  return createRequire(join(folder, 'package.json'))
}

void test("prom-client's successor is the default only if it is alone", async (t) => {
  const consumer = consume(await startCluster(t))
  const live = /^cursus_consumer_live\{.*\} 1$/m
  const load = await projectWith(t, '@prometheus-io/client', '@opentelemetry/api', 'tdigest', 'bintrees')
  const exporter = load('./dist/prometheus.js') as { registerMetrics: typeof registerMetrics }
  exporter.registerMetrics(consumer)
  assert.match(await (load('@prometheus-io/client') as typeof successor).register.metrics(), live)

  t.after(() => [register, successor.register].forEach((registry) => registry.clear()))
  registerMetrics(consumer)
  assert.match(await register.metrics(), live)
  assert.doesNotMatch(await successor.register.metrics(), live)
  registerMetrics(consumer, successor.register)
  assert.match(await successor.register.metrics(), live)
})

void test('the exporter advises installing a Prometheus client only if none is installed', async (t) => {
  const [bare, broken] = [await projectWith(t), await projectWith(t, 'prom-client')]
  assert.throws(() => bare('./dist/prometheus.js'), /install prom-client or @prometheus-io\/client/)
  assert.throws(() => broken('./dist/prometheus.js'), /Cannot find module '(?!prom-client)/)
})
