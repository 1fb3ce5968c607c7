/** Shared test helpers. Importing them also cleans the environment and sets the time limit. */

import './setup/environment.mjs'
import './setup/time-limit.mjs'

import assert from 'node:assert/strict'
import { execFile } from 'node:child_process'
import type { TestContext } from 'node:test'
import { fileURLToPath } from 'node:url'

import {
  Consumer,
  type ConsumerSettings,
  type Deserializers,
  HandlerFailedError,
  type Record,
  type RunOptions,
} from 'cursus-consumer'
import { type ClusterOptions, EmbeddedCluster } from 'cursus-consumer/testing'

/** The package's folder. */
export const PACKAGE = fileURLToPath(new URL('..', import.meta.url))

/** The time limit for any expected event, in milliseconds. */
export const TIMEOUT = 30_000

/** A timeout that a test lets expire, but only after something else has happened. It outlasts a stall of the process. */
export const SHORT_TIMEOUT = 2000

/** The consumers of a cluster, which are closed before it ends. */
const consumers = new WeakMap<EmbeddedCluster, Consumer<unknown, unknown>[]>()

/** A cluster with the topic `t`, which ends with the test. It speaks Wire v2 by default. */
export async function startCluster(
  t: TestContext,
  { partitions = 1, records = 0, ...options }: ClusterOptions & { partitions?: number; records?: number } = {},
): Promise<EmbeddedCluster> {
  const cluster = await EmbeddedCluster.start(options)
  consumers.set(cluster, [])
  t.after(async () => {
    await Promise.all(consumers.get(cluster)!.map((consumer) => consumer.close({ timeoutMs: 1000 })))
    await cluster.stop()
  })
  await cluster.createTopic('t', partitions)
  await produce(cluster, records)
  return cluster
}

/** Makes a cluster unreachable. Stopping it would free its ports, and a consumer could then join another test's group. */
export async function killBrokers(cluster: EmbeddedCluster): Promise<void> {
  for (const broker of cluster.brokers.keys()) await cluster.killBroker(broker)
}

/** Produces `count` records round-robin, each with its sequence number as its value. */
export async function produce(cluster: EmbeddedCluster, count: number): Promise<void> {
  await cluster.produce(
    't',
    Array.from({ length: count }, (_, i) => String(i)),
  )
}

/** Creates a consumer of the topic `t` in the group `g`. It is closed with the cluster. */
export function consume<K = Buffer, V = Buffer>(
  cluster: EmbeddedCluster,
  settings?: Partial<ConsumerSettings> & Deserializers<K, V>,
): Consumer<K, V> {
  const made = { brokers: cluster.brokers, topic: 't', groupId: 'g', enableAutoCommit: false, fetchWaitMs: 100 }
  const consumer = new Consumer<K, V>({ ...made, ...settings! })
  consumers.get(cluster)!.push(consumer)
  return consumer
}

/** The environment in which the example service reads `t` in the group `g`, with the dead-letter topic `dead`. */
export function serviceEnvironment(cluster: EmbeddedCluster): NodeJS.ProcessEnv {
  return {
    ...process.env,
    CURSUS_CONSUMER_BROKERS: String(cluster.brokers),
    CURSUS_CONSUMER_TOPIC: 't',
    CURSUS_CONSUMER_GROUP_ID: 'g',
    CURSUS_CONSUMER_DEAD_LETTER_TOPIC: 'dead',
    MONITORING_ADDRESS: '127.0.0.1:0',
  }
}

/** The offset that the group `g` has committed in a partition of `t`. */
export async function committed(cluster: EmbeddedCluster, partition = 0): Promise<number> {
  return Number((await cluster.committed('g', 't')).get(partition) ?? 0)
}

/** The numbers from `start` up to, but excluding, `end`. */
export function range(start: number, end: number): number[] {
  return Array.from({ length: end - start }, (_, i) => start + i)
}

/** A promise with the function that resolves it. */
export function deferred(): { promise: Promise<void>; resolve: () => void } {
  let resolve = () => {}
  const promise = new Promise<void>((settle) => (resolve = settle))
  return { promise, resolve }
}

/** The error with which a run must fail. */
export async function failureOf(run: Promise<void>): Promise<HandlerFailedError> {
  const error = await run.catch((error: unknown) => error)
  assert.ok(error instanceof HandlerFailedError, String(error))
  return error
}

/** Throws each error once in a run with a destination and no retries. Returns the names of those whose record waits. */
export async function waitsAfter(
  t: TestContext,
  errors: { [name: string]: unknown },
  options: RunOptions<Record> = {},
): Promise<string[]> {
  const entries = Object.entries(errors)
  const cluster = await startCluster(t, { brokers: 1, records: entries.length })
  const thrown = new Set<string>()
  const waited: string[] = []
  const handle = ({ offset }: Record) => {
    const [name, error] = entries[Number(offset)]!
    if (thrown.has(name)) return void waited.push(name)
    thrown.add(name)
    throw error
  }
  const impatient = { maxRetries: 0, retryBackoffMs: 1, maxFailuresPerMinute: 1000, onFailure: () => {} }
  await consume(cluster, { stopAtEnd: true }).run(handle, { ...impatient, ...options })
  return waited
}

/** A program's exit status and output. */
export interface ExitResult {
  code: number | string
  out: string
}

/** Runs module source code in a new Node process with the given arguments. */
export function runNode(source: string, ...given: string[]): Promise<ExitResult> {
  const [flags, rest] = [given.filter((it) => it.startsWith('--')), given.filter((it) => !it.startsWith('--'))]
  return run(process.execPath, [...flags, '--input-type=module', '--eval', source, ...rest], PACKAGE)
}

export function run(command: string, given: readonly string[], cwd: string): Promise<ExitResult> {
  return new Promise((resolve) => {
    // Unset this, so that a child that runs tests prints its own report.
    const env = { ...process.env, NODE_TEST_CONTEXT: undefined }
    execFile(command, given, { cwd, env, timeout: 4 * TIMEOUT }, (error, out, errorOutput) => {
      resolve({ code: error === null ? 0 : (error.code ?? error.signal ?? 'killed'), out: out + errorOutput })
    })
  })
}
