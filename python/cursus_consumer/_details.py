"""The optional fields of a record. Generated from the core's tables by `make generate`. Do not edit."""

from dataclasses import dataclass


@dataclass(frozen=True, kw_only=True)
class RecordDetails:
    """The optional fields of a record. A field is None if the broker did not send it."""

    timestamp: int | None = None
    """The producer's event time, in a unit that the producer chooses. Current brokers do not store it."""
    producer_id: str | None = None
    """The id of the producer."""
    sequence: int | None = None
    """The producer's sequence number."""
    producer_epoch: int | None = None
    """The producer's epoch."""
    event_type: str | None = None
    """Event sourcing: the type of the event."""
    schema_version: int | None = None
    """Event sourcing: the version of the event's schema."""
    aggregate_version: int | None = None
    """Event sourcing: the version of the aggregate."""
    metadata: bytes | None = None
    """Event sourcing: free-form metadata."""
    transactional_id: str | None = None
    """The transactional id of the producer."""
    transaction_state: str | None = None
    """The state of the transaction when the record was stored: `open`, `committed` or `aborted`."""
    transaction_marker: str | None = None
    """Control records: `commit` or `abort`."""
    control_type: str | None = None
    """Control records: `transaction`."""
    control_version: int | None = None
    """Control records: the version of the control key and value."""
    control_coordinator_epoch: int | None = None
    """Control records: the epoch of the transaction coordinator."""
    control_key: bytes | None = None
    """Control records: the binary key."""
    control_value: bytes | None = None
    """Control records: the binary value."""
    event_id: str | None = None
    """Event sourcing: the id of the event. Requires record version 3."""
    payload_digest: str | None = None
    """Event sourcing: a digest of the value. Requires record version 3."""
