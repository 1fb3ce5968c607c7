//! `cursus_run_options_t`. The values are validated when a run is created. Most of its setters are generated.

use std::collections::BTreeMap;
use std::time::Duration;

use cursus_c_pointers::Text;
use cursus_consumer::settings::OptionValue;
use cursus_consumer::{Batching, Result, RunOptions, Settings};
use cursus_nonpoison::Mutex;

use super::checkpoints::cursus_checkpoint_loader_t;
use crate::consumer::named_timeout;

/// The options for running handlers: concurrency, ordering, retries and timeouts. `cursus_run_new` copies them and
/// reports invalid values. The number of threads in `cursus_run_work` also limits the concurrency.
#[derive(Default)]
pub struct cursus_run_options_t(Mutex<OptionValues>);

/// The option values as the application set them. An absent one has its default.
#[derive(Clone, Default)]
pub(crate) struct OptionValues {
    /// The run options by name. A setter cannot fail, so its error is kept for `build`.
    given: BTreeMap<&'static str, Result<OptionValue>>,
    max_records: Option<usize>,
    max_wait_ms: i64,
    pub(super) load_checkpoint: cursus_checkpoint_loader_t,
}

impl OptionValues {
    pub(crate) fn build(&self) -> Result<RunOptions> {
        let mut options = RunOptions::default();
        for (name, value) in &self.given {
            options.set(name, value.clone()?)?;
        }
        Ok(options)
    }

    pub(crate) fn batching(&self, settings: &Settings) -> Result<Batching> {
        let max_records = self.max_records.unwrap_or(settings.max_poll_records() as usize);
        Batching::new(max_records, named_timeout("max_wait_ms", self.max_wait_ms)?.or_forever())
    }
}

impl cursus_run_options_t {
    pub(crate) fn values(&self) -> OptionValues {
        self.0.lock().clone()
    }
}

fn update(options: Option<&cursus_run_options_t>, change: impl FnOnce(&mut OptionValues)) {
    if let Some(options) = options {
        change(&mut options.0.lock());
    }
}

pub(crate) fn set(options: Option<&cursus_run_options_t>, name: &'static str, value: impl Into<OptionValue>) {
    update(options, |values| {
        values.given.insert(name, Ok(value.into()));
    });
}

pub(crate) fn set_milliseconds(options: Option<&cursus_run_options_t>, name: &'static str, milliseconds: i64) {
    let time = named_timeout(&format!("{name}_ms"), milliseconds);
    let value = time.map(|time| time.limit().unwrap_or(Duration::MAX).into());
    update(options, |values| {
        values.given.insert(name, value);
    });
}

pub(crate) fn set_text(options: Option<&cursus_run_options_t>, name: &'static str, text: Text<'_>) {
    match text.lossy() {
        Some(text) => set(options, name, String::from(text)),
        None => update(options, |values| {
            values.given.remove(name);
        }),
    }
}

/// Create options. Each one that is not set comes from the consumer's settings, or has its default. The caller must free
/// them.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_new() -> Box<cursus_run_options_t> {
    Box::default()
}

/// Limit the size of a batch in `cursus_run_new_batches`; the default is "max_poll_records".
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_records(options: Option<&cursus_run_options_t>, value: usize) {
    update(options, |values| values.max_records = Some(value));
}

/// Set how long `cursus_run_new_batches` waits for a batch to fill after its first record; the default is 0.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_max_wait_ms(options: Option<&cursus_run_options_t>, value: i64) {
    update(options, |values| values.max_wait_ms = value);
}

/// Make the writes of `cursus_run_new_batches` exactly once. In one transaction, the handler stores its batch and replaces
/// `cursus_call_previous_checkpoint` with `cursus_call_checkpoint`. It fails if another is stored.
///
/// The run calls `loader` when it gets a partition, after a failed call, before a job ends, and once in each
/// `max_poll_interval_ms` while the partition is idle. It continues exactly there.
/// If the checkpoint has moved, the failed call spends no attempt. A log that does not match the checkpoint ends
/// the run with `CURSUS_ERR_OFFSET_GAP`. Such a run needs partition ordering, and refuses a dead-letter topic, a failure
/// callback and seeks. NULL removes the loader.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_set_load_checkpoint(
    options: Option<&cursus_run_options_t>,
    loader: cursus_checkpoint_loader_t,
) {
    update(options, |values| values.load_checkpoint = loader);
}

/// Free options. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_run_options_free(options: Option<Box<cursus_run_options_t>>) {
    drop(options);
}
