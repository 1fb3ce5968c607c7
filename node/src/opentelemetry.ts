/**
 * Exports metrics and handler spans through `@opentelemetry/api`, which the application must install.
 *
 * @module
 */

import {
  type Attributes,
  type Meter,
  type MeterProvider,
  metrics,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
  type TracerProvider,
} from '@opentelemetry/api'

import type { Consumer } from './consumer.js'
import { ConsumerSet } from './exporting.js'
import type { MetricFamily, Sample } from './monitoring.js'
import { checkNames } from './options.js'
import { Batch } from './records.js'
import { complete, mayHoldWork } from './results.js'
import { type HandlerWrapper, handlerWrappers } from './runner.js'

/** The options of {@link instrument}. */
export interface InstrumentOptions {
  /** The provider for metrics. By default the global one, which must be set before `instrument` is called. */
  readonly meterProvider?: MeterProvider | undefined
  /** The provider for spans. By default the global one. */
  readonly tracerProvider?: TracerProvider | undefined
  /** Whether to create a span for each handler call. True by default. */
  readonly spans?: boolean | undefined
}

const SCOPE = 'cursus-consumer'
const ATTRIBUTE_NAMES = Object.entries({
  group: 'messaging.consumer.group.name',
  topic: 'messaging.destination.name',
  consumer: 'messaging.client.id',
  partition: 'messaging.destination.partition.id',
})
/** The semantic conventions require `messaging.operation.name` on these metrics. */
const OPERATIONS = new Map([
  ['messaging.client.consumed.messages', 'receive'],
  ['messaging.process.duration', 'process'],
])

const setsByProvider = new WeakMap<MeterProvider, ConsumerSet>()
const setsByConsumer = new WeakMap<Consumer<unknown, unknown>, ConsumerSet>()

function attributesOf(labels: Sample['labels']): Attributes {
  const attributes: Attributes = { 'messaging.system': 'cursus' }
  for (const [label, name] of ATTRIBUTE_NAMES) if (labels[label]) attributes[name] = labels[label]
  return attributes
}

/** Creates the instruments, and returns the set of consumers that they observe. */
function createInstruments(meter: Meter, families: readonly MetricFamily[]): ConsumerSet {
  const consumers = new ConsumerSet()
  for (const { name, otelName, kind, unit, help } of families) {
    const create = kind === 'gauge' ? 'createObservableGauge' : 'createObservableCounter'
    const operation = OPERATIONS.get(otelName)
    const extra = operation === undefined ? {} : { 'messaging.operation.name': operation }
    // OpenTelemetry has no observable histogram, so export a histogram's count and sum as two counters.
    for (const field of kind === 'histogram' ? (['count', 'sum'] as const) : [undefined]) {
      const options = { description: help, unit: field === 'count' ? '{operation}' : unit }
      meter[create](field ? `${otelName}.${field}` : otelName, options).addCallback((result) => {
        for (const { labels, value } of consumers.samples(name)) {
          result.observe(typeof value === 'number' ? value : value[field!], { ...attributesOf(labels), ...extra })
        }
      })
    }
  }
  return consumers
}

function withSpans(tracer: Tracer, labels: Sample['labels']): HandlerWrapper {
  return (handler) => (item, call) => {
    const { topic, partition, offset } = item instanceof Batch ? item.at(0)! : item
    const attributes = {
      ...attributesOf({ ...labels, topic, partition: String(partition) }),
      'messaging.operation.name': 'process',
      'messaging.operation.type': 'process',
      'messaging.cursus.offset': Number(offset),
      'messaging.cursus.attempt': call.attempt,
      ...(item instanceof Batch && { 'messaging.batch.message_count': item.length }),
    }
    return tracer.startActiveSpan(`process ${topic}`, { kind: SpanKind.CONSUMER, attributes }, async (span) => {
      let failure: string | undefined
      try {
        const result = await handler(item, call)
        if (mayHoldWork(result)) await complete(result)
      } catch (error) {
        failure = error instanceof Error ? error.name : '_OTHER'
        if (error instanceof Error || typeof error === 'string') span.recordException(error)
        throw error
      } finally {
        if (call.signal.aborted) failure = 'cancelled'
        if (failure !== undefined) span.setAttribute('error.type', failure).setStatus({ code: SpanStatusCode.ERROR })
        span.end()
      }
    })
  }
}

/**
 * Exports a consumer's metrics, and creates a span for each handler call of any `run` or `runBatches` that starts
 * afterwards. Consumers can share providers. A second call for the same consumer replaces the first.
 */
export function instrument(consumer: Consumer<unknown, unknown>, options: InstrumentOptions = {}): void {
  checkNames(options, 'meterProvider', 'tracerProvider', 'spans')
  const { meterProvider = metrics.getMeterProvider(), tracerProvider = trace, spans = true } = options
  const families = consumer.metrics()
  uninstrument(consumer)
  const consumers = setsByProvider.get(meterProvider) ?? createInstruments(meterProvider.getMeter(SCOPE), families)
  setsByProvider.set(meterProvider, consumers)
  setsByConsumer.set(consumer, consumers)
  consumers.add(consumer)
  if (spans) {
    const { labels } = families.flatMap((family) => family.samples)[0]!
    handlerWrappers.set(consumer, withSpans(tracerProvider.getTracer(SCOPE), labels))
  }
}

/** Stops exporting a consumer's metrics. A `run` or `runBatches` in progress keeps creating spans. */
export function uninstrument(consumer: Consumer<unknown, unknown>): void {
  setsByConsumer.get(consumer)?.delete(consumer)
  handlerWrappers.delete(consumer)
}
