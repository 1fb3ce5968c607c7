/**
 * The errors of nodemailer.
 *
 * @module
 */

import { SMTP_OUTAGES } from '../../generated/error-codes.js'
import { type ErrorFields, type Family, membersOf } from './family.js'

/** nodemailer replaces a socket's code with one of these. */
const NODEMAILER_CODES = new Set<unknown>(['ECONNECTION', 'EDNS', 'ESOCKET', 'ETLS'])

const SMTP_FIRST_REJECTION = 500

export const smtp: Family = {
  messages: [
    // nodemailer 6.
    'Reached maximum number of retries after connection was closed',
    'Unexpected socket close',
  ],
  rules: [isSmtpOutage],
}

/** A server may reject a message and then close the connection, so its reply takes precedence over the code. */
function isSmtpOutage(error: ErrorFields): boolean {
  const { code, command, rejectedErrors } = error
  // Another library's `responseCode` may be a getter that warns that it is deprecated.
  if (typeof command !== 'string' && !NODEMAILER_CODES.has(code)) return false
  const { responseCode } = error
  // The error has only the reply to the last recipient, which may be "too many errors".
  if (membersOf(rejectedErrors).some((rejected) => Number(rejected.responseCode) >= SMTP_FIRST_REJECTION)) return false
  if (responseCode === undefined) return NODEMAILER_CODES.has(code)
  return SMTP_OUTAGES.includes(responseCode) && typeof command === 'string'
}
