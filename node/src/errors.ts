/**
 * The errors: one class for each row of the engine's table, all of them a {@link CursusError}.
 *
 * @module
 */

import type { TopicPartition } from './partition.js'

/** What a broker answered, where that caused an error. */
export interface BrokerFailure {
  /** The broker's own code: `GEN_MISMATCH`, `topic_not_found`, … */
  readonly code: string
  /** Its broad kind, where the broker said one: `authorization`, `fencing`, `not_found`, … */
  readonly class: string | undefined
  /** The broker's opinion, where it said one. The error's own `retryable` is the better one. */
  readonly retryable: boolean | undefined
  /** What else it said, by name. */
  readonly fields: Readonly<Record<string, string>> | undefined
}

/** What an error may be made with. */
export interface CursusErrorOptions {
  /** The broker's answer, where one caused this. */
  readonly broker?: BrokerFailure | undefined
  /** What caused this. Where a broker did, it is `broker`. */
  readonly cause?: unknown
}

/** What all errors of a class have in common. @internal */
export interface Traits {
  readonly number: number
  readonly retryable?: true
  readonly fatal?: true
}

/** Whatever this package throws, wrong types of arguments aside: those are a `TypeError`. */
export class CursusError extends Error {
  /** @internal */
  static readonly traits: Traits = { number: 0 }
  /** The error's stable name, the same in every language. */
  readonly code: string = 'ERR_CURSUS'
  /** The broker's answer, where one caused this. */
  declare readonly broker: BrokerFailure | undefined

  constructor(message?: string, options: CursusErrorOptions = {}) {
    const cause = options.broker ?? options.cause
    super(message, cause === undefined ? undefined : { cause })
    // Where it is printed, it stands there as the cause.
    Object.defineProperty(this, 'broker', { value: options.broker, enumerable: false })
    // Test runners and loggers copy an error's own properties, and some assign its name.
    Object.defineProperty(this, 'name', { value: this.name, writable: true, configurable: true })
  }

  override get name(): string {
    return this.constructor.name
  }

  /** The error's stable number, the same in every language. */
  get number(): number {
    return (this.constructor as typeof CursusError).traits.number
  }

  /** Whether the same call may work later. */
  get retryable(): boolean {
    return (this.constructor as typeof CursusError).traits.retryable ?? false
  }

  /** Whether the consumer is closed by it. */
  get fatal(): boolean {
    return (this.constructor as typeof CursusError).traits.fatal ?? false
  }
}

/** A setting's name or value is wrong. The message lists the right ones. */
export class InvalidSettingError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 1 }
  override readonly code = 'ERR_INVALID_SETTING'
}

/** An argument is wrong: a negative time-out, a batch of another consumer, an offset beyond the position. */
export class InvalidArgumentError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 2 }
  override readonly code = 'ERR_INVALID_ARGUMENT'
}

/** The call isn't possible in the consumer's present state. */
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

/** What an error may be made with that is about partitions. */
export interface StaleErrorOptions extends CursusErrorOptions {
  /** The partitions whose assignment has ended. */
  readonly stale?: readonly TopicPartition[] | undefined
  /** Those that may still be committed. */
  readonly owned?: readonly TopicPartition[] | undefined
}

/**
 * The partitions of what was asked are no longer this consumer's, or are being handed out anew. Poll again.
 *
 * `poll` rejects with it once after each rebalance, `commit` for whatever was read before it; then nothing was committed.
 */
export class RebalancingError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 5, retryable: true }
  override readonly code = 'ERR_REBALANCING'
  /** The partitions whose assignment has ended, those that came back too: what was read there isn't committed. */
  readonly stale: readonly TopicPartition[]
  /** The partitions of what was asked that may still be committed: see {@link Consumer.owned}. */
  readonly owned: readonly TopicPartition[]

  constructor(message?: string, options: StaleErrorOptions = {}) {
    super(message, options)
    this.stale = options.stale ?? []
    this.owned = options.owned ?? []
  }
}

/** The time given to a call was over before it was done. A commit was not sent; a start goes on trying. */
export class TimedOutError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 6, retryable: true }
  override readonly code = 'ERR_TIMED_OUT'
}

/** A commit was sent and not confirmed, or an earlier one of the same offsets: all or part of it may count. */
export class CommitOutcomeUnknownError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 7, retryable: true }
  override readonly code = 'ERR_COMMIT_OUTCOME_UNKNOWN'
}

/** A commit is below what is committed. Nothing was changed, here or there. */
export class OffsetRegressionError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 8 }
  override readonly code = 'ERR_OFFSET_REGRESSION'
}

/** No broker could be reached. */
export class UnreachableError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 9, retryable: true }
  override readonly code = 'ERR_UNREACHABLE'
}

/** Every reachable broker says that there is no such topic. */
export class UnknownTopicError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 10, fatal: true }
  override readonly code = 'ERR_UNKNOWN_TOPIC'
}

/** The group reads another topic: one group, one topic. */
export class GroupTopicMismatchError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 11, fatal: true }
  override readonly code = 'ERR_GROUP_TOPIC_MISMATCH'
}

/** The broker asks for credentials, or refuses these. */
export class AuthenticationError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 12, fatal: true }
  override readonly code = 'ERR_AUTHENTICATION'
}

/** These credentials may not do this. */
export class AuthorizationError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 13, fatal: true }
  override readonly code = 'ERR_AUTHORIZATION'
}

/** A record is too large for any reply: at the protocol's frame limit it can't be read at all. */
export class RecordTooLargeError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 14, fatal: true }
  override readonly code = 'ERR_RECORD_TOO_LARGE'
}

/** The broker answered with an error that has no class of its own here, or wouldn't answer a question. */
export class BrokerResponseError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 15 }
  override readonly code = 'ERR_BROKER'
}

/** The broker sent what the protocol doesn't allow. */
export class ProtocolError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 16, retryable: true }
  override readonly code = 'ERR_PROTOCOL'
}

/** An object was made before a fork and belongs to the parent process. Node doesn't fork like that: no call meets it. */
export class ForkedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 17 }
  override readonly code = 'ERR_FORKED'
}

/** A defect of this library. Please report it. */
export class InternalError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 18 }
  override readonly code = 'ERR_INTERNAL'
}

/**
 * Nobody polled for `maxPollIntervalMs`, so the member left its group.
 *
 * Thrown once, by `poll` and by a loop; poll again to join anew.
 */
export class MaxPollIntervalError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 19, retryable: true }
  override readonly code = 'ERR_MAX_POLL_INTERVAL'
  /** The partitions that this consumer lost by it: what was read there and isn't committed comes again. */
  readonly stale: readonly TopicPartition[]

  constructor(message?: string, options: StaleErrorOptions = {}) {
    super(message, options)
    this.stale = options.stale ?? []
  }
}

/** With `autoOffsetReset: 'error'`: nothing is committed for a partition, or its next record is no longer kept. */
export class OffsetGapError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 20, fatal: true }
  override readonly code = 'ERR_OFFSET_GAP'
}

/**
 * No secure connection can be made: a certificate has expired, is for another name or isn't trusted. It may be the broker's or this consumer's
 * own; the message says which, and what is wrong with it.
 */
export class TlsError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 21, fatal: true }
  override readonly code = 'ERR_TLS'
}

/** The brokers lack a feature that the settings ask for. */
export class UnsupportedError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 22, fatal: true }
  override readonly code = 'ERR_UNSUPPORTED'
}
