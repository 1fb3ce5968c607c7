export interface StopOptions {
    readonly signal?: AbortSignal | undefined;
    readonly stopTimeoutMs?: number | undefined;
}
export interface BatchOptions extends StopOptions {
    readonly maxRecords?: number | undefined;
    readonly maxWaitMs?: number | undefined;
}
export declare function checkObject(name: string, input: unknown): void;
export declare function checkFunction(name: string, input: unknown): void;
export declare function checkCount(name: string, input: unknown, min: number, fallback?: string): void;
export declare function checkDuration(name: string, input: unknown): void;
export declare function checkStop({ signal, stopTimeoutMs }: StopOptions): void;
export declare function checkBatching({ maxRecords, maxWaitMs }: BatchOptions): void;
export declare function checkNames(input: object, ...names: string[]): void;
export declare function checkWait(input: {
    timeoutMs?: unknown;
    signal?: unknown;
}, ...more: string[]): void;
export declare function warnOfUnknownFields(call: string, input: unknown, ...names: string[]): void;
export declare function warnOfExtraArguments(call: string, extra: readonly unknown[], remedy: string): void;
