export declare function isNetworkError(error: unknown): boolean;
