/**
 * Loads the native addon, and converts its promise ids and error descriptions to promises and errors.
 *
 * @module
 */

import './addon.js'
import native = require('../../native.cjs')
import * as errors from '../base/errors.js'
import { partitions } from '../base/partition.js'

export { native }

/** The addon's description of an error. */
export interface ErrorDescription {
  class: string
  message: string
  broker?: errors.BrokerFailure
  fatal?: boolean
  stale?: [string, number][]
  owned?: [string, number][]
}

type ErrorClass = new (message: string, options: errors.StaleErrorOptions) => errors.CursusError

const classes = new Map<string, ErrorClass>()

/** The property that holds an error class's name on its prototype. Every copy of this package uses the same symbol. */
const BRAND = Symbol.for('cursus-consumer.error')

/**
 * Registers an error class under the name that the engine uses. The class keeps that name if a bundler minifies it, and `instanceof`
 * accepts the errors of another copy of this package, which test runners create when they reset modules.
 */
export function registerError(name: string, error: ErrorClass): void {
  classes.set(name, error)
  Object.defineProperty(error, 'name', { value: name })
  Object.defineProperty(error.prototype, BRAND, { value: name })
  Object.defineProperty(error, Symbol.hasInstance, {
    value(this: ErrorClass, value: unknown): boolean {
      if (Function.prototype[Symbol.hasInstance].call(this, value)) return true
      const brand = (Object.getPrototypeOf(Object(value)) as { [BRAND]?: string } | null)?.[BRAND]
      // An application's subclass inherits this method. Skip the match by name for it (`this !== error`), or every
      // error of the parent class would count as an instance of the subclass.
      if (this !== error || brand === undefined) return false
      if (error === errors.RetryableError) return (value as errors.CursusError).retryable
      return brand === name || error === errors.CursusError
    },
  })
}

for (const [name, error] of Object.entries(errors)) if (typeof error === 'function') registerError(name, error)

/**
 * Builds an error from the plain object that the addon uses to describe it. Call this at the throw site, so that the
 * stack trace shows the caller.
 */
export function toError({ class: name, message, broker, fatal, stale, owned }: ErrorDescription): errors.CursusError {
  const errorClass = classes.get(name) ?? errors.CursusError
  const error = new errorClass(message, {
    broker,
    stale: stale && partitions(stale),
    owned: owned && partitions(owned),
  })
  // An error of any class is fatal if it has closed the consumer.
  if (fatal) Object.defineProperty(error, 'fatal', { value: true, configurable: true })
  Error.captureStackTrace(error, toError)
  return error
}

/** The outcome of an asynchronous addon call: its value, or the description of its error. */
export interface Settled {
  ok: boolean
  value: unknown
}

/**
 * The resolve functions of pending promises, by promise id. The map is stored on the addon, which is loaded only once,
 * so that it survives when a test runner reloads these modules.
 */
const SETTLERS = Symbol.for('cursus-consumer.settlers')
const shared = native as { [SETTLERS]?: Map<number, (settled: Settled) => void> }
const settlers = (shared[SETTLERS] ??= new Map())

function settlePromises(promises: number | number[], ok: boolean, value: unknown): void {
  const settled = { ok, value }
  for (const promise of typeof promises === 'number' ? [promises] : promises) {
    const settle = settlers.get(promise)
    settlers.delete(promise)
    settle?.(settled)
  }
}

native.connect(toError as (description: unknown) => Error, settlePromises, Buffer.allocUnsafeSlow.bind(Buffer))

/** Calls `listener` with the outcome of the asynchronous addon call that returned this promise id. */
export function onSettled(promise: number, listener: (settled: Settled) => void): void {
  settlers.set(promise, listener)
}

/**
 * Waits for the result of the asynchronous addon call that returned this promise id.
 *
 * Aborting the signal cancels the engine's work and rejects with the signal's reason.
 */
export async function awaitNative(promise: number, signal?: AbortSignal): Promise<unknown> {
  const { ok, value } = await new Promise<Settled>((settle, reject) => {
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
  if (ok) return value
  throw toError(value as ErrorDescription)
}
