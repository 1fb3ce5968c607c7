import type { Histogram } from './monitoring.js';
import type { State } from './state.js';
import type { TopicPartition } from './partition.js';
export interface PartitionStatistics {
    readonly position: bigint;
    readonly fetched: bigint;
    readonly committed: bigint | undefined;
    readonly bufferedBytes: number;
    readonly leader: string | undefined;
    readonly unacknowledgedOffset: bigint | undefined;
    readonly endOffset: bigint | undefined;
    readonly lag: bigint | undefined;
    readonly committedLag: bigint | undefined;
    readonly lagAgeSeconds: number | undefined;
}
export interface Statistics {
    readonly state: State;
    readonly member: string | undefined;
    readonly generation: number | undefined;
    readonly localGeneration: number;
    readonly coordinator: string | undefined;
    readonly coordinatorUnreachableSeconds: number | undefined;
    readonly partitions: ReadonlyMap<TopicPartition, PartitionStatistics>;
    readonly rebalances: number;
    readonly reconnects: number;
    readonly corruptFrames: number;
    readonly records: number;
    readonly droppedRecords: number;
    readonly skippedOffsets: number;
    readonly commits: number;
    readonly overtakenCommits: number;
    readonly bufferedBytes: number;
    readonly heldBytes: number;
    readonly lastError: string | undefined;
    readonly failingSeconds: number | undefined;
    readonly givenUp: readonly string[];
    readonly wireVersion: number | undefined;
    readonly oldestUnacknowledgedSeconds: number | undefined;
    readonly bytes: number;
    readonly commitFailures: number;
    readonly offsetGaps: number;
    readonly lostRecords: number;
    readonly handlerRetries: number;
    readonly fetchSeconds: Histogram;
    readonly commitSeconds: Histogram;
    readonly handlerSeconds: Histogram;
    readonly rebalanceSeconds: Histogram;
}
