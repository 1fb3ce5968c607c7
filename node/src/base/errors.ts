/**
 * The error classes: one subclass of {@link CursusError} per error code. `handlers/failures.ts` has those of handlers.
 *
 * @module
 */

import { CursusError, type CursusErrorOptions, type Traits } from './base-errors.js'
import type { TopicPartition } from './partition.js'

export * from './base-errors.js'

/**
 * The base class of the errors after which the consumer is still usable, and a retry may succeed. A loop that polls
 * again after these errors survives rebalances and broker outages.
 */
export class RetryableError extends CursusError {
  /** Always true. */
  override get retryable(): boolean {
    return true
  }
}

/** The call is not allowed in the consumer's current state. */
export class InvalidStateError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 3 }
  override readonly code = 'ERR_INVALID_STATE'
}

/** The consumer is closed, or was closed while the call waited. */
export class ClosedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 4 }
  override readonly code = 'ERR_CLOSED'
}

/** The constructor options of errors that list revoked partitions. */
export interface StaleErrorOptions extends CursusErrorOptions {
  /** The revoked partitions. */
  readonly stale?: readonly TopicPartition[] | undefined
  /** Partitions that were not revoked. */
  readonly owned?: readonly TopicPartition[] | undefined
}

/**
 * The partitions were revoked, or a rebalance is in progress. Poll again to continue.
 *
 * `poll` fails with this error once after each rebalance. `commit` fails with it for records that were read before
 * their partition was revoked, and then commits nothing. Calls such as `seek` and `pause` fail with it for a partition
 * that was just revoked.
 */
export class RebalancingError extends RetryableError {
  /** @internal */
  static override readonly traits: Traits = { number: 5 }
  override readonly code = 'ERR_REBALANCING'
  /**
   * The revoked partitions, including any that were assigned to this consumer again. Records that were read from them
   * before the rebalance cannot be committed. Only these partitions are delivered again, so keep any unprocessed
   * records of the others.
   */
  readonly stale: readonly TopicPartition[]
  /**
   * Partitions that were not revoked: for `poll`, all of them, and for a call such as `commit`, those that it named. It
   * may be empty even if some remain. To select the records that can still be committed, use {@link Consumer.owned}.
   */
  readonly owned: readonly TopicPartition[]

  constructor(message?: string, options: StaleErrorOptions = {}) {
    super(message, options)
    this.stale = options.stale ?? []
    this.owned = options.owned ?? []
  }
}

/** The call timed out. For `commit`, nothing was sent. For `start`, the consumer keeps retrying in the background. */
export class TimedOutError extends RetryableError {
  /** @internal */
  static override readonly traits: Traits = { number: 6 }
  override readonly code = 'ERR_TIMED_OUT'
}

/**
 * The broker did not respond to this commit, or to an earlier commit of the same offsets. The offsets may have been
 * committed fully, partly or not at all.
 */
export class CommitOutcomeUnknownError extends RetryableError {
  /** @internal */
  static override readonly traits: Traits = { number: 7 }
  override readonly code = 'ERR_COMMIT_OUTCOME_UNKNOWN'
}

/** A commit's offset is below the committed offset. Nothing was changed. */
export class OffsetRegressionError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 8 }
  override readonly code = 'ERR_OFFSET_REGRESSION'
}

/** No broker could be reached. */
export class UnreachableError extends RetryableError {
  /** @internal */
  static override readonly traits: Traits = { number: 9 }
  override readonly code = 'ERR_UNREACHABLE'
}

/** The topic does not exist on any reachable broker. */
export class UnknownTopicError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 10, fatal: true }
  override readonly code = 'ERR_UNKNOWN_TOPIC'
}

/** The group's topics or protocol differ from this consumer's, or `requireExistingGroup` found no such group. */
export class GroupTopicMismatchError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 11, fatal: true }
  override readonly code = 'ERR_GROUP_TOPIC_MISMATCH'
}

/** The broker requires credentials, or rejected those given. */
export class AuthenticationError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 12, fatal: true }
  override readonly code = 'ERR_AUTHENTICATION'
}

/** The principal is not authorized for this operation. */
export class AuthorizationError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 13, fatal: true }
  override readonly code = 'ERR_AUTHORIZATION'
}

/** A record exceeds the protocol's maximum frame size and cannot be fetched. */
export class RecordTooLargeError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 14, fatal: true }
  override readonly code = 'ERR_RECORD_TOO_LARGE'
}

/** The broker returned an error that no other error class covers, or rejected a lookup such as `committed`. */
export class BrokerResponseError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 15 }
  override readonly code = 'ERR_BROKER'
}

/** An object was used after a fork. Node never throws it; it exists for parity with the other languages. */
export class ForkedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 17 }
  override readonly code = 'ERR_FORKED'
}

/** A bug in this library. Please report it. */
export class InternalError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 18 }
  override readonly code = 'ERR_INTERNAL'
}

/**
 * The application did not poll within `maxPollIntervalMs`, so the consumer left its group.
 *
 * This error is thrown once, by `poll` or an iteration. Poll again to rejoin.
 */
export class MaxPollIntervalError extends RetryableError {
  /** @internal */
  static override readonly traits: Traits = { number: 19 }
  override readonly code = 'ERR_MAX_POLL_INTERVAL'
  /** The partitions that the consumer lost. Their uncommitted records are redelivered. */
  readonly stale: readonly TopicPartition[]

  constructor(message?: string, options: StaleErrorOptions = {}) {
    super(message, options)
    this.stale = options.stale ?? []
  }
}

/**
 * With `autoOffsetReset: 'error'`: a partition has no committed offset, or its position is not in the log. In the
 * latter case, its next record was deleted, the position is past the log end, or the topic was recreated.
 * With any setting, a run with checkpoints rejects with it if the log does not match a stored checkpoint.
 */
export class OffsetGapError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 20, fatal: true }
  override readonly code = 'ERR_OFFSET_GAP'
}

/**
 * The TLS handshake failed in a way that a retry cannot fix. The message states the problem.
 *
 * For example, the broker's or the client's certificate is expired, untrusted or issued for another name, or the two
 * sides have no TLS version in common.
 */
export class TlsError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 21, fatal: true }
  override readonly code = 'ERR_TLS'
}

/**
 * The brokers lack a feature that the settings require, or use a record version, group protocol or limit that this
 * client does not support.
 */
export class UnsupportedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 22, fatal: true }
  override readonly code = 'ERR_UNSUPPORTED'
}
