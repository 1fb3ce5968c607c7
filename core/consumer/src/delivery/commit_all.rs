//! Decides what a commit without arguments covers.
//!
//! Such a commit claims that every polled record is written. With acknowledgements or handlers it covers only the
//! processed records. Otherwise it also covers the open ones, unless one of these cases puts that claim in doubt:
//!
//! | Case | Partitions | Lasts | Stored in |
//! | --- | --- | --- | --- |
//! | A close interrupts the application's batch | Those of that batch's poll | Until the application asks for more records | `Inner::stop_deadline`, `PartitionState::is_reported` and `PollState::awaited` |
//! | A revocation callback has outlasted its poll, and other code commits | All | Until that callback ends | `RunningCallback::is_overtaken` |
//! | A revocation callback has failed | All | Until the next poll or loop step has run the callbacks that are due | `PollState::has_failed_revocation` |
//! | An error of the application causes the close | All | Through the close | `PollState::is_closing_after_error` |
//! | A revocation callback has ended after outlasting its poll | Those that it revoked | Until they are released | `PartitionState::has_had_slow_callback` |
//!
//! A callback that returns proves no write, because it may have put its rows back or discarded them. The consumer
//! therefore never makes up for what a commit has left out. It warns, except in the first case, and a job is incomplete
//! if it ends with such records uncommitted. These rules are frozen: change them only to prevent a lost record.
//!
//! A callback that returns within its poll leaves no doubt, because released programs flush and commit right after it.
//! If such a callback discards rows, it must `nack` them, or a commit before the release covers them.

use super::state::{Inner, PartitionState};
use crate::batch::{FencedOffset, FencedOffsets, FramePart};
use crate::error::{Error, Result};
use crate::logging;
use crate::types::{State, TopicPartition, listed};

/// The code that makes a commit without arguments.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommitOrigin {
    RebalanceCallback,
    OtherCode,
}

/// Why a partition's open records may not have been written.
#[derive(Clone, Copy)]
enum Doubt {
    CallbackRunning,
    CallbackFailed,
    ClosingAfterError,
    CallbackEnded,
}

impl Doubt {
    fn describe(self) -> &'static str {
        match self {
            Self::CallbackRunning => "a revocation callback is still running",
            Self::CallbackFailed => "a revocation callback has failed",
            Self::ClosingAfterError => "an error is closing the consumer",
            Self::CallbackEnded => "their revocation callback has already ended",
        }
    }
}

/// Returns the offsets to commit, and notes the records that they leave out.
pub(super) fn offsets(inner: &mut Inner, undelivered: &[FramePart], origin: CommitOrigin) -> Result<FencedOffsets> {
    check_assignment(inner)?;

    let mut fenced = FencedOffsets::new();
    let mut left_out = Vec::new();
    for (partition, state) in inner.buffer.iter() {
        let processed = state.progress.processed();
        let polled = if inner.rule().reports_each_record() { None } else { state.progress.returned() };
        let claimed = due_offset(partition, state, polled.max(processed), undelivered);

        let doubt = doubt(inner, state, origin);
        let is_trusted = doubt.is_none() && !is_interrupted(inner, partition, state);
        let allowed = if is_trusted { claimed } else { due_offset(partition, state, processed, undelivered) };
        if let Some(offset) = allowed {
            fenced.insert(partition.clone(), FencedOffset { epoch: state.epoch, offset });
        }
        if let (Some(doubt), Some(end)) = (doubt, claimed)
            && allowed < claimed
            && state.commits.submitted().max(state.commits.left_out) < end
        {
            left_out.push((partition.clone(), end, doubt));
        }
    }

    if let Some((_, _, doubt)) = left_out.first() {
        warn(inner, *doubt);
    }
    for (partition, end, _) in left_out {
        if let Some(state) = inner.buffer.get_mut(&partition) {
            state.commits.left_out = end;
        }
    }
    Ok(fenced)
}

/// Fails if the commit could mean records of an assignment that has ended.
fn check_assignment(inner: &mut Inner) -> Result<()> {
    inner.check_open()?;

    let stale: Vec<_> = inner.events.stale().iter().cloned().collect();
    let has_lost_all = inner.topics.local_generation() > 0 && inner.buffer.is_empty();
    let awaits_assignment = inner.state == State::Rebalancing && has_lost_all;
    if stale.is_empty() && !awaits_assignment {
        return Ok(());
    }
    let cause = if stale.is_empty() {
        "a rebalance is in progress, and nothing is assigned".to_owned()
    } else {
        format!("a rebalance ended the assignment of {}", listed(&stale))
    };
    inner.events.mark_urgent();
    let message = format!("nothing was committed: {cause}. Poll to continue");
    Err(Error::rebalancing(message, stale, Vec::new()))
}

fn doubt(inner: &Inner, state: &PartitionState, origin: CommitOrigin) -> Option<Doubt> {
    if origin == CommitOrigin::OtherCode && inner.events.is_revocation_overtaken() {
        Some(Doubt::CallbackRunning)
    } else if inner.polls.has_failed_revocation {
        Some(Doubt::CallbackFailed)
    } else if inner.polls.is_closing_after_error {
        Some(Doubt::ClosingAfterError)
    } else if state.has_had_slow_callback {
        Some(Doubt::CallbackEnded)
    } else {
        None
    }
}

/// Whether the application may be closing because it failed in the middle of its last batch. A commit from the revocation
/// callback must then not cover that batch.
fn is_interrupted(inner: &Inner, partition: &TopicPartition, state: &PartitionState) -> bool {
    inner.stop_deadline.is_some() && state.is_reported && inner.polls.is_awaited_for(partition)
}

/// Lowers `offset` to the partition's first undelivered record. Returns `None` if that is committed already.
fn due_offset(
    partition: &TopicPartition,
    state: &PartitionState,
    offset: Option<u64>,
    undelivered: &[FramePart],
) -> Option<u64> {
    let mut offset = offset?;
    for part in undelivered {
        if let Some(held) = part.first_offset_in(partition, state.epoch, state.progress.seek_epoch()) {
            offset = offset.min(held);
        }
    }
    (state.commits.committed().unwrap_or(0) < offset).then_some(offset)
}

/// The commit succeeds, so nothing else tells the application that it has not covered these records.
fn warn(inner: &mut Inner, doubt: Doubt) {
    let cause = doubt.describe();
    let message = format!(
        "a commit without arguments left out polled records, because {cause} and they may not have been written. \
         They may be delivered again: pass the written records to commit"
    );
    inner.effects.log.defer(move || logging::warn!(target: "cursus_consumer::stalled", "{message}"));
}
