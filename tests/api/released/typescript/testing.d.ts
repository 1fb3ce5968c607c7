import { CursusError } from './base/errors.js';
import type { GroupMetadata } from './base/group.js';
import { type Offsets } from './base/partition.js';
import { ClusterCommands } from './generated/cluster.js';
export { ClusterCommands };
export declare class FencedError extends CursusError {
}
export interface ClusterOptions {
    readonly brokers?: number;
    readonly wireVersion?: 1 | 2;
    readonly recordVersion?: 2 | 3;
    readonly requestTimeoutMs?: number;
    readonly transactionTimeoutMs?: number;
    readonly sessionTimeoutMs?: number;
    readonly expiryCheckMs?: number;
    readonly realistic?: boolean;
    readonly leaderElectionMs?: number;
    readonly coordinatorCommitLagMs?: number;
    readonly rebalanceLagMs?: number;
    readonly metadataLagMs?: number;
    readonly followerLagMs?: number;
    readonly recoveryMs?: number;
    readonly idleTimeoutMs?: number;
    readonly cooperativeGroups?: boolean;
    readonly strictCooperativeGroups?: boolean;
    readonly minInSyncReplicas?: number;
    readonly subscriptionGroups?: boolean;
    readonly port?: number;
    readonly advertisedHost?: string;
    readonly advertised?: Readonly<Record<number, string>>;
}
export type NewRecord = Payload | {
    readonly key?: Payload | undefined;
    readonly value: Payload;
};
export type Payload = Uint8Array | string;
export interface Group {
    readonly topic: string;
    readonly generation: number;
    readonly state: string;
    readonly members: Readonly<Record<string, readonly number[]>>;
}
export interface SubscriptionGroup {
    readonly epoch: number;
    readonly targetEpoch: number;
    readonly members: Readonly<Record<string, SubscriptionMember>>;
}
export interface SubscriptionMember {
    readonly epoch: number;
    readonly state: string;
    readonly assigned: Readonly<Record<string, readonly number[]>>;
    readonly pendingRevocation: Readonly<Record<string, readonly number[]>>;
}
export interface Request {
    readonly broker: number;
    readonly connection: number;
    readonly command: string;
    readonly text: string;
}
export declare class EmbeddedCluster extends ClusterCommands implements AsyncDisposable {
    private constructor();
    static start(options?: ClusterOptions): Promise<EmbeddedCluster>;
    get brokers(): string[];
    produce(topic: string, records: Iterable<NewRecord>, partition?: number): Promise<Map<number, bigint>>;
    appendAborted(topic: string, records: Iterable<NewRecord>, partition: number): Promise<bigint>;
    group(group: string): Promise<Group | undefined>;
    subscriptionGroup(group: string): Promise<SubscriptionGroup | undefined>;
    send(broker: number, text: string): Promise<string>;
    requests(): Promise<Request[]>;
    hold(command: string): Promise<Hold>;
    waitFor(condition: () => unknown, wait?: {
        readonly timeoutMs?: number;
    }): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export declare class Hold implements AsyncDisposable {
    isReached(): Promise<boolean>;
    reached(wait?: {
        readonly timeoutMs?: number;
    }): Promise<void>;
    release(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
export interface WriterOptions {
    readonly brokers: readonly string[];
    readonly transactionalId: string;
    readonly timeoutMs?: number;
}
export interface PublishOptions {
    readonly key?: Payload | undefined;
    readonly partition?: number | undefined;
}
export declare class TransactionalWriter {
    constructor(options: WriterOptions);
    begin(): Promise<void>;
    publish(topic: string, value: Payload, options?: PublishOptions): Promise<number>;
    send(topic: string, value: Payload, options?: PublishOptions): Promise<number>;
    sendOffsets(metadata: GroupMetadata, next: Offsets): Promise<void>;
    commit(): Promise<void>;
    abort(): Promise<void>;
    transaction<T>(run: (writer: this) => T | Promise<T>): Promise<T>;
}
