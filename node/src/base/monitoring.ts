/**
 * The results of `Consumer.health` and `Consumer.metrics`.
 *
 * @module
 */

/** A consumer's liveness and readiness. */
export interface Health {
  /**
   * False after a fatal error or close, and while the application has neither polled nor finished a handler call for
   * over `maxPollIntervalMs`.
   */
  readonly live: boolean
  /**
   * True if the consumer is live, has had its first assignment, is not stopping, and can use its brokers. False
   * while a record has waited for its handler or acknowledgement for longer than `maxPollIntervalMs`, and after a
   * failed run, until the next poll, loop or run.
   */
  readonly ready: boolean
  /** Why the consumer is not ready, or `undefined` if it is ready. */
  readonly reason: string | undefined
}

/** The distribution of a duration since the consumer was created. */
export interface Histogram {
  /** The number of observations. */
  readonly count: number
  /** The sum of all observations, in seconds. */
  readonly sum: number
  /** Each finite upper bound in seconds, with the number of observations at or below it. */
  readonly buckets: readonly (readonly [bound: number, count: number])[]
}

/** The current value of one time series. */
export interface Sample {
  /** The label values by name. */
  readonly labels: Readonly<Record<string, string>>
  /** A number for a counter or a gauge, or the distribution for a histogram. */
  readonly value: number | Histogram
}

/** A metric and its current samples. */
export interface MetricFamily {
  /** The metric's name in Prometheus. */
  readonly name: string
  /** The metric's type. */
  readonly kind: 'counter' | 'gauge' | 'histogram'
  /** The metric's help text. */
  readonly help: string
  /** The metric's name in OpenTelemetry. */
  readonly otelName: string
  /** The unit, in OpenTelemetry's notation. */
  readonly unit: string
  /** The names of each sample's labels. */
  readonly labelNames: readonly string[]
  /** One sample for the consumer, or one for each assigned partition whose value is known. */
  readonly samples: readonly Sample[]
}
