import { EventEmitter } from 'node:events';
import { type CursusError } from './errors.js';
import type { GroupDescription, GroupMetadata } from './group.js';
import { type Offsets, type Partition, type TopicPartition } from './partition.js';
import { Batch, Record } from './records.js';
import type { ConsumerSettings } from './settings.js';
import type { Statistics } from './statistics.js';
export type State = "new" | "running" | "rebalancing" | "closing" | "closed";
export interface TimeoutOptions {
    readonly timeoutMs?: number | undefined;
}
export interface WaitOptions extends TimeoutOptions {
    readonly signal?: AbortSignal | undefined;
}
export interface PollOptions extends WaitOptions {
    readonly maxRecords?: number | undefined;
}
export interface ConsumerEvents {
    assigned: [
        partitions: TopicPartition[]
    ];
    revoked: [
        partitions: TopicPartition[]
    ];
    state: [
        state: State
    ];
}
export type ConsumerListener<E extends keyof ConsumerEvents> = (...told: ConsumerEvents[E]) => unknown;
export interface PendingCommit {
    readonly done: boolean;
    result(options?: WaitOptions): Promise<void>;
}
export declare class Consumer extends EventEmitter<ConsumerEvents> implements AsyncIterable<Record>, AsyncDisposable {
    constructor(settings: ConsumerSettings);
    on<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this;
    once<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this;
    addListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this;
    prependListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this;
    prependOnceListener<E extends keyof ConsumerEvents>(event: E, listener: ConsumerListener<E>): this;
    get state(): State;
    get fatalError(): CursusError | undefined;
    start(options?: WaitOptions): Promise<void>;
    poll(options?: PollOptions): Promise<Batch>;
    commit(what?: Batch | Record | Offsets, options?: TimeoutOptions): Promise<void>;
    commitAsync(what?: Batch | Record | Offsets, options?: TimeoutOptions): PendingCommit;
    ack(record: Record): void;
    seek(partition: Partition, offset: bigint | number): void;
    pause(partitions: Partition | Iterable<Partition>): void;
    resume(partitions: Partition | Iterable<Partition>): void;
    paused(): TopicPartition[];
    assign(partitions: Partition | Iterable<Partition> | ReadonlyMap<Partition, bigint | number | undefined> | {
        readonly [partition: number]: bigint | number | undefined;
    }): void;
    beginOffsets(partitions?: Partition | Iterable<Partition>, options?: WaitOptions): Promise<Map<TopicPartition, bigint>>;
    endOffsets(partitions?: Partition | Iterable<Partition>, options?: WaitOptions): Promise<Map<TopicPartition, bigint>>;
    lag(options?: WaitOptions): Promise<Map<TopicPartition, bigint>>;
    setAuthToken(token: string): void;
    subscribe(topics: string | Iterable<string>): void;
    subscribePattern(pattern: string): void;
    subscription(): string[];
    groupMetadata(): GroupMetadata;
    describeGroup(options?: WaitOptions): Promise<GroupDescription>;
    committed(partition: Partition, options?: WaitOptions): Promise<bigint | undefined>;
    position(partition: Partition): bigint | undefined;
    assignment(): TopicPartition[];
    owned(batch: Batch): Batch;
    stats(): Statistics;
    close(options?: TimeoutOptions): Promise<void>;
    unref(): this;
    ref(): this;
    batches(): AsyncIterableIterator<Batch>;
    [Symbol.asyncIterator](): AsyncIterableIterator<Record>;
    [Symbol.asyncDispose](): Promise<void>;
}
