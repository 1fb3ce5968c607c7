// The worker of piscina.mjs. It classifies its own errors, because their classes and codes are lost between threads.

import { pbkdf2Sync } from 'node:crypto'

import { isNetworkError, PermanentError, UnavailableError } from 'cursus-consumer'

async function work(text) {
  if (text === '') throw new PermanentError('the order is empty')
  return pbkdf2Sync(text, 'orders', 10_000, 8, 'sha256').toString('hex')
}

function kindOf(error) {
  if (error instanceof PermanentError) return 'permanent'
  if (error instanceof UnavailableError || isNetworkError(error)) return 'unavailable'
  return 'retryable'
}

export default async function run(text) {
  try {
    return { digest: await work(text) }
  } catch (error) {
    return { failure: { kind: kindOf(error), message: String(error?.message ?? error), stack: error?.stack } }
  }
}
