import { CursusError, type CursusErrorOptions } from './base-errors.js';
import type { TopicPartition } from './partition.js';
export * from './base-errors.js';
export declare class RetryableError extends CursusError {
    get retryable(): boolean;
}
export declare class InvalidStateError extends CursusError {
    readonly code = "ERR_INVALID_STATE";
}
export declare class ClosedError extends CursusError {
    readonly code = "ERR_CLOSED";
}
export interface StaleErrorOptions extends CursusErrorOptions {
    readonly stale?: readonly TopicPartition[] | undefined;
    readonly owned?: readonly TopicPartition[] | undefined;
}
export declare class RebalancingError extends RetryableError {
    readonly code = "ERR_REBALANCING";
    readonly stale: readonly TopicPartition[];
    readonly owned: readonly TopicPartition[];
    constructor(message?: string, options?: StaleErrorOptions);
}
export declare class TimedOutError extends RetryableError {
    readonly code = "ERR_TIMED_OUT";
}
export declare class CommitOutcomeUnknownError extends RetryableError {
    readonly code = "ERR_COMMIT_OUTCOME_UNKNOWN";
}
export declare class OffsetRegressionError extends CursusError {
    readonly code = "ERR_OFFSET_REGRESSION";
}
export declare class UnreachableError extends RetryableError {
    readonly code = "ERR_UNREACHABLE";
}
export declare class UnknownTopicError extends CursusError {
    readonly code = "ERR_UNKNOWN_TOPIC";
}
export declare class GroupTopicMismatchError extends CursusError {
    readonly code = "ERR_GROUP_TOPIC_MISMATCH";
}
export declare class AuthenticationError extends CursusError {
    readonly code = "ERR_AUTHENTICATION";
}
export declare class AuthorizationError extends CursusError {
    readonly code = "ERR_AUTHORIZATION";
}
export declare class RecordTooLargeError extends CursusError {
    readonly code = "ERR_RECORD_TOO_LARGE";
}
export declare class BrokerResponseError extends CursusError {
    readonly code = "ERR_BROKER";
}
export declare class ProtocolError extends RetryableError {
    readonly code = "ERR_PROTOCOL";
}
export declare class ForkedError extends CursusError {
    readonly code = "ERR_FORKED";
}
export declare class InternalError extends CursusError {
    readonly code = "ERR_INTERNAL";
}
export declare class MaxPollIntervalError extends RetryableError {
    readonly code = "ERR_MAX_POLL_INTERVAL";
    readonly stale: readonly TopicPartition[];
    constructor(message?: string, options?: StaleErrorOptions);
}
export declare class OffsetGapError extends CursusError {
    readonly code = "ERR_OFFSET_GAP";
}
export declare class TlsError extends CursusError {
    readonly code = "ERR_TLS";
}
export declare class UnsupportedError extends CursusError {
    readonly code = "ERR_UNSUPPORTED";
}
