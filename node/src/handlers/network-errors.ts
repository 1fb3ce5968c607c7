/**
 * Recognises the errors with which HTTP and database clients report that their server is unreachable. This module walks
 * over an error's causes. Each family of libraries has its rules in `libraries`.
 *
 * @module
 */

import { groupedErrors, orElse } from './causes.js'
import { heldErrors } from './held-errors.js'
import type { ErrorFields } from './libraries/family.js'
import { FAMILIES } from './libraries/index.js'
import { ownRetry } from './retry.js'

const CODES = new Set<unknown>(FAMILIES.flatMap((family) => family.codes ?? []))
const NAMES = new Set<unknown>(FAMILIES.flatMap((family) => family.names ?? []))
const MESSAGES = new Set(FAMILIES.flatMap((family) => family.messages ?? []))
const OUTAGE_RULES = [isListed, ...FAMILIES.flatMap((family) => family.rules ?? [])]
const RECORD_RULES = FAMILIES.flatMap((family) => family.blamesRecord ?? [])

/** Bounds the search, because a getter can make a chain of causes endless. */
const MAX_ERRORS = 1_000

/**
 * Whether an error says that a connection was refused, reset or closed, that a request timed out, that a host name
 * did not resolve, or that a server's certificate is invalid. It follows `cause`, the members of an
 * `AggregateError` or a `SuppressedError`, and the fields of an error whose `cause` is no error. It never throws.
 *
 * A run with `deadLetterTopic` or `onFailure` waits for these errors by default. To make any other run wait:
 *
 *     await consumer.run(handler, { unavailableOn: isNetworkError })
 *
 * It knows the errors of Node's sockets, `fetch`, axios, gRPC, pg, postgres.js, knex, drizzle, mysql2, Sequelize,
 * Prisma, ioredis, node-redis, MongoDB, mongoose, Elasticsearch and nodemailer. These count too: the timeout of a
 * connection pool, a database that restarts or has reached a connection limit or quota, MongoDB's change of primary,
 * and a mail server's reply 421.
 *
 * It is false for:
 *
 * - Any HTTP status, and any gRPC status but `UNAVAILABLE`.
 * - A malformed URL or header, a constraint violation or a statement timeout.
 * - A write to a former primary that is now read-only: MySQL's 1290 and PostgreSQL's 25006.
 * - The timeout of a synchronous child process, and a bare `EPIPE`, which may come from a child process.
 * - Any other SMTP reply, and a closed connection if the error shows that a 5xx reply refused the message first.
 * - A cancelled handler call, and a `PermanentError` from the body of a `using` block, whatever its disposers throw.
 */
export function isNetworkError(error: unknown): boolean {
  return includesNetworkError(withCauses(error, suppressesPermanentError))
}

/** Like {@link isNetworkError}, for the result of {@link withCauses}. @internal */
export function includesNetworkError(errors: unknown[]): boolean {
  const includes = (rule: (fields: ErrorFields) => boolean) =>
    errors.some((next) => orElse(() => rule(Object(next) as ErrorFields), false))
  return OUTAGE_RULES.some(includes) && !RECORD_RULES.some(includes)
}

/** Returns an error, and then each value that may have caused it, except behind an error that hides them. @internal */
export function withCauses(error: unknown, hidesCauses?: (error: unknown) => boolean): unknown[] {
  const errors = new Set([error])
  for (const next of errors) {
    if (errors.size >= MAX_ERRORS) break
    if (orElse(() => hidesCauses?.(next), false)) continue
    for (const cause of orElse(() => causesOf(Object(next) as ErrorFields), [])) errors.add(cause)
    for (const held of orElse(() => heldErrors(next), [])) errors.add(held)
  }
  return [...errors]
}

/** Each disposer that fails wraps the error before it, so the innermost one comes from the block's body. @internal */
export function suppressesPermanentError(error: unknown): boolean {
  let current = error
  for (let depth = 0; depth < MAX_ERRORS; depth += 1) {
    const { name, suppressed } = Object(current) as { name?: unknown; suppressed?: unknown }
    if (name !== 'SuppressedError') return false
    if (ownRetry(suppressed)?.permanent === true) return true
    current = suppressed
  }
  return false
}

function isListed({ name, message, code }: ErrorFields): boolean {
  return CODES.has(code) || NAMES.has(name) || MESSAGES.has(String(message).replace(/ \d+ms /, ' Nms '))
}

function causesOf(error: ErrorFields): unknown[] {
  const { cause } = error
  for (const family of FAMILIES) {
    const wrapped = family.wrapped?.(error)
    if (wrapped !== undefined) return [cause, ...wrapped]
  }
  return [cause, ...groupedErrors(error)]
}
