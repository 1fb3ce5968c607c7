/**
 * Recognises the errors with which HTTP and database clients report that their server is unreachable.
 *
 * @module
 */

import { orElse } from './causes.js'

const CODES = new Set<unknown>([
  // Sockets and DNS. axios reports its timeout as ECONNABORTED.
  'EADDRNOTAVAIL',
  'EAI_AGAIN',
  'ECONNABORTED',
  'ECONNREFUSED',
  'ECONNRESET',
  'EHOSTDOWN',
  'EHOSTUNREACH',
  'ENETDOWN',
  'ENETRESET',
  'ENETUNREACH',
  'ENOTFOUND', // The name of a stopped container does not resolve.
  'EPIPE',
  'ERR_SOCKET_CONNECTION_TIMEOUT',
  'ETIMEDOUT',
  // An invalid server certificate fails every record.
  'CERT_HAS_EXPIRED',
  'CERT_NOT_YET_VALID',
  'DEPTH_ZERO_SELF_SIGNED_CERT',
  'ERR_TLS_CERT_ALTNAME_INVALID',
  'SELF_SIGNED_CERT_IN_CHAIN',
  'UNABLE_TO_GET_ISSUER_CERT_LOCALLY',
  'UNABLE_TO_VERIFY_LEAF_SIGNATURE',
  // fetch.
  'UND_ERR_BODY_TIMEOUT',
  'UND_ERR_CONNECT_TIMEOUT',
  'UND_ERR_HEADERS_TIMEOUT',
  'UND_ERR_RES_CONTENT_LENGTH_MISMATCH',
  'UND_ERR_SOCKET',
  // PostgreSQL's connection exceptions, except 08P01, which a query with the wrong number of parameters causes.
  '08000',
  '08001',
  '08003',
  '08004',
  '08006',
  '08007',
  // PostgreSQL has no free connection, is stopping, has crashed, is starting, or has ended an idle session.
  '53300',
  '57P01',
  '57P02',
  '57P03',
  '57P05',
])

/** Errors that have no code of their own. Only a whole message matches, because others may quote a record. */
const MESSAGES = new Set<unknown>([
  // pg.
  'Client has encountered a connection error and is not queryable',
  'Connection terminated due to connection timeout',
  'Connection terminated unexpectedly',
  'Query read timeout',
  'timeout exceeded when trying to connect',
  'timeout expired',
  // axios.
  'stream has been aborted',
])

/** Bounds the search, because a getter can make a chain of causes endless. */
const MAX_ERRORS = 1_000

interface ErrorFields {
  readonly name?: unknown
  readonly message?: unknown
  readonly code?: unknown
  readonly syscall?: unknown
  readonly cause?: unknown
  readonly errors?: unknown
  readonly config?: { readonly signal?: AbortSignal }
}

/**
 * Whether an error says that a connection was refused, reset or closed, that a request timed out, that a host name
 * did not resolve, or that a server's certificate is invalid. It follows `cause` and the members of an
 * `AggregateError`, and never throws.
 *
 *     await consumer.run(handler, { unavailableOn: isNetworkError })
 *
 * It knows the errors of Node's sockets, `fetch`, axios and pg. It is false for an HTTP status, a malformed URL, an
 * SQL error and a cancelled handler call.
 */
export function isNetworkError(error: unknown): boolean {
  const errors = new Set([error])
  for (const next of errors) {
    const fields = Object(next) as ErrorFields
    if (orElse(() => matches(fields), false)) return true
    if (errors.size < MAX_ERRORS) for (const cause of orElse(() => causesOf(fields), [])) errors.add(cause)
  }
  return false
}

function matches({ name, message, code, syscall }: ErrorFields): boolean {
  const isSignalTimeout = name === 'TimeoutError' && code === DOMException.TIMEOUT_ERR
  const isMissingUnixSocket = code === 'ENOENT' && syscall === 'connect'
  return CODES.has(code) || MESSAGES.has(message) || isSignalTimeout || isMissingUnixSocket
}

function causesOf({ code, cause, errors, config }: ErrorFields): unknown[] {
  // axios does not pass on why its signal was aborted.
  if (code === 'ERR_CANCELED') return [cause, config?.signal?.reason]
  return Array.isArray(errors) ? [cause, ...(errors as unknown[])] : [cause]
}
