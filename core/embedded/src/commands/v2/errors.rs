//! Converts a handler's error line into the structured error of Wire v2.

use cursus_wire::{BrokerError, ErrorClass, quote};

use crate::commands::classes;

/// The error in a reply, with its class and retryable flag; `None` if the reply is not an error.
pub(crate) fn structured_error(reply: &str) -> Option<BrokerError> {
    let line = reply.strip_prefix(BrokerError::PREFIX)?.trim();
    // A test can inject any error text. Rewrite a Wire v1 leader redirect in its Wire v2 form, and report text that
    // cannot be parsed as the `reason` of a `command_failed` error.
    let mut error = BrokerError::parse(&reply.replacen("NOT_LEADER LEADER_IS ", "NOT_LEADER leader=", 1))?
        .unwrap_or_else(|_| BrokerError::new("command_failed").with("reason", line));
    let class = class_of(&error.code);
    error.class.get_or_insert(class);
    error.retryable.get_or_insert(matches!(class, ErrorClass::Routing | ErrorClass::Availability));
    Some(error)
}

/// Turns another broker's error back into text, with its class, its retryable flag and every value in quotes.
pub(super) fn forwarded(reply: &str) -> String {
    let Some(mut error) = structured_error(reply) else { return reply.to_owned() };
    let fields = std::mem::take(&mut error.fields);
    fields.iter().fold(error.to_string(), |text, (key, value)| format!("{text} {key}={}", quote(value)))
}

fn class_of(code: &str) -> ErrorClass {
    match code {
        "NOT_LEADER" => ErrorClass::Routing,
        "consumer_metadata_recovering"
        | "insufficient_in_sync_replicas"
        | "join_group_failed"
        | "replication_unavailable"
        | "request_timeout"
        | "topic_materialization_pending"
        | "transaction_offset_materialization_failed"
        | "transaction_offset_prepare_failed"
        | "unstable_offset_commit" => ErrorClass::Availability,
        "OFFSET_OUT_OF_RANGE" | "topic_delete_blocked" | "topic_revision_conflict" | "topic_truncate_blocked" => {
            ErrorClass::Conflict
        }
        "internal_topic_delete_forbidden" | "internal_topic_truncate_forbidden" => ErrorClass::Authorization,
        "cooperative_fenced"
        | "cooperative_not_enabled"
        | "cooperative_protocol_required"
        | "fetch_batch_too_large"
        | "fetch_wait_too_large"
        | "group_epoch_mismatch" => ErrorClass::Validation,
        _ => {
            let (name, _) = classes::class(code);
            ErrorClass::ALL.into_iter().find(|class| class.name() == name).unwrap_or(ErrorClass::Internal)
        }
    }
}
