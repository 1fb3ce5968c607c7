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
import type { Retry } from './retry.js'

const FULL_DISK_CODES = new Set<unknown>(['ENOSPC', 'EDQUOT', ...POSTGRESQL_FULL_DISK])
/** The message of SQLITE_BUSY is "database is locked". An extended code's name starts with that of its primary one. */
const SQLITE_OUTAGE_NAME = /^SQLITE_(BUSY|FULL)/
/** The numbers of those codes, which `node:sqlite` gives instead of the names. */
const SQLITE_OUTAGES = new Set([5, 13])
const BUSY_STATUSES = new Set<unknown>([429, 502, 503, 504, 529])
/** The fields in which clients keep a response, such as `response`, `$response` and `httpResponse`. */
const RESPONSE_FIELD = /^res$|response$/i
const HTTP_CLASS = /http|fetch|axios/i

/**
 * Suspects an outage if an error or one of its causes is a network error, a full disk, a locked SQLite database or
 * the reply of a busy HTTP server. A cause that `isClassified` accepts does not count, and neither do its own causes.
 *
 * @internal
 */
export function suspectOutage(error: unknown, isClassified: (cause: unknown) => boolean): Retry {
  // `isClassified` runs the application's predicates, so ask it only if its answer matters.
  if (!includesOutage(withCauses(error))) return {}
  const isHidden = (link: unknown) => link !== error && link !== undefined && link !== null && isClassified(link)
  const links = withCauses(error, (link) => suppressesPermanentError(link) || isHidden(link))
  const visible = links.filter((link) => !isHidden(link))
  if (!includesOutage(visible)) return {}

  const delays = visible.map((link) => orElse(() => retryAfterMs(Object(link) as object), 0))
  const longest = delays.reduce((first, second) => Math.max(first, second), 0)
  return longest > 0 ? { suspectsOutage: true, retryAfterMs: longest } : { suspectsOutage: true }
}

/** Returns the delay that a busy server asks for in its `Retry-After` header, or 0 if there is no usable one. */
function retryAfterMs(error: object): number {
  if (!isBusyServer(error)) return 0
  const replies = [...responsesOf(error), error]
  const header = replies.map(retryAfterHeader).find((value) => value !== undefined && value !== null)
  // eslint-disable-next-line @typescript-eslint/no-base-to-string -- an unusable value gives no delay
  const text = String(header)
  const seconds = Number(text)
  const delayMs = Number.isNaN(seconds) ? Date.parse(text) - Date.now() : seconds * 1000
  return Number.isFinite(delayMs) && delayMs > 0 ? delayMs : 0
}

function retryAfterHeader(reply: unknown): unknown {
  const { headers } = Object(reply) as { headers?: unknown }
  const fields = Object(headers) as { get?: (name: string) => unknown }
  if (typeof fields.get === 'function') return fields.get('retry-after')
  return Object.entries(fields).find(([name]) => name.toLowerCase() === 'retry-after')?.[1]
}

function includesOutage(links: unknown[]): boolean {
  if (includesNetworkError(links)) return true
  const errors = links.map((link) => Object(link) as ErrorFields)
  return errors.some((error) => orElse(() => isFullDisk(error) || isSqliteOutage(error) || isBusyServer(error), false))
}

function isFullDisk(error: ErrorFields): boolean {
  const { code, errno, syscall } = error
  if (FULL_DISK_CODES.has(code)) return true
  // Node has no name for EDQUOT, and reports it as an unknown system error.
  return typeof syscall === 'string' && errno === -constants.errno.EDQUOT
}

function isSqliteOutage({ code, errcode }: ErrorFields & { errcode?: unknown }): boolean {
  // An extended code's number has the primary one in its lowest byte.
  if (code === 'ERR_SQLITE_ERROR') return SQLITE_OUTAGES.has(Number(errcode) & 0xff)
  return typeof code === 'string' && SQLITE_OUTAGE_NAME.test(code)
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
