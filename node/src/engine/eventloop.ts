/**
 * Event loop utilities: keeping the process alive, timeouts, and yielding while records are buffered.
 *
 * They avoid `setTimeout`, `setInterval` and `setImmediate`. A test runner may have replaced those with fakes before this
 * module is loaded, even in `node:timers`.
 *
 * @module
 */

import { performance } from 'node:perf_hooks'
import { scheduler } from 'node:timers/promises'
import { MessageChannel } from 'node:worker_threads'

import { TimedOutError } from '../base/errors.js'
import { checkWait } from '../base/options.js'
import { awaitNative, native } from './engine.js'

/** The time in milliseconds, even under fake timers that were installed later. */
export const now = performance.now.bind(performance)

/** A reference count that keeps the process alive while it is above zero. */
export class KeepAlive {
  /** Holds both ports, because Bun closes the channel if one is garbage collected. */
  #channel: MessageChannel | undefined
  #count = 0
  #enabled = true

  acquire(): void {
    if (this.#count++ > 0) return
    this.#channel = new MessageChannel()
    // In Deno, only a port with a listener keeps the process alive.
    this.#channel.port1.on('message', noop)
    this.enabled = this.#enabled
  }

  release(): void {
    if (--this.#count > 0) return
    this.#channel?.port1.unref()
    this.#channel?.port1.close()
    this.#channel = undefined
  }

  /** If set to false, this object does not keep the process alive, whatever its reference count. */
  set enabled(enabled: boolean) {
    this.#enabled = enabled
    if (enabled) this.#channel?.port1.ref()
    else this.#channel?.port1.unref()
  }

  /** Like {@link awaitNative}, but keeps the process alive during the wait. */
  async wait(promise: number, signal?: AbortSignal): Promise<unknown> {
    this.acquire()
    try {
      return await awaitNative(promise, signal)
    } finally {
      this.release()
    }
  }
}

/** Keeps the process alive during each `sleep`. */
const sleeping = new KeepAlive()

/** Does nothing. It is defined at the top level, because a closure could keep the consumer from being collected. */
export function noop(): void {}

/**
 * Waits for a promise until the timeout passes or the signal aborts. Neither cancels the promise's work. On timeout,
 * this rejects with a `TimedOutError` whose message is `timeoutMessage`.
 */
export async function withTimeout<T>(
  promise: Promise<T>,
  options: { timeoutMs?: number | undefined; signal?: AbortSignal | undefined } = {},
  timeoutMessage: string,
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
      reject(new TimedOutError(timeoutMessage))
    }
    const timer = new AbortController()
    if (timeoutMs !== undefined && timeoutMs !== Infinity) sleep(timeoutMs, timer.signal).then(out, noop)
    end = () => {
      signal?.removeEventListener('abort', abort)
      timer.abort()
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

/** Whether a promise resolves or rejects before the deadline and before the signal aborts. Never rejects. */
export async function settlesBy(promise: Promise<unknown>, deadline: number, signal?: AbortSignal): Promise<boolean> {
  try {
    await withTimeout(promise.catch(noop), { timeoutMs: Math.max(deadline - now(), 0), signal }, '')
    return true
  } catch {
    return false
  }
}

/** How long polling may run before it yields to the event loop, in milliseconds. */
const TIME_SLICE_MS = 2
/** The time of the first poll in the current event loop iteration. */
let sliceStart: number | undefined

/**
 * Reading the clock is costly in a fast loop, so `shouldYield` skips it for some calls after each read. Whenever two
 * reads are less than this many milliseconds apart, the number of skipped calls grows by one.
 */
const FAST_LOOP_MS = 0.05
/** The most clock reads skipped in a row. It bounds how late a fast loop yields if it suddenly becomes slow. */
const MAX_SKIPPED_READS = 8
const clock = { lastRead: 0, stride: 0, skips: 0 }

/**
 * Returns true if polling has used up its time slice and must yield to the event loop. Buffered records resolve as
 * microtasks, so a loop that awaits nothing else would starve timers and sockets.
 */
export function shouldYield(): boolean {
  if (clock.skips === 0) return isSliceOver()
  clock.skips -= 1
  return false
}

function isSliceOver(): boolean {
  const time = now()
  if (sliceStart === undefined) {
    sliceStart = time
    void scheduler.yield().then(resetTimeSlice)
  } else if (time - sliceStart >= TIME_SLICE_MS) return true
  clock.skips = clock.stride = time - clock.lastRead < FAST_LOOP_MS ? Math.min(clock.stride + 1, MAX_SKIPPED_READS) : 0
  clock.lastRead = time
  return false
}

function resetTimeSlice(): void {
  sliceStart = undefined
  clock.skips = 0
}

let nextTurn: Promise<void> | undefined

/** Lets timers and I/O callbacks run. All callers resume together, so that they share the next time slice. */
export function yieldToEventLoop(): Promise<void> {
  return (nextTurn ??= scheduler.yield().then(() => {
    nextTurn = undefined
  }))
}

/** Calls `listener` when the signal aborts, or now if it already has. Returns a function that removes the listener. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  if (signal.aborted) listener()
  else signal.addEventListener('abort', listener, { once: true })
  return () => {
    signal.removeEventListener('abort', listener)
  }
}

export async function sleep(ms: number, signal?: AbortSignal): Promise<void> {
  await sleeping.wait(native.sleep(ms), signal)
}
