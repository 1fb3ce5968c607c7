//! Chooses the offset at which reading resumes in a truncated log, and reports the truncation.
//!
//! Reading continues after the last record that is proven unchanged. These cases differ:
//!
//! - If more than 64 records were lost, it continues earlier than necessary, by up to half as many records as were
//!   lost, because older fingerprints are sparse.
//! - If the last unchanged records repeat one value, it continues before them, because they may have been written
//!   again.
//! - If no record proves the log unchanged, as after a restart, it continues [`MAX_REPEATS`] records before the lowest
//!   end or the first changed record that the consumer saw.
//! - If such a log catches up with the position instead, reading continues at the lowest end that the consumer saw,
//!   even with `auto_offset_reset=error`.
//! - If the application seeks to an offset before the lost records, reading continues there at once, without a warning.
//!
//! Records that compaction or retention has removed do not count as changed.

use crate::end_outcome::{Event, Reason};
use crate::error::{Error, ErrorKind, Result};
use crate::logging;
use crate::{context::Context, replay_command::ReplayCommand, settings::Reset, types::TopicPartition};

/// How many records are repeated on the mere suspicion that a loss began earlier than the log shows. A replay below the
/// committed offset cannot be committed, so a restart in its middle leaves the application with outdated values.
pub(super) const MAX_REPEATS: u64 = 500;

/// Counts and logs that a manually assigned partition is read again from offset 0, because of `cause`. With
/// `auto_offset_reset=error`, it fails instead.
pub(in crate::fetch) fn report_replacement(
    cx: &Context,
    partition: &TopicPartition,
    position: u64,
    cause: &str,
) -> Result<()> {
    cx.health.status().log_truncations += 1;
    let problem = format!("{cause}, so offset {position} of {partition} is gone");
    if cx.settings.reset() == Reset::Error {
        let policy = cx.settings.spelled("auto_offset_reset");
        let message = format!("{problem}, and {policy} is set to error: assign the partition again at offset 0");
        return Err(Error::new(ErrorKind::OffsetGap, message));
    }

    cx.delivery.end.report(Event::Skipped(Reason::ReplacedLog(partition.clone())));
    let message = format!("{problem}. Reading continues at offset 0");
    logging::warn!(target: "cursus_consumer::stalled", "{message}");
    cx.health.status().last_error = Some(message);
    Ok(())
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Truncation {
    /// Where reading continues. If the position has not passed it, no record needs repeating.
    pub(in crate::fetch) offset: u64,
    pub(super) evidence: Evidence,
    /// The log's first offset.
    pub(super) earliest: u64,
    /// The end of the log when the loss was noticed.
    pub(super) log_end: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Evidence {
    /// The record before the offset is known to be unchanged.
    Located,
    /// Records are lost, and the logs may diverge before the offset.
    Unlocated,
    /// The log ended at the offset, and has reached the position again. Nothing shows whether its records are the same.
    CaughtUp,
}

impl Truncation {
    /// Counts and logs the truncation. With `auto_offset_reset=error`, it fails if records are certainly lost.
    pub(in crate::fetch) fn report(self, cx: &Context, partition: &TopicPartition, position: u64) -> Result<()> {
        let Self { offset, evidence, earliest, .. } = self;
        let problem = self.describe(partition, position);
        cx.health.status().log_truncations += 1;
        if cx.settings.reset() == Reset::Error && evidence != Evidence::CaughtUp {
            let policy = cx.settings.spelled("auto_offset_reset");
            let message = format!(
                "{problem}, and {policy} is set to error. To read the records that have replaced them, seek back when \
                 the partition is assigned, or set {policy} to earliest"
            );
            return Err(Error::new(ErrorKind::OffsetGap, message));
        }

        if evidence == Evidence::Unlocated && offset > earliest {
            cx.delivery.end.report(Event::Skipped(Reason::UnlocatedLoss(partition.clone())));
        }

        let mut message = format!("{problem}. Reading continues at offset {offset}");
        if evidence != Evidence::Located && offset > earliest {
            let from = Some(format!("{}:{earliest}", partition.partition));
            let command = ReplayCommand { from, ..ReplayCommand::new(&cx.settings, &partition.topic) };
            let remedy = match cx.settings.group_id() {
                Some(_) => format!("move to a new group: {}", command.steps(&cx.settings, cx.is_multi_topic())),
                None => format!("seek to offset {earliest}"),
            };
            message = format!("{message}. If earlier records were replaced too, {remedy}");
        }
        logging::warn!(target: "cursus_consumer::stalled", "{message}");
        cx.health.status().last_error = Some(message);
        Ok(())
    }

    fn describe(self, partition: &TopicPartition, position: u64) -> String {
        let Self { offset, evidence, log_end, .. } = self;
        let extent = match evidence {
            Evidence::Located => format!("it is unchanged below offset {offset}"),
            Evidence::Unlocated => "no record shows where the loss begins".to_owned(),
            Evidence::CaughtUp => {
                return format!(
                    "the log of {partition} may have been truncated below position {position}: it was found to end at \
                     {log_end}, and has grown since. The leader was catching up, or has lost records"
                );
            }
        };
        format!(
            "the log of {partition} was truncated below position {position}: it was found to end at {log_end}, and \
             {extent}. The broker has lost records, or the topic was recreated"
        )
    }
}
