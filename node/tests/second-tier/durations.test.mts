/** The recorded duration of handler calls, read through OpenTelemetry's SDK. */

import assert from 'node:assert/strict'
import { test } from 'node:test'

import { DataPointType, MeterProvider, MetricReader } from '@opentelemetry/sdk-metrics'
import { instrument } from 'cursus-consumer/opentelemetry'

import { consume, startCluster } from '../support.mjs'

void test('the duration histogram separates calls by the name of their error', async (t) => {
  class Declined extends Error {}
  class Reader extends MetricReader {
    protected override onShutdown = () => Promise.resolve()
    protected override onForceFlush = () => Promise.resolve()
  }
  const [consumer, reader] = [consume(await startCluster(t, { records: 3 }), { stopAtEnd: true }), new Reader()]
  instrument(consumer, { meterProvider: new MeterProvider({ readers: [reader] }) })
  await consumer.run(({ offset }) => offset === 1n && assert.fail(new Declined()), { maxRetries: 0, onFailure() {} })
  const { metrics } = (await reader.collect()).resourceMetrics.scopeMetrics[0]!
  const durations = metrics.find(({ descriptor }) => descriptor.name === 'messaging.process.duration')
  assert.equal(durations?.dataPointType, DataPointType.HISTOGRAM)
  const counts = durations.dataPoints.map(({ attributes, value }) => [attributes['error.type'] ?? 'none', value.count])
  assert.deepEqual(Object.fromEntries(counts), { none: 2, Error: 1 })
})
