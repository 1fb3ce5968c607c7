export interface RecordDetails {
    readonly timestamp?: bigint;
    readonly producerId?: string;
    readonly sequence?: bigint;
    readonly producerEpoch?: bigint;
    readonly eventType?: string;
    readonly schemaVersion?: number;
    readonly aggregateVersion?: bigint;
    readonly metadata?: Buffer;
    readonly transactionalId?: string;
    readonly transactionState?: string;
    readonly transactionMarker?: string;
    readonly controlType?: string;
    readonly controlVersion?: number;
    readonly controlCoordinatorEpoch?: bigint;
    readonly controlKey?: Buffer;
    readonly controlValue?: Buffer;
    readonly eventId?: string;
    readonly payloadDigest?: string;
}
