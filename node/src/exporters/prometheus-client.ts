/**
 * Loads whichever Prometheus client the application has installed.
 *
 * @module
 */

/* eslint-disable @typescript-eslint/no-require-imports -- an import's error cannot be caught */

/** A registry of either client. Importing one's own type would fail if only the other is installed. */
export interface Registry {
  getMetricsAsArray(): object[]
  registerMetric(metric: object): void
}

interface Client {
  readonly register: Registry
}

/** A bundler tolerates a missing package only if its `require` is directly inside a `try`. */
function loadClient(): Client {
  try {
    return require('prom-client') as Client
  } catch (error) {
    if (!isMissing('prom-client', error)) throw error
  }
  try {
    return require('@prometheus-io/client') as Client
  } catch (error) {
    if (!isMissing('@prometheus-io/client', error)) throw error
    const message = 'cursus-consumer/prometheus needs a Prometheus client: install prom-client or @prometheus-io/client'
    throw Object.assign(new Error(message, { cause: error }), { code: 'MODULE_NOT_FOUND' })
  }
}

/** False if the package is there but lacks a dependency. Only the message's later lines then name it. */
function isMissing(name: string, error: unknown): boolean {
  const { code, message } = error as NodeJS.ErrnoException
  return code === 'MODULE_NOT_FOUND' && message.split('\n')[0]!.includes(name)
}

export const defaultRegistry = loadClient().register
