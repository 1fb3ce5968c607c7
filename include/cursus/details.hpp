// The optional fields of a record. Generated from the core's tables by `make generate`. Do not edit.

#pragma once

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

/**
 * The optional fields of a record. A field is empty if the broker did not send it.
 *
 * The views in the result of `details` are valid as long as that result or its record is. A copy has memory of its own,
 * so its views are valid as long as the copy is, and it keeps no fetch response in memory.
 */
struct record_details {
  /** The producer's event time, in a unit that the producer chooses. Current brokers do not store it. */
  std::optional<std::int64_t> timestamp;
  /** The id of the producer. */
  std::optional<std::string_view> producer_id;
  /** The producer's sequence number. */
  std::optional<std::uint64_t> sequence;
  /** The producer's epoch. */
  std::optional<std::int64_t> producer_epoch;
  /** Event sourcing: the type of the event. */
  std::optional<std::string_view> event_type;
  /** Event sourcing: the version of the event's schema. */
  std::optional<std::uint32_t> schema_version;
  /** Event sourcing: the version of the aggregate. */
  std::optional<std::uint64_t> aggregate_version;
  /** Event sourcing: free-form metadata. */
  std::optional<std::string_view> metadata;
  /** The transactional id of the producer. */
  std::optional<std::string_view> transactional_id;
  /** The state of the transaction when the record was stored: `open`, `committed` or `aborted`. */
  std::optional<std::string_view> transaction_state;
  /** Control records: `commit` or `abort`. */
  std::optional<std::string_view> transaction_marker;
  /** Control records: `transaction`. */
  std::optional<std::string_view> control_type;
  /** Control records: the version of the control key and value. */
  std::optional<std::int16_t> control_version;
  /** Control records: the epoch of the transaction coordinator. */
  std::optional<std::int64_t> control_coordinator_epoch;
  /** Control records: the binary key. */
  std::optional<std::string_view> control_key;
  /** Control records: the binary value. */
  std::optional<std::string_view> control_value;
  /** Event sourcing: the id of the event. Requires record version 3. */
  std::optional<std::string_view> event_id;
  /** Event sourcing: a digest of the value. Requires record version 3. */
  std::optional<std::string_view> payload_digest;

  record_details() = default;
  /** @private */
  record_details(std::shared_ptr<const cursus_batch_t> source, std::size_t i) : batch_(std::move(source)) {
    timestamp = detail::optional_field(cursus_record_timestamp, batch_.get(), i);
    producer_id = detail::optional_field(cursus_record_producer_id, batch_.get(), i);
    sequence = detail::optional_field(cursus_record_sequence, batch_.get(), i);
    producer_epoch = detail::optional_field(cursus_record_producer_epoch, batch_.get(), i);
    event_type = detail::optional_field(cursus_record_event_type, batch_.get(), i);
    schema_version = detail::optional_field(cursus_record_schema_version, batch_.get(), i);
    aggregate_version = detail::optional_field(cursus_record_aggregate_version, batch_.get(), i);
    metadata = detail::optional_field(cursus_record_metadata, batch_.get(), i);
    transactional_id = detail::optional_field(cursus_record_transactional_id, batch_.get(), i);
    transaction_state = detail::optional_field(cursus_record_transaction_state, batch_.get(), i);
    transaction_marker = detail::optional_field(cursus_record_transaction_marker, batch_.get(), i);
    control_type = detail::optional_field(cursus_record_control_type, batch_.get(), i);
    control_version = detail::optional_field(cursus_record_control_version, batch_.get(), i);
    control_coordinator_epoch = detail::optional_field(cursus_record_control_coordinator_epoch, batch_.get(), i);
    control_key = detail::optional_field(cursus_record_control_key, batch_.get(), i);
    control_value = detail::optional_field(cursus_record_control_value, batch_.get(), i);
    event_id = detail::optional_field(cursus_record_event_id, batch_.get(), i);
    payload_digest = detail::optional_field(cursus_record_payload_digest, batch_.get(), i);
  }
  record_details(const record_details &other) { *this = other; }
  record_details &operator=(const record_details &other) {
    timestamp = other.timestamp;
    producer_id = other.producer_id;
    sequence = other.sequence;
    producer_epoch = other.producer_epoch;
    event_type = other.event_type;
    schema_version = other.schema_version;
    aggregate_version = other.aggregate_version;
    metadata = other.metadata;
    transactional_id = other.transactional_id;
    transaction_state = other.transaction_state;
    transaction_marker = other.transaction_marker;
    control_type = other.control_type;
    control_version = other.control_version;
    control_coordinator_epoch = other.control_coordinator_epoch;
    control_key = other.control_key;
    control_value = other.control_value;
    event_id = other.event_id;
    payload_digest = other.payload_digest;
    texts_ = other.batch_ ? copy_texts() : other.texts_;
    batch_ = nullptr;
    return *this;
  }

private:
  std::shared_ptr<const std::string> copy_texts() {
    return detail::copy_texts({
        &producer_id,
        &event_type,
        &metadata,
        &transactional_id,
        &transaction_state,
        &transaction_marker,
        &control_type,
        &control_key,
        &control_value,
        &event_id,
        &payload_digest,
    });
  }

  /** What the views refer to, unless this is a copy. */
  std::shared_ptr<const cursus_batch_t> batch_;
  /** What the views of a copy refer to. */
  std::shared_ptr<const std::string> texts_;
};

}  // namespace cursus
