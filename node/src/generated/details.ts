/**
 * The optional fields of a record. Generated from the core's tables by `make generate`. Do not edit.
 *
 * @module
 */

/** The optional fields of a record. A field is absent if the broker did not send it. */
export interface RecordDetails {
  /** The producer's event time, in a unit that the producer chooses. Current brokers do not store it. */
  readonly timestamp?: bigint
  /** The id of the producer. */
  readonly producerId?: string
  /** The producer's sequence number. */
  readonly sequence?: bigint
  /** The producer's epoch. */
  readonly producerEpoch?: bigint
  /** Event sourcing: the type of the event. */
  readonly eventType?: string
  /** Event sourcing: the version of the event's schema. */
  readonly schemaVersion?: number
  /** Event sourcing: the version of the aggregate. */
  readonly aggregateVersion?: bigint
  /** Event sourcing: free-form metadata. */
  readonly metadata?: Buffer
  /** The transactional id of the producer. */
  readonly transactionalId?: string
  /** The state of the transaction when the record was stored: `open`, `committed` or `aborted`. */
  readonly transactionState?: string
  /** Control records: `commit` or `abort`. */
  readonly transactionMarker?: string
  /** Control records: `transaction`. */
  readonly controlType?: string
  /** Control records: the version of the control key and value. */
  readonly controlVersion?: number
  /** Control records: the epoch of the transaction coordinator. */
  readonly controlCoordinatorEpoch?: bigint
  /** Control records: the binary key. */
  readonly controlKey?: Buffer
  /** Control records: the binary value. */
  readonly controlValue?: Buffer
  /** Event sourcing: the id of the event. Requires record version 3. */
  readonly eventId?: string
  /** Event sourcing: a digest of the value. Requires record version 3. */
  readonly payloadDigest?: string
}
