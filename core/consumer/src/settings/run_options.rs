//! The table of run options. [`RunOptions`], the bindings' options, the settings that supply them and the reference
//! page are generated from it.

mod resolve;

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use super::run_option::{OptionField, OptionKind, OptionValue, RunOption};
use crate::error::{Error, ErrorKind, Result};

/// A row is `name(the setter's argument): the field's type = its initial value, the default in words`, and optionally
/// further fields of [`RunOption`] in braces.
macro_rules! run_options {
    ($(
        $(#[doc = $doc:literal])+
        $name:ident($argument:ty): $type:ty = $initial:expr, $default:literal $(, { $($rule:ident: $value:expr),+ })?;
    )*) => {
        /// All run options, in the order in which they were added.
        pub const RUN_OPTIONS: &[RunOption] = &[$(RunOption {
            doc: concat!($($doc, "\n"),+),
            default: $default,
            $($($rule: $value,)+)?
            ..RunOption::new::<$type>(stringify!($name), concat!(stringify!($name), "_ms"), || {
                <$type as OptionField>::value(&$initial)
            })
        },)*];

        /// The options of [`Consumer::run_with`](crate::Consumer::run_with).
        ///
        /// Each is also a setting of the same name, and a duration's name ends in `_ms`. The two backoffs are
        /// `handler_retry_backoff_ms` and `handler_max_retry_backoff_ms`, because `retry_backoff_ms` is for requests to
        /// the brokers.
        #[derive(Debug, Clone)]
        #[must_use]
        pub struct RunOptions {
            $(pub(crate) $name: $type,)*
            /// The options that were set, by name.
            pub(crate) given: BTreeMap<&'static str, OptionValue>,
        }

        impl Default for RunOptions {
            fn default() -> Self {
                Self { $($name: $initial,)* given: BTreeMap::new() }
            }
        }

        impl RunOptions {
            $(
                $(#[doc = $doc])+
                #[doc = ""]
                #[doc = concat!("Default: ", $default, ".")]
                pub fn $name(mut self, $name: $argument) -> Self {
                    let value: <$type as OptionField>::Given = $name.into();
                    self.set(stringify!($name), value.into()).expect("the argument has the field's type");
                    self
                }
            )*

            /// Sets an option by its name in [`RUN_OPTIONS`](crate::settings::RUN_OPTIONS). The range of the value is
            /// checked when the run starts.
            ///
            /// # Errors
            ///
            /// [`ErrorKind::InvalidArgument`] for an unknown name, or a value of another kind.
            pub fn set(&mut self, name: &str, value: OptionValue) -> Result<()> {
                let row = RunOption::named(name)?;
                match row.name {
                    $(stringify!($name) => self.$name = OptionField::from_value(row, &value)?,)*
                    other => unreachable!("run option {other} has no field"),
                }
                self.given.insert(row.name, value);
                Ok(())
            }
        }
    };
}

// Keep the order of the existing rows, because C++'s designated initialisers depend on it.
run_options! {
    /// The maximum number of handler calls that run at the same time. Each running call occupies one slot.
    concurrency(usize): usize = 1, "1, or 16 if `ordering` is given", { is_positive: true };
    /// Which records are handled one at a time and in offset order. `partition`: all records of a partition. `key`: the
    /// records of a partition that have the same key, where records without a key count as one key. `none`: any records
    /// may be handled concurrently. The order holds within an assignment.
    ordering(Ordering): Ordering = Ordering::Partition, "`partition`";
    /// How many times a failed handler call is retried. A retry delays only its own key or partition.
    max_retries(u32): u32 = 0, "0, or 3 with a dead-letter topic or a failure callback";
    /// The delay before the first retry of a handler call. It doubles with each retry, and jitter shortens it by up to
    /// half.
    retry_backoff(Duration): Duration = Duration::from_millis(100), "100 ms",
        // The setting `retry_backoff_ms` is for requests to the brokers.
        { setting_name: "handler_retry_backoff_ms" };
    /// The longest delay before the retry of a handler call.
    max_retry_backoff(Duration): Option<Duration> = None, "10 s, or the first delay if that is longer",
        { setting_name: "handler_max_retry_backoff_ms" };
    /// The time after which a handler call is cancelled and counts as failed. It must be shorter than
    /// `max_poll_interval_ms`. A thread or a promise is not interrupted, so the handler must check for cancellation. In
    /// asyncio and Node, the timer pauses while the event loop is blocked. If other calls keep finishing, a call is
    /// still cancelled within twice this time.
    handler_timeout(Duration): Option<Duration> = None, "no timeout", { is_positive: true };
    /// How many records handlers may run ahead in a partition, counted from its first unfinished record. Later records
    /// that have finished count too. If that record is stuck, the partition's delivery stops at this limit.
    max_pending(usize): Option<usize> = None,
        "1,000 with partition ordering and no output topic, and 10,000 otherwise, or more if the batch size or the \
         concurrency needs it",
        { is_positive: true, max: Some(MAX_PENDING as u64) };
    /// The topic that receives a record after its last failed attempt, so that the run continues. The record is
    /// committed once the brokers have stored that copy. A failure callback is called before the write. The topic must
    /// exist, and the consumer must be allowed to read and write it, but must not subscribe to it.
    dead_letter_topic(impl Into<String>): Option<String> = None, "none", { kind: OptionKind::Topic };
    /// How many adjacent records or batches of a partition may go to the dead-letter topic or the failure callback. The
    /// next one ends the run. 0 means no limit. It replaces the default of `max_failure_ratio`.
    max_consecutive_failures(u32): Option<u32> = None, "none";
    /// Whether to halve a batch after its last failed attempt, and each half that fails, until the bad records are
    /// alone. The handler then receives good records more than once. A batch with more records than
    /// `max_failures_per_minute` allows is split anyway. This also halves a batch that has waited for
    /// `max_poll_interval_ms` after a default outage. It has no effect on a handler for single records.
    split_on_failure(bool): bool = false, "false, or true with a dead-letter topic or a failure callback",
        { is_for_batches: true };
    /// How many records the run may give up within any minute, besides those that `max_failure_ratio` allows. Beyond
    /// this limit, a failed record waits and is retried. Without a dead-letter topic and a failure callback, the limit
    /// is 0. It replaces the default of `max_failure_ratio`. Without a ratio, it does not count permanent failures.
    max_failures_per_minute(u32): Option<u32> = None, "10 with a failure ratio, and otherwise no limit";
    /// How many handler calls the whole run may start per second, retries included. The calls are evenly spaced. A batch
    /// counts as one call.
    max_calls_per_second(f64): Option<f64> = None, "no limit", { is_positive: true };
    /// How many records the run may give up for each one that it handles. The run saves unused allowance for up to 20
    /// records, and starts with that much. A topic cannot use what another has earned. Beyond it,
    /// `max_failures_per_minute` applies.
    max_failure_ratio(f64): Option<f64> = None,
        "0.25 with a dead-letter topic or a failure callback, unless `max_failures_per_minute` or \
         `max_consecutive_failures` is given",
        { max: Some(1) };
    /// How long the run may assume an outage that no error is classified as, such as 300 s. 0 turns this off. It assumes
    /// one once six of a topic's records have had an unclassified error or a timeout with few successes between them,
    /// until the topic handles ten records in a row. Meanwhile a record that has failed its last attempt waits and is
    /// retried, unless its failure is permanent. If both the argument and the setting are given, the shorter applies.
    assume_outage_for(Duration): Option<Duration> = None, "no outage is assumed";
    /// The topic that receives the handler's results. A record is committed once the brokers have stored its outputs.
    /// Several topics are separated by commas, and the first is the default. Each must exist, and the consumer must be
    /// allowed to read and write it, but must not subscribe to it.
    output_topic(impl Into<String>): Option<String> = None, "none", { kind: OptionKind::Topics };
    /// Whether an output that a cluster's replication would damage fails its record, such as one that is not UTF-8. Turn
    /// it off only for brokers whose replication has been repaired. It has no effect on a standalone broker.
    output_replication_check(bool): bool = true, "true";
    /// Whether the brokers deduplicate the outputs, so that each is stored once even after a crash. The same input must
    /// give the same topics and keys. It needs `output_topic`, a group, Wire v2 and a handler for single records, and
    /// refuses seeks.
    exactly_once(bool): bool = false, "false";
}

/// The upper limit of `max_pending`: four of the largest batches.
pub(crate) const MAX_PENDING: usize = 4_000_000;

impl RunOption {
    /// Returns the row of [`RUN_OPTIONS`] that has this name.
    pub(crate) fn named(name: &str) -> Result<&'static Self> {
        RUN_OPTIONS.iter().find(|row| row.name == name).ok_or_else(|| {
            let all = Vec::from_iter(RUN_OPTIONS.iter().map(|row| row.name)).join(", ");
            Error::new(ErrorKind::InvalidArgument, format!("there is no run option {name:?}: choose from {all}"))
        })
    }
}

/// Selects which records must be handled one at a time and in offset order.
///
/// Busy topics and partitions share a run's slots equally. If a run has several topics and at least four slots, it
/// reserves one or two slots for the idle topics.
///
/// While a partition's calls take only microseconds, they run one after another, which is faster. If one of them then
/// takes longer, the other keys and its `handler_timeout` start up to 2 ms late. In Node, such calls take turns, so
/// with a backlog a record can wait up to 50 ms.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ordering {
    /// The records of each partition are handled in order.
    #[default]
    Partition,
    /// Records with the same partition and key are handled in order. Records without a key count as one key.
    Key,
    /// Any records may be handled concurrently.
    None,
}

impl FromStr for Ordering {
    type Err = Error;

    fn from_str(name: &str) -> Result<Self> {
        match name.trim().to_ascii_lowercase().as_str() {
            "partition" => Ok(Self::Partition),
            "key" => Ok(Self::Key),
            "none" => Ok(Self::None),
            _ => {
                let message = format!("ordering={name:?} is not accepted: it must be partition, key or none");
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
        }
    }
}

impl From<Ordering> for OptionValue {
    fn from(ordering: Ordering) -> Self {
        let name = match ordering {
            Ordering::Partition => "partition",
            Ordering::Key => "key",
            Ordering::None => "none",
        };
        Self::Text(name.to_owned())
    }
}

impl OptionField for Ordering {
    type Given = Self;
    const KIND: OptionKind = OptionKind::Choice(&["partition", "key", "none"]);

    fn from_value(row: &RunOption, value: &OptionValue) -> Result<Self> {
        String::from_value(row, value)?.parse()
    }

    fn value(&self) -> Option<OptionValue> {
        Some((*self).into())
    }
}

#[cfg(test)]
mod tests;
