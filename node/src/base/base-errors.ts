/**
 * The base error class and the validation errors, which depend on no other module. `errors.ts` has the rest.
 *
 * @module
 */

/** A broker's error response. */
export interface BrokerFailure {
  /** The broker's error code, such as `GEN_MISMATCH` or `topic_not_found`. */
  readonly code: string
  /** The error's category, if the broker sent one, such as `authorization`, `fencing` or `not_found`. */
  readonly class: string | undefined
  /** Whether the broker marked the error as retryable, if it said so. Prefer `CursusError.retryable`. */
  readonly retryable: boolean | undefined
  /** The other fields of the response, by name. */
  readonly fields: Readonly<Record<string, string>> | undefined
}

/** The options of the {@link CursusError} constructor. */
export interface CursusErrorOptions {
  /** The broker's error response, if one caused this error. */
  readonly broker?: BrokerFailure | undefined
  /** The error's `cause`. Ignored if `broker` is set, which then becomes the cause. */
  readonly cause?: unknown
}

/** An error class's stable number, and whether its errors are fatal. @internal */
export interface Traits {
  readonly number: number
  readonly fatal?: true
}

/** The base class of this package's errors. An argument of the wrong type causes a `TypeError` instead. */
export class CursusError extends Error {
  /** @internal */
  static readonly traits: Traits = { number: 0 }
  /** The error's stable name, the same in every language. */
  readonly code: string = 'ERR_CURSUS'
  /** The broker's error response, if one caused this error. */
  declare readonly broker: BrokerFailure | undefined

  constructor(message?: string, options: CursusErrorOptions = {}) {
    const cause = options.broker ?? options.cause
    super(message, cause === undefined ? undefined : { cause })
    // `broker` is not enumerable, because Node already prints the same value as `cause`.
    Object.defineProperty(this, 'broker', { value: options.broker, enumerable: false })
    // Make `name` a writable own property, because test runners and loggers copy own properties, and some assign it.
    Object.defineProperty(this, 'name', { value: this.name, writable: true, configurable: true })
  }

  override get name(): string {
    return this.constructor.name
  }

  /** The error's stable number, the same in every language. */
  get number(): number {
    return (this.constructor as typeof CursusError).traits.number
  }

  /** True if retrying the call may succeed. */
  get retryable(): boolean {
    return false
  }

  /** True if the error closes the consumer. */
  get fatal(): boolean {
    return (this.constructor as typeof CursusError).traits.fatal ?? false
  }
}

/** A setting is unknown or has an invalid value. The message gives the remedy. */
export class InvalidSettingError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 1 }
  override readonly code = 'ERR_INVALID_SETTING'
}

/** An argument is invalid, such as a negative timeout, another consumer's batch, or a commit of unread offsets. */
export class InvalidArgumentError extends CursusError {
  /** @internal */
  static override readonly traits: Traits = { number: 2 }
  override readonly code = 'ERR_INVALID_ARGUMENT'
}
