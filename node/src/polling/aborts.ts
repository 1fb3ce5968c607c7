/**
 * Recognises the errors of code that honours an abort signal.
 *
 * @module
 */

/** How many errors of a chain of causes are examined. A chain may be circular. */
const MAX_CHAIN = 8

/** Whether the signal has aborted, and `error` or one of its causes is its reason or a library's error for an abort. */
export function isCausedByAbort(error: unknown, signal: AbortSignal | undefined): boolean {
  if (signal?.aborted !== true) return false
  let link = error
  try {
    for (let i = 0; i < MAX_CHAIN; i += 1) {
      const { name, code, cause } = Object(link) as NodeJS.ErrnoException
      // Axios uses that code instead of the standard name.
      if (link === signal.reason || name === 'AbortError' || code === 'ERR_CANCELED') return true
      link = cause
    }
  } catch {
    // Any property of a thrown value may be a getter that throws.
  }
  return false
}
