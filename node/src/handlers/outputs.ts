/**
 * Outputs: the results of a handler, which its run writes to `outputTopic`.
 *
 * @module
 */

import { types } from 'node:util'

import { checkNames } from '../base/options.js'
import { isPlainObject, typeName } from '../base/partition.js'
import type { native } from '../engine/engine.js'
import { isThenable } from '../polling/results.js'
import { PermanentError } from './failures.js'

/** The options of the {@link Output} constructor. `null` counts as omitted, and text is written as UTF-8. */
export interface OutputOptions {
  /**
   * The key, which chooses the partition. By default, an output of `run` has its record's key, and one of `runBatches`
   * has none. An empty key writes none.
   */
  readonly key?: string | Uint8Array | null | undefined
  /** One of the topics in `outputTopic`, by default the first. Any other topic ends the run. */
  readonly topic?: string | null | undefined
  /** The event type, which a reader finds in {@link Record.details}. It is not inherited from the input. */
  readonly eventType?: string | null | undefined
  /** The metadata, which a reader finds in {@link Record.details}. It is not inherited from the input. */
  readonly metadata?: string | Uint8Array | null | undefined
}

/**
 * A record for a handler to return, if it needs its own key, topic, event type or metadata:
 *
 *     return new Output(JSON.stringify(order), { key: order.customer, topic: 'orders.large' })
 *
 * It is frozen, and has its own copy of any bytes. Text stays text, so a test can compare outputs with deep equality.
 * Returning one in a run without `outputTopic` ends that run with `InvalidArgumentError`.
 */
export class Output {
  /** The payload. An empty one is written too. */
  readonly value: string | Buffer
  /** The key, or `undefined` for the default. */
  readonly key: string | Buffer | undefined
  /** The topic, or `undefined` for the first in `outputTopic`. */
  readonly topic: string | undefined
  /** The event type, if any. */
  readonly eventType: string | undefined
  /** The metadata, if any. */
  readonly metadata: string | Buffer | undefined
  /** Keeps the compiler from accepting a plain object with the same fields, which a run refuses. */
  declare private readonly brand: never

  /** @throws {TypeError} for an unknown option, or an argument of the wrong type. */
  constructor(value: string | Uint8Array, options: OutputOptions = {}) {
    checkNames(options, 'key', 'topic', 'eventType', 'metadata')
    const { key, topic, eventType, metadata } = options
    this.value = textOrCopy('value', value)
    this.key = key == null ? undefined : textOrCopy('key', key)
    this.topic = optionalText('topic', topic)
    this.eventType = optionalText('eventType', eventType)
    this.metadata = metadata == null ? undefined : textOrCopy('metadata', metadata)
    Object.freeze(this)
  }
}

/** Marks the prototype of `Output` in every copy of this package, which test runners create when they reset modules. */
const BRAND = Symbol.for('cursus-consumer.output')
Object.defineProperty(Output.prototype, BRAND, { value: true })

function isOutput(value: unknown): value is Output {
  if (typeof value !== 'object' || value === null) return false
  // Asking the prototype runs no getter of the application's result.
  return (Object.getPrototypeOf(value) as { [BRAND]?: true } | null)?.[BRAND] === true
}

function textOrCopy(name: string, input: unknown): string | Buffer {
  if (typeof input === 'string') return input
  if (types.isUint8Array(input)) return Buffer.from(input)
  const conversion = isThenable(input) ? ': await it' : ': convert it, for example with JSON.stringify'
  const remedy = input == null ? '' : conversion
  throw new TypeError(`an output's ${name} must be a string, a Buffer or a Uint8Array, not ${typeName(input)}${remedy}`)
}

function optionalText(name: string, input: unknown): string | undefined {
  if (input == null) return undefined
  if (typeof input === 'string') return input
  throw new TypeError(`an output's ${name} must be a string, not ${typeName(input)}`)
}

/** One output of a handler: a value as text or bytes, or an {@link Output}. The other types write nothing. */
// eslint-disable-next-line @typescript-eslint/no-invalid-void-type -- a handler may return the result of a void function
export type OptionalOutput = string | Uint8Array | Output | null | undefined | void

/** What a handler may return in a run with `outputTopic`. */
export type Outputs = OptionalOutput | readonly OptionalOutput[]

/** Why a handler's result cannot be written. It names types and never values, which may be sensitive. @internal */
export interface WrongResult {
  readonly found: string
  readonly remedy: string
}

/** @internal */
export const LAZY_RESULT: WrongResult = {
  found: 'a generator, an iterator or an observable',
  remedy: 'collect its outputs in an array, for example with Array.from or Array.fromAsync',
}

function isOptionalOutput(value: unknown): value is OptionalOutput {
  return typeof value === 'string' || value == null || isOutput(value) || types.isUint8Array(value)
}

/** Returns `undefined` if the result is of the type {@link Outputs}. @internal */
export function findWrongResult(result: unknown): WrongResult | undefined {
  if (!Array.isArray(result)) return isOptionalOutput(result) ? undefined : describe(result)
  for (const item of result as unknown[]) {
    if (isOptionalOutput(item)) continue
    const { found, remedy } = describe(item)
    return { found: `an array that contains ${found}`, remedy }
  }
  return undefined
}

function describe(value: unknown): WrongResult {
  if (Array.isArray(value)) return { found: 'another array', remedy: 'flatten it with flat or flatMap' }
  if (isThenable(value)) return { found: 'a promise', remedy: 'pass the array to Promise.all, and return that' }
  if (typeof value === 'boolean') {
    return { found: 'a boolean', remedy: 'a filter returns the value to keep it, and undefined to drop it' }
  }
  if (types.isAnyArrayBuffer(value)) return { found: typeName(value), remedy: 'wrap it with Buffer.from' }
  if (types.isSet(value)) return { found: typeName(value), remedy: 'convert it with Array.from' }
  return {
    found: isPlainObject(value) ? 'a plain object' : typeName(value),
    remedy:
      'return a string, a Buffer, an Output, an array of those, or nothing. Convert other values with ' +
      'JSON.stringify, and set a key or a topic with new Output(value, { key, topic })',
  }
}

/** Returns true for an `Output`, and for an array that starts with one. @internal */
export function startsWithOutput(result: object): boolean {
  return isOutput(Array.isArray(result) ? result[0] : result)
}

/** Copies the buffers in a result, for a wrapper that lets other calls run before it passes the result on. @internal */
export function withOwnBytes(result: unknown): unknown {
  const own = (item: unknown) => (types.isUint8Array(item) ? Buffer.from(item) : item)
  return Array.isArray(result) && result.some(types.isUint8Array) ? Array.from(result, own) : own(result)
}

/** The addon's function that copies an output to the current call of the job in a slot. @internal */
export type AddOutput = ReturnType<native.Runner['addOutputFunction']>

/** Throws `PermanentError` for text that UTF-8 cannot encode. @internal */
export function addOutputs(add: AddOutput, slot: number, result: Outputs): void {
  if (Array.isArray(result)) {
    for (const item of result as readonly OptionalOutput[]) addOutputs(add, slot, item)
  } else if (isOutput(result)) {
    const { value, key, topic, eventType, metadata } = result
    checkUnicode('value', value)
    checkUnicode('key', key)
    checkUnicode('event type', eventType)
    checkUnicode('metadata', metadata)
    add(slot, value, key, topic, eventType, metadata)
  } else if (result != null) {
    checkUnicode('value', result)
    add(slot, result as string | Uint8Array)
  }
}

/** Node would silently write U+FFFD in place of a lone surrogate. */
function checkUnicode(name: string, field: unknown): void {
  if (typeof field !== 'string' || field.isWellFormed()) return
  throw new PermanentError(
    `an output's ${name} is not valid Unicode, because it contains a lone surrogate: ` +
      'cut text only between whole characters, or repair it with toWellFormed',
  )
}
