export interface BrokerFailure {
    readonly code: string;
    readonly class: string | undefined;
    readonly retryable: boolean | undefined;
    readonly fields: Readonly<Record<string, string>> | undefined;
}
export interface CursusErrorOptions {
    readonly broker?: BrokerFailure | undefined;
    readonly cause?: unknown;
}
export declare class CursusError extends Error {
    readonly code: string;
    readonly broker: BrokerFailure | undefined;
    constructor(message?: string, options?: CursusErrorOptions);
    get name(): string;
    get number(): number;
    get retryable(): boolean;
    get fatal(): boolean;
}
export declare class InvalidSettingError extends CursusError {
    readonly code = "ERR_INVALID_SETTING";
}
export declare class InvalidArgumentError extends CursusError {
    readonly code = "ERR_INVALID_ARGUMENT";
}
