export type ErrorTest = (abstract new (...args: never[]) => unknown) | ((error: unknown) => boolean);
export declare function causedBy(...tests: ErrorTest[]): (error: unknown) => boolean;
