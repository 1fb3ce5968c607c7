import type { GroupMetadata } from './group.js';
import { TopicPartition } from './partition.js';
export interface RecordFields {
    readonly topic: string;
    readonly partition: number;
    readonly offset: bigint | number;
    readonly value: Uint8Array | string;
    readonly key?: Uint8Array | string;
}
export declare class Record {
    constructor(fields: RecordFields);
    get topic(): string;
    get partition(): number;
    get topicPartition(): TopicPartition;
    get offset(): bigint;
    get key(): Buffer;
    get value(): Buffer;
    get isControl(): boolean;
    detach(): Record;
    pack(): Buffer;
    static unpack(packed: Uint8Array): Record;
    equals(other: Record): boolean;
    toJSON(): {
        topic: string;
        partition: number;
        offset: string;
        key: string;
        value: string;
    };
    toString(): string;
}
export declare class Batch implements Iterable<Record> {
    readonly length: number;
    static from(records: Iterable<Record>): Batch;
    [Symbol.iterator](): IterableIterator<Record>;
    at(index: number): Record | undefined;
    slice(start?: number, end?: number): Batch;
    values(): Buffer[];
    values(encoding: BufferEncoding): string[];
    keys(): Buffer[];
    keys(encoding: BufferEncoding): string[];
    offsets(): BigUint64Array;
    byPartition(): Map<TopicPartition, Batch>;
    nextOffsets(): Map<TopicPartition, bigint>;
    groupMetadata(): GroupMetadata | undefined;
    owned(): Batch;
    toJSON(): ReturnType<Record["toJSON"]>[];
    toString(): string;
}
