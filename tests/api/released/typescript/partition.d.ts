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
export type Offsets = ReadonlyMap<Partition, bigint | number> | {
    readonly [partition: number]: bigint | number;
};
