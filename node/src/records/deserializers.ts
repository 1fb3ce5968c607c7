/**
 * The application's key and value deserializers.
 *
 * @module
 */

import { checkFunction } from '../base/options.js'

/** The functions of {@link Deserializers}, whichever types they give. */
export interface OptionalDeserializers<K, V> {
  /** Converts a key. For a record without a key, it receives an empty buffer. */
  readonly keyDeserializer?: ((key: Buffer) => K) | undefined
  /** Converts a value. */
  readonly valueDeserializer?: ((value: Buffer) => V) | undefined
}

/**
 * Functions that convert keys and values, and determine the types of `record.key` and `record.value`. Each is required
 * unless its type accepts a `Buffer`.
 *
 * A deserializer runs when `record.key` or `record.value` is first read, so its exception affects only that record.
 * `keyBytes` and `valueBytes` remain available.
 */
export type Deserializers<K = Buffer, V = Buffer> = OptionalDeserializers<K, V> &
  ([Buffer] extends [K] ? unknown : { readonly keyDeserializer: (key: Buffer) => K }) &
  ([Buffer] extends [V] ? unknown : { readonly valueDeserializer: (value: Buffer) => V })

/** Validates and copies the deserializers of an options object. Returns `undefined` if it has none. @internal */
export function deserializersOf(options: Deserializers<unknown, unknown>): Deserializers<unknown, unknown> | undefined {
  const { keyDeserializer, valueDeserializer } = options
  if (keyDeserializer !== undefined) checkFunction('keyDeserializer', keyDeserializer)
  if (valueDeserializer !== undefined) checkFunction('valueDeserializer', valueDeserializer)
  return (keyDeserializer ?? valueDeserializer) && { keyDeserializer, valueDeserializer }
}
