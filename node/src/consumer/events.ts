/**
 * Warns about listeners for events that a consumer never emits.
 *
 * @module
 */

import { warnOnce } from '../base/options.js'

const EVENTS = ['assigned', 'revoked', 'lost', 'state']

/** Any emitter may have listeners for these. Node's `events.once` and `events.on` add one for `error` by themselves. */
const STANDARD_EVENTS = ['newListener', 'removeListener', 'error']

/** What to do instead of listening for the events of other client libraries. */
const REMEDIES: [event: RegExp, remedy: string][] = [
  [/crash|error|fail/i, "catch the rejection of run, poll or the loop, or listen for 'state' and read fatalError"],
  [/rebalanc|join/i, "listen for 'assigned' and 'revoked'"],
  [/connect|ready|stop|close|^end$/i, "listen for 'state'"],
  [/data|message|record|batch/i, 'receive records with run or for await'],
]

export function warnOfUnknownEvent(event: unknown): void {
  if (typeof event === 'symbol') return
  const name = String(event)
  if (EVENTS.includes(name) || STANDARD_EVENTS.includes(name)) return
  const similar = EVENTS.find((known) => isSimilar(name.toLowerCase(), known))
  const remedy = similar ? `listen for '${similar}'` : REMEDIES.find(([pattern]) => pattern.test(name))?.[1]
  warnOnce(`a consumer never emits '${name}'${remedy ? `: ${remedy}` : ''}. Its events are ${EVENTS.join(', ')}`)
}

/** Whether `name` contains `known`, or differs from it only in one stretch of at most two letters. */
function isSimilar(name: string, known: string): boolean {
  const shorter = Math.min(name.length, known.length)
  let [start, end] = [0, 0]
  while (start < shorter && name[start] === known[start]) start += 1
  while (start + end < shorter && name.at(-1 - end) === known.at(-1 - end)) end += 1
  return name.includes(known) || Math.max(name.length, known.length) - start - end <= 2
}
