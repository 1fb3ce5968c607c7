import type { ErrorPredicates } from './failures.js';
import { type BatchOptions, type StopOptions } from './options.js';
import { type BatchHandlerOptions, type HandlerOptions } from './run-options.js';
export interface HandlerContext {
    readonly attempt: number;
    readonly waitedMs?: number;
    readonly signal: AbortSignal;
}
export type Handler<T> = (item: T, context: HandlerContext) => unknown;
export interface RunOptions<T> extends HandlerOptions, ErrorPredicates, StopOptions {
    readonly onFailure?: ((item: T, cause: unknown, context: HandlerContext) => unknown) | undefined;
}
export interface RunBatchesOptions<T> extends RunOptions<T>, BatchHandlerOptions, BatchOptions {
}
