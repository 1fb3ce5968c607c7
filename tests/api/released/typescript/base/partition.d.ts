export declare class TopicPartition {
    readonly topic: string;
    readonly partition: number;
    constructor(topic: string, partition: number);
    toString(): string;
}
export type Partition = number | {
    readonly topic: string;
    readonly partition: number;
};
export type Offset = bigint | number | string;
export type Offsets<T = Offset> = ReadonlyMap<Partition, T> | {
    readonly [partition: number]: T;
} | {
    readonly [partition: `${string}-${number}`]: T;
};
export type PartitionStart = number | {
    readonly topic: string;
    readonly partition: number;
    readonly offset?: Offset | undefined;
};
