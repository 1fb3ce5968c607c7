//! Compares a log with the checkpoint at which a run continues.
//!
//! A log that contradicts the checkpoint closes the consumer. Another identity proves that at once. Otherwise the leader is
//! confirmed first, and a short log gets the usual time to catch up.

use std::ops::Range;

use cursus_wire::{Group, RecordBatch};

use super::fingerprints::Fingerprint;
use super::verifier::{Found, Verdict, Verifier};
use crate::checkpoint::Checkpoint;
use crate::dead_letters::decode_letters;
use crate::error::{Error, ErrorKind};
use crate::transport::RequestError;

/// The way in which a log contradicts a checkpoint.
enum Mismatch {
    OtherLog,
    OtherRecord,
    /// The log ends at this offset.
    Short(u64),
    /// These offsets may have had records, and precede the log's beginning.
    Deleted(Range<u64>),
}

impl Verifier {
    /// Checks the record before a checkpoint, whose offset is the position and is not 0.
    pub(super) async fn verify_checkpoint(
        &self,
        checkpoint: Checkpoint,
        group: &Group,
    ) -> Result<Verdict, RequestError> {
        let delivery = &self.cx.delivery;
        let identity = self.history.lock().identity;
        if identity.is_some_and(|identity| delivery.checkpoints.is_from_other_log(&self.partition, identity)) {
            return Ok(self.contradiction(checkpoint, &Mismatch::OtherLog));
        }

        let position = checkpoint.offset();
        let gap_end = checkpoint.gap_end().max(self.history.lock().past_gap(position));
        let mut fingerprint = None;
        let mismatch = match self.read(position - 1, 1, group).await? {
            Found::Records(batch) if batch.offset(0) < position => {
                fingerprint = Some(Fingerprint::of_whole(&batch, 0));
                (!starts_before(batch, checkpoint)).then_some(Mismatch::OtherRecord)
            }
            Found::Earliest(earliest) if earliest > gap_end => Some(Mismatch::Deleted(gap_end..earliest)),
            // Compaction or retention has removed only that record and its gap, or no response can hold it.
            Found::Records(_) | Found::Earliest(_) | Found::TooLarge => None,
            Found::End(end) => {
                let log_end = self.log_end(group).await?;
                let end = end.min(log_end);
                self.on_short(position, end).await?;
                // Brokers that give topics an id report a recovering partition as such, and not as empty.
                let must_decide = self.cx.settings.stop_at_end() || self.has_topic_id();
                if self.history.lock().may_catch_up(None, end, must_decide) {
                    return Ok(Verdict::Behind(end));
                }
                // A record that stays unreadable in a log that is long enough has been compacted.
                (log_end < position).then_some(Mismatch::Short(log_end))
            }
        };

        if let Some(mismatch) = mismatch {
            let leader = self.logs.confirmed_leader(self.partition.partition).await?;
            self.expect_leader(&leader)?;
            return Ok(self.contradiction(checkpoint, &mismatch));
        }

        if delivery.end.is_doubtful(&self.partition) {
            let log_end = self.log_end(group).await?;
            delivery.end.replace_stale(&self.partition, position, log_end);
        }
        self.history.lock().restart_with(fingerprint);
        self.history.lock().gap = position..gap_end;
        self.limit_commits(None);
        delivery.checkpoints.set_log(&self.partition, self.state.epoch, self.state.fetch_epoch, identity);
        delivery.checkpoints.on_verified(&self.partition, self.state.epoch, self.state.fetch_epoch);
        Ok(Verdict::Intact)
    }

    /// Whether one read shows that the last record with a fingerprint is unchanged, if there is one.
    pub(in crate::fetch) async fn has_last_record(&self, group: &Group) -> bool {
        let Some(known) = self.history.lock().fingerprints.all().last().copied() else { return true };
        let Ok(Found::Records(batch)) = self.read(known.offset, 1, group).await else { return false };
        batch.offset(0) == known.offset && Fingerprint::of_whole(&batch, 0).matches(&known)
    }

    fn contradiction(&self, checkpoint: Checkpoint, mismatch: &Mismatch) -> Verdict {
        self.cx.delivery.checkpoints.on_contradicted(&self.partition, self.state.epoch);
        Verdict::Contradicts(self.mismatch_error(checkpoint, mismatch))
    }

    fn mismatch_error(&self, checkpoint: Checkpoint, mismatch: &Mismatch) -> Error {
        const CAUSES: &str =
            "The topic was recreated, the broker has lost records, or the checkpoint is another partition's";
        const REMEDY: &str = "To read this log from its oldest record, delete the stored checkpoint. To continue at \
                              another offset, store that number instead";
        let position = checkpoint.offset();
        let problem = match mismatch {
            Mismatch::OtherLog => {
                format!(
                    "the topic was recreated or truncated since then, or the checkpoint is another topic's. {REMEDY}"
                )
            }
            Mismatch::OtherRecord => {
                format!("the record at offset {} is not the one that was stored. {CAUSES}. {REMEDY}", position - 1)
            }
            Mismatch::Short(end) => {
                format!("the log ends at offset {end}, before offset {position}. {CAUSES}. {REMEDY}")
            }
            Mismatch::Deleted(Range { start, end }) => format!(
                "the unread offsets {start} to {} have been deleted, probably by retention. To continue without them, \
                 store {end} as the checkpoint",
                end - 1
            ),
        };
        let message = format!("cannot continue {} at its checkpoint {checkpoint}: {problem}", self.partition);
        Error::new(ErrorKind::OffsetGap, message)
    }
}

/// Whether the batch's first record is the one that the checkpoint was made for. Handlers get letters in decoded form.
fn starts_before(batch: RecordBatch, checkpoint: Checkpoint) -> bool {
    checkpoint.follows(&decode_letters(batch).record(0))
}
