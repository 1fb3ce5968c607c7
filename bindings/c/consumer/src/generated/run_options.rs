//! Setters for the run options. Generated from the core's tables by `make generate`. Do not edit.

use cursus_c_pointers::Text;

use crate::handlers::run_options::{cursus_run_options_t, set, set_milliseconds, set_text};

/// The maximum number of handler calls that run at the same time. Each running call occupies one slot.
///
/// Default: 1, or 16 if `ordering` is given.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_concurrency(options: Option<&cursus_run_options_t>, value: usize) {
    set(options, "concurrency", value);
}

/// Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the
/// records of a partition that have the same key, where records without a key count as one key. `none`: any records
/// may be handled concurrently. The order holds within an assignment.
///
/// NULL selects the default. Default: `partition`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_ordering(options: Option<&cursus_run_options_t>, value: Text<'_>) {
    set_text(options, "ordering", value);
}

/// How many times a failed handler call is retried. A retry delays only its own key or partition.
///
/// Default: 0, or 3 with a dead-letter topic or a failure callback.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_retries(options: Option<&cursus_run_options_t>, value: u32) {
    set(options, "max_retries", value);
}

/// The delay before the first retry of a handler call. It doubles with each retry, and jitter shortens it by up to
/// half.
///
/// `CURSUS_WAIT_FOREVER` means no limit. Default: 100 ms.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_retry_backoff_ms(options: Option<&cursus_run_options_t>, value: i64) {
    set_milliseconds(options, "retry_backoff", value);
}

/// The longest delay before the retry of a handler call.
///
/// `CURSUS_WAIT_FOREVER` means no limit. Default: 10 s, or the first delay if that is longer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_retry_backoff_ms(options: Option<&cursus_run_options_t>, value: i64) {
    set_milliseconds(options, "max_retry_backoff", value);
}

/// The time after which a handler call is cancelled and counts as failed. It must be shorter than
/// `max_poll_interval_ms`. A thread or a promise is not interrupted, so the handler must check for cancellation. In
/// asyncio and Node, the timer pauses while the event loop is blocked. If other calls keep finishing, a call is
/// still cancelled within twice this time.
///
/// `CURSUS_WAIT_FOREVER` means no limit. Default: no timeout.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_handler_timeout_ms(options: Option<&cursus_run_options_t>, value: i64) {
    set_milliseconds(options, "handler_timeout", value);
}

/// How many records handlers may run ahead in a partition, counted from its first unfinished record. Later records
/// that have finished count too. If that record is stuck, the partition's delivery stops at this limit.
///
/// At most 4,000,000. Default: 1,000 with partition ordering and no output topic, and 10,000 otherwise, or more if the
/// batch size or the concurrency needs it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_pending(options: Option<&cursus_run_options_t>, value: usize) {
    set(options, "max_pending", value);
}

/// The topic that receives a record after its last failed attempt, so that the run continues. The record is
/// committed once the brokers have stored that copy. A failure callback is called before the write. The topic must
/// exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
///
/// NULL selects the default. Default: none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_dead_letter_topic(options: Option<&cursus_run_options_t>, value: Text<'_>) {
    set_text(options, "dead_letter_topic", value);
}

/// How many adjacent records or batches of a partition may go to the dead-letter topic or the failure callback. The
/// next one ends the run. 0 means no limit. It replaces the default of `max_failure_ratio`.
///
/// Default: none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_consecutive_failures(options: Option<&cursus_run_options_t>, value: u32) {
    set(options, "max_consecutive_failures", value);
}

/// Whether to halve a batch after its last failed attempt, and each half that fails, until the bad records are
/// alone. The handler then receives good records more than once. A batch with more records than
/// `max_failures_per_minute` allows is split anyway. This also halves a batch that has waited for
/// `max_poll_interval_ms` after a default outage. It has no effect on a handler for single records.
///
/// Default: false, or true with a dead-letter topic or a failure callback.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_split_on_failure(options: Option<&cursus_run_options_t>, value: bool) {
    set(options, "split_on_failure", value);
}

/// How many records the run may give up within any minute, besides those that `max_failure_ratio` allows. Beyond
/// this limit, a failed record waits and is retried. Without a dead-letter topic and a failure callback, the limit
/// is 0. It replaces the default of `max_failure_ratio`. Without a ratio, it does not count permanent failures.
///
/// Default: 10 with a failure ratio, and otherwise no limit.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_failures_per_minute(options: Option<&cursus_run_options_t>, value: u32) {
    set(options, "max_failures_per_minute", value);
}

/// How many handler calls the whole run may start per second, retries included. The calls are evenly spaced. A batch
/// counts as one call.
///
/// Default: no limit.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_calls_per_second(options: Option<&cursus_run_options_t>, value: f64) {
    set(options, "max_calls_per_second", value);
}

/// How many records the run may give up for each one that it handles. The run saves unused allowance for up to 20
/// records, and starts with that much. A topic cannot use what another has earned. Beyond it,
/// `max_failures_per_minute` applies.
///
/// At most 1. Default: 0.25 with a dead-letter topic or a failure callback, unless `max_failures_per_minute` or
/// `max_consecutive_failures` is given.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_failure_ratio(options: Option<&cursus_run_options_t>, value: f64) {
    set(options, "max_failure_ratio", value);
}

/// How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this off. It assumes
/// one once six of a topic's records have had an unclassified error or a timeout with few successes between them,
/// until the topic handles ten records in a row. Meanwhile a record that has failed its last attempt waits and is
/// retried, unless its failure is permanent. If both the argument and the setting are given, the shorter applies.
///
/// `CURSUS_WAIT_FOREVER` means no limit. Default: no outage is assumed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_assume_outage_for_ms(options: Option<&cursus_run_options_t>, value: i64) {
    set_milliseconds(options, "assume_outage_for", value);
}

/// The topic that receives the handler's results. A record is committed once the brokers have stored its outputs.
/// Several topics are separated by commas, and the first is the default. Each must exist, and the consumer must be
/// allowed to read and write it, but must not subscribe to it.
///
/// NULL selects the default. Default: none.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_output_topic(options: Option<&cursus_run_options_t>, value: Text<'_>) {
    set_text(options, "output_topic", value);
}

/// Whether an output that a cluster's replication would damage fails its record, such as one that is not UTF-8. Turn
/// it off only for brokers whose replication has been repaired. It has no effect on a standalone broker.
///
/// Default: true.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_output_replication_check(options: Option<&cursus_run_options_t>, value: bool) {
    set(options, "output_replication_check", value);
}

/// Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The same input must
/// give the same topics and keys. It needs `output_topic`, a group, Wire v2 and a handler for single records, and
/// refuses seeks.
///
/// Default: false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_exactly_once(options: Option<&cursus_run_options_t>, value: bool) {
    set(options, "exactly_once", value);
}
