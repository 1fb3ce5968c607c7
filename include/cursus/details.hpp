// The optional fields of a record. Generated from the core's tables by `make generate`. Do not edit.

#pragma once

#include "types.hpp"

namespace [[gnu::visibility("default")]] cursus {

/** The optional fields of a record. A field is empty if the broker did not send it. Views are valid as long as the record. */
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
};

namespace detail {

inline record_details read_details(const cursus_batch_t *batch, std::size_t i) {
  return {
      detail::optional_field(cursus_record_timestamp, batch, i),
      detail::optional_field(cursus_record_producer_id, batch, i),
      detail::optional_field(cursus_record_sequence, batch, i),
      detail::optional_field(cursus_record_producer_epoch, batch, i),
      detail::optional_field(cursus_record_event_type, batch, i),
      detail::optional_field(cursus_record_schema_version, batch, i),
      detail::optional_field(cursus_record_aggregate_version, batch, i),
      detail::optional_field(cursus_record_metadata, batch, i),
      detail::optional_field(cursus_record_transactional_id, batch, i),
      detail::optional_field(cursus_record_transaction_state, batch, i),
      detail::optional_field(cursus_record_transaction_marker, batch, i),
      detail::optional_field(cursus_record_control_type, batch, i),
      detail::optional_field(cursus_record_control_version, batch, i),
      detail::optional_field(cursus_record_control_coordinator_epoch, batch, i),
      detail::optional_field(cursus_record_control_key, batch, i),
      detail::optional_field(cursus_record_control_value, batch, i),
      detail::optional_field(cursus_record_event_id, batch, i),
      detail::optional_field(cursus_record_payload_digest, batch, i),
  };
}

}  // namespace detail

}  // namespace cursus
