import { type GroupMetadata } from '../base/group.js';
import { type Offset, TopicPartition } from '../base/partition.js';
import type { RecordDetails } from '../generated/details.js';
import { type Deserializers } from './deserializers.js';
export interface RecordFields<K = Buffer, V = Buffer> extends Deserializers<K, V> {
    readonly topic: string;
    readonly partition: number;
    readonly offset: Offset;
    readonly value: Uint8Array | string;
    readonly key?: Uint8Array | string;
    readonly details?: RecordDetails | undefined;
}
export interface DeadLetter<K = Buffer, V = Buffer> {
    readonly topic: string;
    readonly partition: number;
    readonly offset: bigint;
    readonly group?: string;
    readonly attempts: number;
    readonly cause: string;
    readonly location?: string;
    readonly time?: Date;
    readonly metadata?: Buffer;
    readonly detailsOmitted: boolean;
    readonly original: Record<K, V>;
}
export declare class Record<K = Buffer, V = Buffer> {
    constructor(fields: RecordFields<K, V>);
    get topic(): string;
    get partition(): number;
    get topicPartition(): TopicPartition;
    get offset(): bigint;
    get key(): K;
    get value(): V;
    get keyBytes(): Buffer;
    get valueBytes(): Buffer;
    get isControl(): boolean;
    details(): RecordDetails;
    deadLetter(): DeadLetter<K, V> | undefined;
    detach(): Record<K, V>;
    pack(): Buffer;
    static unpack(packed: Uint8Array): Record;
    static unpack<K = Buffer, V = Buffer>(packed: Uint8Array, deserializers: Deserializers<K, V>): Record<K, V>;
    equals(other: Record<unknown, unknown>): boolean;
    toJSON(): {
        topic: string;
        partition: number;
        offset: string;
        key: string;
        value: string;
    };
    toString(): string;
}
export declare class Batch<K = Buffer, V = Buffer> implements Iterable<Record<K, V>> {
    readonly length: number;
    static from<K = Buffer, V = Buffer>(records: Iterable<Record<K, V>>): Batch<K, V>;
    [Symbol.iterator](): IterableIterator<Record<K, V>>;
    at(index: number): Record<K, V> | undefined;
    slice(start?: number, end?: number): Batch<K, V>;
    values(): V[];
    values(encoding: BufferEncoding): string[];
    keys(): K[];
    keys(encoding: BufferEncoding): string[];
    offsets(): BigUint64Array;
    byPartition(): Map<TopicPartition, Batch<K, V>>;
    nextOffsets(): Map<TopicPartition, bigint>;
    groupMetadata(): GroupMetadata | undefined;
    owned(): Batch<K, V>;
    toJSON(): ReturnType<Record["toJSON"]>[];
    toString(): string;
}
