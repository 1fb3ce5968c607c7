//! `cursus_run_options_t`. The values are validated when a run is created.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use cursus_c_pointers::Text;
use cursus_consumer::{Batching, Result, RunOptions, Settings};

use crate::consumer::{CURSUS_WAIT_FOREVER, named_timeout};

/// The options for running handlers: concurrency, ordering, retries and timeouts. `cursus_run_new` copies them and
/// reports invalid values.
#[derive(Default)]
pub struct cursus_run_options_t(Mutex<OptionValues>);

/// The option values as the application set them. `None` selects an option's default.
#[derive(Clone, Default)]
pub(crate) struct OptionValues {
    concurrency: Option<usize>,
    ordering: Option<String>,
    max_retries: Option<u32>,
    retry_backoff_ms: Option<i64>,
    max_retry_backoff_ms: Option<i64>,
    handler_timeout_ms: Option<i64>,
    max_pending: Option<usize>,
    dead_letter_topic: Option<String>,
    max_consecutive_failures: Option<u32>,
    split_on_failure: bool,
    max_records: Option<usize>,
    max_wait_ms: Option<i64>,
}

fn duration(name: &str, milliseconds: Option<i64>) -> Result<Option<Duration>> {
    milliseconds.map(|milliseconds| Ok(named_timeout(name, milliseconds)?.or_forever())).transpose()
}

impl OptionValues {
    pub(crate) fn build(&self) -> Result<RunOptions> {
        fn set<T>(options: RunOptions, setter: fn(RunOptions, T) -> RunOptions, value: Option<T>) -> RunOptions {
            value.into_iter().fold(options, setter)
        }
        let handler_timeout = self.handler_timeout_ms.filter(|timeout| *timeout != CURSUS_WAIT_FOREVER);
        let mut all = set(RunOptions::default(), RunOptions::concurrency, self.concurrency);
        all = set(all, RunOptions::ordering, self.ordering.as_deref().map(str::parse).transpose()?);
        all = set(all, RunOptions::max_retries, self.max_retries);
        all = set(all, RunOptions::retry_backoff, duration("retry_backoff_ms", self.retry_backoff_ms)?);
        all = set(all, RunOptions::max_retry_backoff, duration("max_retry_backoff_ms", self.max_retry_backoff_ms)?);
        all = set(all, RunOptions::handler_timeout, duration("handler_timeout_ms", handler_timeout)?);
        all = set(all, RunOptions::dead_letter_topic, self.dead_letter_topic.as_deref());
        all = set(all, RunOptions::max_consecutive_failures, self.max_consecutive_failures);
        Ok(set(all, RunOptions::max_pending, self.max_pending).split_on_failure(self.split_on_failure))
    }

    pub(crate) fn batching(&self, settings: &Settings) -> Result<Batching> {
        let max_records = self.max_records.unwrap_or(settings.max_poll_records() as usize);
        Batching::new(max_records, duration("max_wait_ms", self.max_wait_ms)?.unwrap_or_default())
    }
}

impl cursus_run_options_t {
    pub(crate) fn values(&self) -> OptionValues {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

fn update(options: Option<&cursus_run_options_t>, change: impl FnOnce(&mut OptionValues)) {
    if let Some(options) = options {
        change(&mut options.0.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

/// Create options with the default values. The caller must free them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_new() -> Box<cursus_run_options_t> {
    Box::default()
}

/// Limit the number of concurrent handler calls; the default is 16. The number of threads in `cursus_run_work` also
/// limits it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_concurrency(options: Option<&cursus_run_options_t>, value: usize) {
    update(options, |values| values.concurrency = Some(value));
}

/// Choose which records are handled one at a time and in offset order: "partition" (the default) for all records of a
/// partition, "key" for the records of a partition that have the same key, or "none" for no ordering.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_ordering(options: Option<&cursus_run_options_t>, value: Text<'_>) {
    update(options, |values| values.ordering = value.lossy().map(Into::into));
}

/// Set the maximum number of retries after a handler fails; the default is 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_retries(options: Option<&cursus_run_options_t>, value: u32) {
    update(options, |values| values.max_retries = Some(value));
}

/// Set the delay before the first retry; the default is 100 ms. It doubles with each retry, and jitter shortens it
/// by up to half.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_retry_backoff_ms(options: Option<&cursus_run_options_t>, value: i64) {
    update(options, |values| values.retry_backoff_ms = Some(value));
}

/// Limit the delay between retries; the default is 10,000 ms, or the first delay if that is longer.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_retry_backoff_ms(options: Option<&cursus_run_options_t>, value: i64) {
    update(options, |values| values.max_retry_backoff_ms = Some(value));
}

/// After this time, count a handler call as failed and mark it for `cursus_call_is_cancelled`. The call is not
/// interrupted. The default is `CURSUS_WAIT_FOREVER`.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_handler_timeout_ms(options: Option<&cursus_run_options_t>, value: i64) {
    update(options, |values| values.handler_timeout_ms = Some(value));
}

/// Limit how far handlers may run ahead of a partition's first unfinished record, as a number of records that includes
/// later ones that have finished. If that record is stuck, the partition's delivery stops at this limit.
///
/// The maximum is 4,000,000. The default is 1,000 with "partition" ordering and 10,000 otherwise, or more if the batch
/// size or the concurrency needs it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_pending(options: Option<&cursus_run_options_t>, value: usize) {
    update(options, |values| values.max_pending = Some(value));
}

/// Write records to this topic after their last failed attempt, instead of ending the run. They are committed once they
/// are durable there. A failure callback is called before the write. NULL, the default, selects no topic.
///
/// The topic must exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_dead_letter_topic(options: Option<&cursus_run_options_t>, value: Text<'_>) {
    update(options, |values| values.dead_letter_topic = value.lossy().map(Into::into));
}

/// Limit how many records or batches of a partition may go to the dead-letter topic or the failure callback in a row.
/// The next one ends the run. 0 means no limit. The default is 10 with a dead-letter topic, and otherwise 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_consecutive_failures(options: Option<&cursus_run_options_t>, value: u32) {
    update(options, |values| values.max_consecutive_failures = Some(value));
}

/// In `cursus_run_new_batches`, halve a batch after its last failed attempt, and each half that fails, until the records
/// that fail are alone. The default is false.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_split_on_failure(options: Option<&cursus_run_options_t>, value: bool) {
    update(options, |values| values.split_on_failure = value);
}

/// Limit the size of a batch in `cursus_run_new_batches`; the default is "max_poll_records".
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_records(options: Option<&cursus_run_options_t>, value: usize) {
    update(options, |values| values.max_records = Some(value));
}

/// Set how long `cursus_run_new_batches` waits for a batch to fill after its first record; the default is 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_wait_ms(options: Option<&cursus_run_options_t>, value: i64) {
    update(options, |values| values.max_wait_ms = Some(value));
}

/// Free options. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_free(options: Option<Box<cursus_run_options_t>>) {
    drop(options);
}
