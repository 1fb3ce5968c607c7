import { CursusError, type CursusErrorOptions } from '../base/base-errors.js';
import type { Batch, Record } from '../records/records.js';
export declare class PermanentError extends Error {
    name: string;
}
export declare class RetryAfterError extends Error {
    name: string;
    readonly delayMs: number;
    constructor(delayMs: number | null | undefined, message?: string, options?: {
        readonly cause?: unknown;
    });
}
export declare class UnavailableError extends Error {
    name: string;
    readonly delayMs: number | undefined;
    constructor(message?: string, options?: {
        readonly delayMs?: number | null | undefined;
        readonly cause?: unknown;
    });
}
export interface ErrorPredicates {
    readonly unavailableOn?: ((error: unknown) => boolean) | undefined;
    readonly permanentOn?: ((error: unknown) => boolean) | undefined;
}
export interface HandlerFailedErrorOptions extends CursusErrorOptions {
    readonly record?: Record<unknown, unknown> | undefined;
    readonly batch?: Batch<unknown, unknown> | undefined;
    readonly attempts?: number | undefined;
    readonly handlerError?: unknown;
}
export declare class HandlerFailedError extends CursusError {
    readonly code = "ERR_HANDLER_FAILED";
    readonly record: Record<unknown, unknown> | undefined;
    readonly batch: Batch<unknown, unknown> | undefined;
    readonly attempts: number;
    readonly handlerError: unknown;
    constructor(message?: string, options?: HandlerFailedErrorOptions);
}
