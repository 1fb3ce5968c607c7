import type { TopicPartition } from './partition.js';
export interface GroupMetadata {
    readonly group: string;
    readonly topic: string;
    readonly member: string;
    readonly generation: number;
    readonly ownership?: string;
}
export interface GroupMember {
    readonly member: string;
    readonly partitions: readonly TopicPartition[];
}
export interface PartitionDescription {
    readonly member: string | undefined;
    readonly committed: bigint | undefined;
    readonly lag: bigint | undefined;
}
export interface GroupDescription {
    readonly group: string;
    readonly topic: string;
    readonly state: string;
    readonly generation: number;
    readonly members: readonly GroupMember[];
    readonly partitions: ReadonlyMap<TopicPartition, PartitionDescription>;
}
