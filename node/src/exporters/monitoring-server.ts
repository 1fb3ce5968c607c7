/**
 * The engine's HTTP server for probes, metrics and the status page.
 *
 * @module
 */

import cluster from 'node:cluster'

import { InvalidArgumentError } from '../base/base-errors.js'
import { typeName } from '../base/partition.js'
import { Consumer } from '../consumer/consumer.js'
import { native } from '../engine/engine.js'

/** A server that {@link serveMonitoring} started. The end of `using` closes it, but discarding this object does not. */
export interface MonitoringServer extends Disposable {
  /** The `host:port` on which the server listens, with the real port if you asked for port 0. */
  readonly address: string
  /** Stop serving. The port is free when this returns. It is idempotent, and leaves the consumers open. */
  close(): void
}

/**
 * Serve the health checks and metrics of one consumer or several over HTTP, on a `host:port` address.
 *
 *     serveMonitoring(consumer, '0.0.0.0:8000')
 *
 * `/livez` and `/readyz` answer 200 if every consumer is live or ready, and otherwise 503 with the reasons. `/metrics`
 * has the Prometheus text, `/stats` has the statistics and health as JSON, and `/` is a status page. The server is
 * read-only, and has no authentication.
 *
 * It listens when this returns, and answers even while the event loop is blocked. It runs until it is closed, or until
 * the process or worker thread ends. It keeps neither the process nor a consumer alive: a consumer that was garbage
 * collected counts as closed. Once all its consumers have closed, a new server of this process may take its address.
 *
 * @throws {InvalidArgumentError} for an invalid address, a port that is taken, or an empty list of consumers.
 */
export function serveMonitoring(
  consumers: Consumer<unknown, unknown> | Iterable<Consumer<unknown, unknown>>,
  address: string,
): MonitoringServer {
  if (typeof address !== 'string') {
    throw new TypeError(`the address must be a string such as '127.0.0.1:8000', not ${typeName(address)}`)
  }
  const list = Symbol.iterator in (Object(consumers) as object) ? [...(consumers as Iterable<unknown>)] : [consumers]
  const server = listen(list.map(nativeOf), address)
  const close = server.close.bind(server)
  return { address: server.address, close, [Symbol.dispose]: close }
}

function listen(consumers: native.Consumer[], address: string): native.MonitoringServer {
  try {
    return new native.MonitoringServer(consumers, address)
  } catch (error) {
    const isTaken = error instanceof InvalidArgumentError && error.message.includes('the port is already in use')
    if (!isTaken || !cluster.isWorker) throw error
    throw new InvalidArgumentError(
      `cannot listen on ${JSON.stringify(address)}: the port is already in use, probably by another worker of this ` +
        "cluster. Unlike Node's own servers, monitoring servers cannot share a port. Give each worker its own, or stop " +
        'the old worker before the new one starts, with `pm2 restart` instead of `pm2 reload`',
    )
  }
}

function nativeOf(consumer: unknown): native.Consumer {
  if (consumer instanceof Consumer) return consumer._native()
  throw new TypeError(`expected a Consumer or a list of consumers, not ${typeName(consumer)}`)
}
