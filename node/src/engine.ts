/**
 * The engine, as this thread of JavaScript has it: its promises and its errors.
 *
 * @module
 */

import native = require('../native.cjs')
import * as errors from './errors.js'
import { partitions } from './partition.js'

export { native }

/** An error, as the engine describes it. */
export interface Described {
  class: string
  message: string
  broker?: errors.BrokerFailure
  stale?: [string, number][]
  owned?: [string, number][]
}

type Made = new (message: string, options: errors.StaleErrorOptions) => errors.CursusError

const classes = new Map<string, Made>()

/** The name of an error class, on its prototype. Every copy of this package uses the same symbol. */
const BRAND = Symbol.for('cursus-consumer.error')

/**
 * Registers an error class under the name that the engine uses. The class keeps that name if a bundler minifies it, and `instanceof`
 * accepts the errors of another copy of this package, which test runners create when they reset modules.
 */
export function registerError(name: string, error: Made): void {
  classes.set(name, error)
  Object.defineProperty(error, 'name', { value: name })
  Object.defineProperty(error.prototype, BRAND, { value: name })
  Object.defineProperty(error, Symbol.hasInstance, {
    value(this: Made, value: unknown): boolean {
      if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
      const brand = (Object.getPrototypeOf(Object(value)) as { [BRAND]?: string } | null)?.[BRAND]
      // An application's subclass inherits this method, but has no brand of its own.
      return this === error && brand !== undefined && (brand === name || error === errors.CursusError)
    },
  })
}

for (const [name, error] of Object.entries(errors)) if (typeof error === 'function') registerError(name, error)

/** Makes the error that the engine describes. It is made where it is thrown, so that its stack shows who has called. */
export function errorOf({ class: name, message, broker, stale, owned }: Described): errors.CursusError {
  const made = classes.get(name) ?? errors.CursusError
  const error = new made(message, { broker, stale: stale && partitions(stale), owned: owned && partitions(owned) })
  Error.captureStackTrace(error, errorOf)
  return error
}

interface Settled {
  kept: boolean
  value: unknown
}

/**
 * Who waits for which promise. The addon is loaded once, and keeps it: where these modules are loaded again, as between the files of some
 * test runners, what was begun before goes on.
 */
const SETTLERS = Symbol.for('cursus-consumer.settlers')
const shared = native as { [SETTLERS]?: Map<number, (settled: Settled) => void> }
const settlers = (shared[SETTLERS] ??= new Map())

native.connect(errorOf as (described: unknown) => Error, (promise, kept, value: unknown) => {
  const settle = settlers.get(promise)
  settlers.delete(promise)
  settle?.({ kept, value })
})

/**
 * Waits for what the engine has promised by this number.
 *
 * An abort of the signal cancels the engine's work and rejects with the signal's reason.
 */
export async function answer(promise: number, signal?: AbortSignal): Promise<unknown> {
  const { kept, value } = await new Promise<Settled>((settle, reject) => {
    if (signal === undefined) {
      settlers.set(promise, settle)
      return
    }
    const abort = () => {
      settlers.delete(promise)
      native.cancel(promise)
      reject(signal.reason as Error)
    }
    settlers.set(promise, (settled) => {
      signal.removeEventListener('abort', abort)
      settle(settled)
    })
    signal.addEventListener('abort', abort, { once: true })
  })
  if (kept) return value
  throw errorOf(value as Described)
}
