/**
 * Node's event loop: that it has its turns however many records are there, and a reason to go on while somebody waits.
 *
 * @module
 */

import { performance } from 'node:perf_hooks'
import timers from 'node:timers'

import { answer, native } from './engine.js'
import { TimedOutError } from './errors.js'
import { checkWait } from './options.js'

// Not the globals, which a test runner may have replaced with fake timers before this module was loaded.
const { clearInterval, clearTimeout, setImmediate, setInterval, setTimeout } = timers
const now = performance.now.bind(performance)

/** As long as a timer can take, in milliseconds. */
const FOR_LONG = 2 ** 31 - 1

/** Keeps the process alive for as long as there is a reason to, as an open socket does. */
export class Life {
  #timer: NodeJS.Timeout | undefined
  #reasons = 0
  #counts = true

  /** One reason more. */
  hold(): void {
    this.#reasons += 1
    this.#timer ??= this.#begin()
  }

  #begin(): NodeJS.Timeout {
    const timer = setInterval(nothing, FOR_LONG)
    return this.#counts ? timer : timer.unref()
  }

  /** One reason less. */
  release(): void {
    if (--this.#reasons > 0) return
    clearInterval(this.#timer)
    this.#timer = undefined
  }

  /** Whether all of that counts. */
  set counts(counts: boolean) {
    this.#counts = counts
    if (counts) this.#timer?.ref()
    else this.#timer?.unref()
  }

  /** {@link answer}, until which it is held. */
  async answer(promise: number, signal?: AbortSignal): Promise<unknown> {
    this.hold()
    try {
      return await answer(promise, signal)
    } finally {
      this.release()
    }
  }
}

/** Refers to nobody: a timer must not keep what it was begun for. */
export function nothing(): void {}

/** Waits for a promise that others wait for too; `late` is said where the time is over first. */
export async function within<T>(
  promise: Promise<T>,
  options: { timeoutMs?: number | undefined; signal?: AbortSignal | undefined } = {},
  late: string,
): Promise<T> {
  checkWait(options, 'signal')
  const { timeoutMs, signal } = options
  if (timeoutMs !== undefined) native.checkTimeout(timeoutMs)
  signal?.throwIfAborted()
  let end = () => {}
  const ended = new Promise<never>((_, reject) => {
    const abort = () => {
      reject(signal?.reason as Error)
    }
    signal?.addEventListener('abort', abort, { once: true })
    const out = () => {
      reject(new TimedOutError(late))
    }
    const timer = timeoutMs === undefined || timeoutMs > FOR_LONG ? undefined : setTimeout(out, timeoutMs)
    end = () => {
      signal?.removeEventListener('abort', abort)
      clearTimeout(timer)
    }
  })
  try {
    return await Promise.race([promise, ended])
  } finally {
    end()
  }
}

/** The time at which a timeout that starts now ends. */
export function deadlineAfter(timeoutMs: number | undefined): number {
  return timeoutMs === undefined ? Infinity : now() + timeoutMs
}

/** Whether a promise settles before the deadline and before the signal aborts. Never rejects. */
export async function settlesBy(promise: Promise<unknown>, deadline: number, signal?: AbortSignal): Promise<boolean> {
  try {
    await within(promise.catch(nothing), { timeoutMs: Math.max(deadline - now(), 0), signal }, '')
    return true
  } catch {
    return false
  }
}

/** For how long JavaScript may run on without its event loop having a turn, in milliseconds. */
const BREATH = 2
/** When a step was taken first in this turn. */
let since: number | undefined

/**
 * Whether it is time for the event loop to have a turn. Records that are there already come by promises that are kept at once, and
 * somebody who awaits nothing else would keep timers and sockets waiting for ever.
 */
export function outOfBreath(): boolean {
  if (since === undefined) {
    since = now()
    setImmediate(turned)
    return false
  }
  return now() - since >= BREATH
}

function turned(): void {
  since = undefined
}

/** Lets the event loop have a turn. */
export async function breathe(): Promise<void> {
  await new Promise((resolve) => setImmediate(resolve))
}

/** Waits for so many milliseconds. */
export async function sleep(ms: number): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, ms))
}
