/**
 * Exports consumers' metrics through `prom-client` or its successor `@prometheus-io/client`. The application must
 * install one of them.
 *
 * @module
 */

import type { Aggregator } from 'prom-client'

import type { MetricFamily, Sample } from './base/monitoring.js'
import type { Consumer } from './consumer/consumer.js'
import { ConsumerSet } from './exporters/exporting.js'
import { defaultRegistry, type Registry } from './exporters/prometheus-client.js'

const registries = new WeakMap<Registry, { consumers: ConsumerSet; metrics: SnapshotMetric[] }>()

/** A metric that reads the engine's values. prom-client's own histogram cannot take existing bucket counts. */
class SnapshotMetric {
  /** The metric's name. It is writable, because an OpenMetrics registry removes a counter's `_total` suffix from it. */
  name: string
  readonly type: string
  readonly help: string
  readonly aggregator: Aggregator

  constructor(
    readonly family: MetricFamily,
    private readonly consumers: ConsumerSet,
  ) {
    this.name = family.name
    this.type = family.kind
    this.help = family.help
    this.aggregator = aggregatorOf(family)
  }

  get(): Promise<object> {
    const { name, type, help, aggregator } = this
    const values = this.consumers.samples(this.family.name).flatMap((sample) => seriesOf(name, sample))
    return Promise.resolve({ name, type, help, aggregator, values })
  }

  /** Called by `Registry.resetMetrics`. The engine's counters cannot be reset. */
  reset(): void {}
}

/** Chooses how an `AggregatorRegistry` combines the series of the worker processes of `node:cluster`. */
function aggregatorOf({ name, kind, unit, labelNames }: MetricFamily): Aggregator {
  if (/_(live|ready)$/.test(name)) return 'min'
  return kind === 'gauge' && (unit === 's' || labelNames.includes('partition')) ? 'max' : 'sum'
}

function seriesOf(name: string, { labels, value }: Sample): object[] {
  if (typeof value === 'number') return [{ labels, value }]
  return [
    ...[...value.buckets, ['+Inf', value.count]].map(([bound, count]) => ({
      metricName: `${name}_bucket`,
      labels: { ...labels, le: String(bound) },
      value: count,
    })),
    { metricName: `${name}_sum`, labels, value: value.sum },
    { metricName: `${name}_count`, labels, value: value.count },
  ]
}

/**
 * Exports a consumer's metrics until it is unregistered or garbage collected. Consumers can share a registry. The default
 * is the global one of `prom-client` if that is installed, and otherwise that of `@prometheus-io/client`.
 *
 * A closed consumer that is still registered reports `live` and `ready` as 0.
 */
export function registerMetrics(consumer: Consumer<unknown, unknown>, registry: Registry = defaultRegistry): void {
  const families = consumer.metrics()
  let entry = registries.get(registry)
  // The application may have cleared the registry, or removed single metrics, since the last call.
  const registered = new Set<object>(registry.getMetricsAsArray())
  const isRegistered = (metric: SnapshotMetric) => registered.has(metric)
  if (!entry?.metrics.some(isRegistered)) {
    const consumers = new ConsumerSet()
    entry = { consumers, metrics: families.map((family) => new SnapshotMetric(family, consumers)) }
    registries.set(registry, entry)
  }
  for (const metric of entry.metrics) if (!isRegistered(metric)) registry.registerMetric(metric)
  entry.consumers.add(consumer)
}

/** Removes a consumer's series from a registry, if it has any. */
export function unregisterMetrics(consumer: Consumer<unknown, unknown>, registry: Registry = defaultRegistry): void {
  registries.get(registry)?.consumers.delete(consumer)
}
