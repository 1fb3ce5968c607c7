/**
 * Finds the errors that a library keeps in a field of its own, instead of in `cause`.
 *
 * @module
 */

import { isError } from '../base/partition.js'
import { issuesOf } from './issues.js'
import type { ErrorFields } from './libraries/family.js'
import { statusOf } from './status.js'

/** The classes of bad data, in JavaScript and in any validator. */
const RECORD_NAMES = /^(Assertion|Range|Reference|Syntax|Type|URI|\w*Validation)Error$/

/** Returns the errors in an error's own fields. It calls no getter to find them, because a getter may have effects. */
export function heldErrors(error: unknown): unknown[] {
  if (!isError(error)) return []
  // Beside an explicit cause, a field may hold the error of an earlier attempt, such as one on another server.
  if (isError(error.cause)) return []
  const fields = Object.values(Object.getOwnPropertyDescriptors(error))
  const held = fields.map(({ value }): unknown => value).filter(isError)
  return held.length === 0 || isOwnFailure(error) ? [] : held
}

/** An error of bad data may hold an earlier attempt's outage, which does not excuse it. */
function isOwnFailure(error: Error): boolean {
  const { name, code, severity, sqlState } = error as ErrorFields
  const status = statusOf(error) ?? 0
  const isRejectedRequest = status >= 400 && status < 500
  const isRejectedStatement = sqlState !== undefined || severity === 'ERROR'
  const isBadData = RECORD_NAMES.test(String(name)) || issuesOf(error).length > 0
  return isRejectedRequest || isRejectedStatement || isBadData || code === 'ENOENT'
}
