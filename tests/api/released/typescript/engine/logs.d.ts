declare const LEVELS: readonly [
    "error",
    "warn",
    "info",
    "debug"
];
export type LogLevel = (typeof LEVELS)[number];
export type Logger = Readonly<Record<LogLevel, (message: string) => void>>;
export declare function setLogger(logger: Logger | undefined, level?: LogLevel): void;
export {};
