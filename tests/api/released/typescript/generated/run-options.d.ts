export type Ordering = "partition" | "key" | "none";
export interface HandlerOptions {
    readonly concurrency?: number | undefined;
    readonly ordering?: Ordering | undefined;
    readonly maxRetries?: number | undefined;
    readonly retryBackoffMs?: number | undefined;
    readonly maxRetryBackoffMs?: number | undefined;
    readonly handlerTimeoutMs?: number | undefined;
    readonly maxPending?: number | undefined;
    readonly deadLetterTopic?: string | undefined;
    readonly maxConsecutiveFailures?: number | undefined;
    readonly maxFailuresPerMinute?: number | undefined;
    readonly maxCallsPerSecond?: number | undefined;
    readonly maxFailureRatio?: number | undefined;
    readonly assumeOutageForMs?: number | undefined;
}
export interface BatchHandlerOptions {
    readonly splitOnFailure?: boolean | undefined;
}
