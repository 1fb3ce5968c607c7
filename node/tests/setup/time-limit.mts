/**
 * Tells the watchdog which tests and child processes are running.
 *
 * `--test-timeout` is not enough: it never ends a test's children.
 */

import type { ChildProcess } from 'node:child_process'
import { subscribe } from 'node:diagnostics_channel'
import { afterEach, beforeEach } from 'node:test'
import { Worker } from 'node:worker_threads'

import type { Report } from './watchdog.mjs'

const watchdog = new Worker(new URL('watchdog.mjs', import.meta.url), { execArgv: [] })
watchdog.unref()
const report = (message: Report) => watchdog.postMessage(message)

/** Changes how long this file may go without starting or finishing a test. */
export function setTimeLimit(milliseconds: number): void {
  report({ event: 'limit', milliseconds })
}

beforeEach(({ name }) => report({ event: 'start', name }))
afterEach(({ name }) => report({ event: 'finish', name }))

subscribe('child_process', (message) => {
  const child = (message as { process: ChildProcess }).process
  child.once('spawn', () => report({ event: 'spawn', pid: child.pid! }))
  child.once('exit', () => report({ event: 'exit', pid: child.pid! }))
})
