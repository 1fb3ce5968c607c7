/**
 * JSON forms for results that contain a `Map` or a `bigint`.
 *
 * @module
 */

function toJSON(this: object): object {
  const entries: [unknown, unknown][] = this instanceof Map ? [...this] : Object.entries(this)
  return Object.fromEntries(
    entries.map(([key, value]) => [String(key), typeof value === 'bigint' ? String(value) : value]),
  )
}

/**
 * Makes `JSON.stringify` write a `Map` as an object and its `bigint` values as strings. The method is not enumerable, so the value
 * still equals a plain `Map` or object.
 *
 * @internal
 */
export function withJson<T>(value: T): T {
  return typeof value === 'object' ? Object.defineProperty(value, 'toJSON', { value: toJSON }) : value
}
