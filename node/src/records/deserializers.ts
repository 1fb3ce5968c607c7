/**
 * The application's key and value deserializers.
 *
 * @module
 */

import { checkFunction } from '../base/options.js'

/**
 * Functions that convert keys and values, and determine the types of `record.key` and `record.value`.
 *
 * A deserializer runs when `record.key` or `record.value` is first read, so its exception affects only that record.
 * `keyBytes` and `valueBytes` remain available.
 */
export interface Deserializers<K = Buffer, V = Buffer> {
  /** Converts a key. For a record without a key, it receives an empty buffer. */
  readonly keyDeserializer?: ((key: Buffer) => K) | undefined
  /** Converts a value. */
  readonly valueDeserializer?: ((value: Buffer) => V) | undefined
}

/** Validates and copies the deserializers of an options object. Returns `undefined` if it has none. @internal */
export function deserializersOf<K, V>(options: Deserializers<K, V>): Deserializers<K, V> | undefined {
  const { keyDeserializer, valueDeserializer } = options
  if (keyDeserializer !== undefined) checkFunction('keyDeserializer', keyDeserializer)
  if (valueDeserializer !== undefined) checkFunction('valueDeserializer', valueDeserializer)
  return (keyDeserializer ?? valueDeserializer) && { keyDeserializer, valueDeserializer }
}
