import { type BatchOptions, type StopOptions } from './options.js';
export interface HandlerContext {
    readonly attempt: number;
    readonly signal: AbortSignal;
}
export type Handler<T> = (item: T, context: HandlerContext) => unknown;
export type Ordering = "partition" | "key" | "none";
export interface RunOptions<T> extends StopOptions {
    readonly concurrency?: number | undefined;
    readonly ordering?: Ordering | undefined;
    readonly maxRetries?: number | undefined;
    readonly retryBackoffMs?: number | undefined;
    readonly maxRetryBackoffMs?: number | undefined;
    readonly handlerTimeoutMs?: number | undefined;
    readonly maxPending?: number | undefined;
    readonly deadLetterTopic?: string | undefined;
    readonly maxConsecutiveFailures?: number | undefined;
    readonly onFailure?: ((item: T, cause: unknown, context: HandlerContext) => unknown) | undefined;
}
export interface RunBatchesOptions<T> extends RunOptions<T>, BatchOptions {
    readonly splitOnFailure?: boolean | undefined;
}
