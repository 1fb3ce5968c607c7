/**
 * Exports metrics and handler spans through `@opentelemetry/api`, which the application must install.
 *
 * @module
 */

import { performance } from 'node:perf_hooks'

import {
  type Attributes,
  context,
  type Exception,
  type Histogram,
  type Meter,
  type MeterProvider,
  metrics,
  type Span,
  type SpanContext,
  SpanKind,
  SpanStatusCode,
  trace,
  type Tracer,
  type TracerProvider,
} from '@opentelemetry/api'

import type { MetricFamily, Sample } from './base/monitoring.js'
import { checkNames } from './base/options.js'
import type { Consumer } from './consumer/consumer.js'
import { native } from './engine/engine.js'
import { ConsumerSet } from './exporters/exporting.js'
import { orElse } from './handlers/causes.js'
import type { HandlerContext } from './handlers/handlers.js'
import { withOwnBytes } from './handlers/outputs.js'
import { type Callbacks, type CallbackWrapper, callbackWrappers, type Item } from './handlers/runner.js'
import { complete, mayHoldWork } from './polling/results.js'
import { Batch } from './records/records.js'

/** The options of {@link instrument}. */
export interface InstrumentOptions {
  /** The provider for metrics. By default the global one, which must be set before `instrument` is called. */
  readonly meterProvider?: MeterProvider | undefined
  /** The provider for spans. By default the global one. */
  readonly tracerProvider?: TracerProvider | undefined
  /** Whether to create a span for each handler call, and record it in `messaging.process.duration`. True by default. */
  readonly spans?: boolean | undefined
}

const SCOPE = 'cursus-consumer'
const ATTRIBUTE_NAMES = Object.entries({
  group: 'messaging.consumer.group.name',
  topic: 'messaging.destination.name',
  consumer: 'messaging.client.id',
  partition: 'messaging.destination.partition.id',
  cause: 'cursus.consumer.bottleneck.cause',
})
/** The semantic conventions require `messaging.operation.name` on these metrics. */
const OPERATIONS = new Map([
  ['messaging.client.consumed.messages', 'receive'],
  ['messaging.process.duration', 'process'],
])
/** The bucket boundaries that the conventions advise, in seconds. */
const DURATION_BOUNDS = [0.005, 0.01, 0.025, 0.05, 0.075, 0.1, 0.25, 0.5, 0.75, 1, 2.5, 5, 7.5, 10]

const setsByProvider = new WeakMap<MeterProvider, ConsumerSet>()
const setsByConsumer = new WeakMap<Consumer<unknown, unknown>, ConsumerSet>()

/** Names the system. The conventions 1.45 rename the attribute, and ask libraries to keep their default for now. */
function systemAttributes(): Attributes {
  const optIn = (process.env.OTEL_SEMCONV_STABILITY_OPT_IN ?? '').split(',').map((item) => item.trim())
  if (optIn.includes('messaging/dup')) return { 'messaging.system': 'cursus', 'messaging.system.name': 'cursus' }
  return optIn.includes('messaging') ? { 'messaging.system.name': 'cursus' } : { 'messaging.system': 'cursus' }
}

function attributesOf(labels: Sample['labels']): Attributes {
  const attributes = systemAttributes()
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

function firstOf(item: Item): Exclude<Item, Batch<unknown, unknown>> {
  return item instanceof Batch ? item.at(0)! : item
}

/** Returns the fields of an error that a span exports, with the records' values masked as in the log. */
function redacted(error: NodeJS.ErrnoException | string, item: Item): Exception {
  const records = item instanceof Batch ? [...item] : [item]
  const values = records.map((record) => record.valueBytes)
  const redact = (text: unknown) => native.redactForSpan(String(text), values)
  if (typeof error === 'string') return redact(error)
  const { name, code, message, stack = '' } = error
  return { name, code: code ? redact(code) : '', message: redact(message), stack: redact(stack) }
}

/** Makes a call, and waits for its work, with `span` as the active span. Then ends the span, and returns the call's result. */
async function callInSpan(
  span: Span,
  item: Item,
  { signal }: HandlerContext,
  call: () => unknown,
  onEnd?: (seconds: number, failure: string | undefined) => void,
): Promise<unknown> {
  const started = performance.now()
  let failure: string | undefined
  try {
    return await context.with(trace.setSpan(context.active(), span), async () => {
      const result = await call()
      if (mayHoldWork(result)) await complete(result)
      return result
    })
  } catch (error) {
    failure = error instanceof Error ? error.name : '_OTHER'
    if (error instanceof Error || typeof error === 'string') {
      // A failure to read the error or the records must not replace the handler's error.
      span.recordException(orElse(() => redacted(error, item), { name: failure }))
    }
    throw error
  } finally {
    if (signal.aborted) failure = 'cancelled'
    if (failure !== undefined) span.setAttribute('error.type', failure).setStatus({ code: SpanStatusCode.ERROR })
    span.end()
    onEnd?.((performance.now() - started) / 1000, failure)
  }
}

/** The span of each record's latest attempt, until the record is finished. A batch counts as its first record. */
class LatestSpans {
  /** Bounds the memory for records that never finish here, for example because their partition was lost. */
  static readonly #LIMIT = 10_000
  readonly #spans = new Map<string, SpanContext>()

  static #key(item: Item): string {
    const { topic, partition, offset } = firstOf(item)
    return `${topic}-${partition}@${offset}`
  }

  put(item: Item, span: Span): void {
    this.#spans.set(LatestSpans.#key(item), span.spanContext())
    if (this.#spans.size > LatestSpans.#LIMIT) this.#spans.delete(this.#spans.keys().next().value!)
  }

  take(item: Item): SpanContext | undefined {
    const key = LatestSpans.#key(item)
    const span = this.#spans.get(key)
    this.#spans.delete(key)
    return span
  }
}

function withSpans(tracer: Tracer, durations: Histogram, labels: Sample['labels']): CallbackWrapper {
  function recordDuration(item: Item, seconds: number, failure: string | undefined): void {
    const attributes = attributesOf({ ...labels, topic: firstOf(item).topic })
    attributes['messaging.operation.name'] = 'process'
    if (failure !== undefined) attributes['error.type'] = failure
    durations.record(seconds, attributes)
  }

  /** Without a parent, starts a trace. As children of the span around `run`, all calls would share one trace. */
  function startSpan(operation: string, item: Item, { attempt }: HandlerContext, parent?: SpanContext): Span {
    const { topic, partition, offset } = firstOf(item)
    const attributes = {
      ...attributesOf({ ...labels, topic, partition: String(partition) }),
      'messaging.operation.name': operation,
      'messaging.operation.type': 'process',
      'messaging.cursus.offset': Number(offset),
      'messaging.cursus.attempt': attempt,
      ...(item instanceof Batch && { 'messaging.batch.message_count': item.length }),
    }
    const options = { kind: SpanKind.CONSUMER, attributes, root: parent === undefined }
    return tracer.startSpan(`${operation} ${topic}`, options, parent && trace.setSpanContext(context.active(), parent))
  }

  return <T extends Item>({ handler, onFailure }: Callbacks<T>, hasOutputTopic: () => boolean): Callbacks<T> => {
    const latest = onFailure && new LatestSpans()
    return {
      completesResults: true,
      async handler(item, call) {
        const span = startSpan('process', item, call)
        // Note the span now, because `onFailure` can start before a call that timed out returns.
        latest?.put(item, span)
        const result = await callInSpan(
          span,
          item,
          call,
          () => (hasOutputTopic() ? withOwnBytes(handler(item, call)) : handler(item, call)),
          recordDuration.bind(undefined, item),
        )
        if (!call.signal.aborted) latest?.take(item)
        return result
      },
      onFailure(item, cause, call) {
        const span = startSpan('on_failure', item, call, latest?.take(item))
        return callInSpan(span, item, call, () => onFailure!(item, cause, call))
      },
    }
  }
}

/**
 * Exports a consumer's metrics, and creates a span for each handler call of any `run` or `runBatches` that starts
 * afterwards. Each such span starts a trace. After the last attempt, it has a child for `onFailure`, named
 * `on_failure TOPIC`. Consumers can share providers. A second call for the same consumer replaces the first.
 *
 * A span has the labels of the metrics, and these attributes:
 *
 * - `messaging.system`: `cursus`.
 * - `messaging.operation.name` and `messaging.operation.type`: `process`. The name is `on_failure` for that callback.
 * - `messaging.cursus.offset`: the first record's offset.
 * - `messaging.cursus.attempt`: the attempt, from 1.
 * - `messaging.batch.message_count`: the size of a batch.
 * - `error.type`: the error's `name`, or `cancelled` after a timeout or a lost partition.
 *
 * A failed call's span has the error's message and stack trace, up to 32,000 bytes each.
 *
 * To rename `messaging.system` to `messaging.system.name` in spans and metrics, as the conventions 1.45 do, set
 * `OTEL_SEMCONV_STABILITY_OPT_IN=messaging`, or `messaging/dup` for both.
 *
 * OpenTelemetry has no observable histogram, so each of the consumer's histograms becomes two counters, `.count` and
 * `.sum`. {@link uninstrument} removes the consumer.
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
    const durations = meterProvider.getMeter(SCOPE).createHistogram('messaging.process.duration', {
      description: 'Duration of handler calls.',
      unit: 's',
      advice: { explicitBucketBoundaries: DURATION_BOUNDS },
    })
    callbackWrappers.set(consumer, withSpans(tracerProvider.getTracer(SCOPE), durations, labels))
  }
}

/** Stops exporting a consumer's metrics. A `run` or `runBatches` in progress keeps creating spans. */
export function uninstrument(consumer: Consumer<unknown, unknown>): void {
  setsByConsumer.get(consumer)?.delete(consumer)
  callbackWrappers.delete(consumer)
}
