import { Readable } from 'node:stream';
import type { Record } from '../records/records.js';
export declare class RecordStream<K = Buffer, V = Buffer> extends Readable {
    ack(records: Record<unknown, unknown> | Iterable<Record<unknown, unknown>>): boolean;
    [Symbol.asyncIterator](): NodeJS.AsyncIterator<Record<K, V>>;
}
