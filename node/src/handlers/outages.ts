/**
 * Recognises the unclassified errors that look like an outage. The engine waits for those if the run has a destination
 * for failed records.
 *
 * @module
 */

import { constants } from 'node:os'

import { POSTGRESQL_FULL_DISK } from '../generated/error-codes.js'
import { orElse } from './causes.js'
import type { ErrorFields } from './libraries/family.js'
import { includesNetworkError, suppressesPermanentError, withCauses } from './network-errors.js'

const FULL_DISK_CODES = new Set<unknown>(['ENOSPC', 'EDQUOT', 'SQLITE_FULL', ...POSTGRESQL_FULL_DISK])
/** The number of SQLITE_FULL, which `node:sqlite` gives instead of the name. */
const SQLITE_FULL = 13
const BUSY_STATUSES = new Set<unknown>([429, 502, 503, 504, 529])
/** The fields in which clients keep a response, such as `response`, `$response` and `httpResponse`. */
const RESPONSE_FIELD = /^res$|response$/i
const HTTP_CLASS = /http|fetch|axios/i

/**
 * Whether an error or one of its causes is a network error, a full disk or the reply of a busy HTTP server. A cause
 * that `isClassified` accepts does not count, and neither do its own causes.
 */
export function looksLikeOutage(error: unknown, isClassified: (cause: unknown) => boolean): boolean {
  // `isClassified` runs the application's predicates, so ask it only if its answer matters.
  if (!includesOutage(withCauses(error))) return false
  const isHidden = (link: unknown) => link !== error && link !== undefined && link !== null && isClassified(link)
  const links = withCauses(error, (link) => suppressesPermanentError(link) || isHidden(link))
  return includesOutage(links.filter((link) => !isHidden(link)))
}

function includesOutage(links: unknown[]): boolean {
  if (includesNetworkError(links)) return true
  const errors = links.map((link) => Object(link) as ErrorFields)
  return errors.some((error) => orElse(() => isFullDisk(error) || isBusyServer(error), false))
}

function isFullDisk(error: ErrorFields): boolean {
  const { code, errno, syscall } = error
  if (FULL_DISK_CODES.has(code)) return true
  if (code === 'ERR_SQLITE_ERROR') return (error as { errcode?: unknown }).errcode === SQLITE_FULL
  // Node has no name for EDQUOT, and reports it as an unknown system error.
  return typeof syscall === 'string' && errno === -constants.errno.EDQUOT
}

/** Other protocols and applications use the same numbers, so a status counts only with a further sign of HTTP. */
function isBusyServer(error: object): boolean {
  if (responsesOf(error).some(hasBusyStatus)) return true
  return hasBusyStatus(error) && (hasHeaders(error) || hasHttpClass(error))
}

/** Calls no getter, because a getter may warn that it is deprecated. */
function responsesOf(error: object): unknown[] {
  const fields = Object.entries(Object.getOwnPropertyDescriptors(error))
  return fields.filter(([name]) => RESPONSE_FIELD.test(name)).map(([, { value }]): unknown => value)
}

function hasBusyStatus(value: unknown): boolean {
  const { status, statusCode } = Object(value) as { status?: unknown; statusCode?: unknown }
  return BUSY_STATUSES.has(status) || BUSY_STATUSES.has(statusCode)
}

function hasHeaders({ headers }: { headers?: unknown }): boolean {
  return typeof headers === 'object' && headers !== null
}

function hasHttpClass(error: object): boolean {
  if (HTTP_CLASS.test(String((error as ErrorFields).name))) return true
  for (let type: unknown = error.constructor; typeof type === 'function'; type = Object.getPrototypeOf(type)) {
    if (HTTP_CLASS.test(type.name)) return true
  }
  return false
}
