import { type BatchOptions, type StopOptions } from '../base/options.js';
import { type BatchHandlerOptions, type HandlerOptions } from '../generated/run-options.js';
import type { ErrorPredicates } from './failures.js';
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
