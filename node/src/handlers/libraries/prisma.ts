/**
 * The errors of Prisma.
 *
 * @module
 */

import type { ErrorFields, Family } from './family.js'

/** The server is unreachable or silent, TLS failed, the connection closed, or the pool or the server has none free. */
const PRISMA_CODES = new Set<unknown>(['P1001', 'P1002', 'P1011', 'P1017', 'P2024', 'P2037'])

/**
 * Prisma 6 drops the code if a query opens the first connection, and has none for a restarting PostgreSQL. One line of
 * its message then starts with one of these. The lines before it quote the call.
 */
const PRISMA_MESSAGES = [
  /^Can't reach database server at /m,
  /^The database server (at \S+ )?was reached but timed out/m,
  /^Error opening a TLS connection: /m,
  /^Server has closed the connection/m,
  /^Timed out fetching a new connection from the connection pool/m,
  /^Too many database connections opened: /m,
  /^(Error in connector: )?Error querying the database: FATAL: the database system is /m,
]

/** The same failures as Prisma's driver adapters name them. A raw query has the code P2010 whatever its failure. */
const PRISMA_ADAPTER_KINDS = new Set<unknown>([
  'ConnectionClosed',
  'DatabaseNotReachable',
  'SocketTimeout',
  'TlsConnectionError',
  'TooManyConnections',
])

export const prisma: Family = {
  // The code P2028 also covers slow transactions.
  messages: ['Transaction API error: Unable to start a transaction in the given time.'],
  rules: [isPrismaOutage],
  wrapped: (error) => (error.name === 'PrismaClientKnownRequestError' ? [error.meta?.driverAdapterError] : undefined),
}

function isPrismaOutage(error: ErrorFields): boolean {
  const { name, message, cause } = error
  if (name === 'DriverAdapterError') return PRISMA_ADAPTER_KINDS.has((Object(cause) as ErrorFields).kind)
  // Another library's `errorCode` may be a getter that warns that it is deprecated.
  if (!String(name).startsWith('PrismaClient')) return false
  const code = error.code ?? error.errorCode
  const mayLackCode = name === 'PrismaClientInitializationError' || name === 'PrismaClientUnknownRequestError'
  if (mayLackCode && code === undefined) return PRISMA_MESSAGES.some((start) => start.test(String(message)))
  return PRISMA_CODES.has(code)
}
