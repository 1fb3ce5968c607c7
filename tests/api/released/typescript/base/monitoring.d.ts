export interface Health {
    readonly live: boolean;
    readonly ready: boolean;
    readonly reason: string | undefined;
}
export interface Histogram {
    readonly count: number;
    readonly sum: number;
    readonly buckets: readonly (readonly [
        bound: number,
        count: number
    ])[];
}
export interface Sample {
    readonly labels: Readonly<Record<string, string>>;
    readonly value: number | Histogram;
}
export interface MetricFamily {
    readonly name: string;
    readonly kind: "counter" | "gauge" | "histogram";
    readonly help: string;
    readonly otelName: string;
    readonly unit: string;
    readonly labelNames: readonly string[];
    readonly samples: readonly Sample[];
}
