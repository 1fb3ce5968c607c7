/**
 * Lets an error classify itself, as `PermanentError` and `UnavailableError` do.
 *
 * @module
 */

import type { native } from '../engine/engine.js'
import { orElse } from './causes.js'

/** The method by which an error classifies itself. Every copy of this package uses the same symbol. */
export const RETRY = Symbol.for('cursus-consumer.retry')

/** @internal */
export type Retry = Pick<native.FailureArg, 'permanent' | 'unavailable' | 'suspectsOutage' | 'retryAfterMs'>

/** Returns how an error classifies itself, if it does. @internal */
export function ownRetry(error: unknown): Retry | undefined {
  return orElse(() => (Object(error) as { [RETRY]?: () => Retry })[RETRY]?.(), undefined)
}
