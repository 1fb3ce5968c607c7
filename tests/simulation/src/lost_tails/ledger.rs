//! The oracle for lost tails. Offsets are reused and values repeat, so each record carries an id as its producer epoch,
//! which the consumer does not compare.
//!
//! Every surviving record must be processed. A skipped one is excused only if all of these hold:
//!
//! - Its offset was stored by a commit that was sent before any owner of the partition had a reply that showed the
//!   loss. Such a reply has too low an end, or another record at an offset that the member had fetched for delivery.
//! - The leader had not told the member that skipped it of too low an end. That is an end below the committed offset,
//!   or below a record that the member had fetched.
//! - That member did not continue after records of its own whose contents had changed.
//!
//! The oracle also excuses the records before the lowest end of a log that caught up, and those beyond [`MAX_REPEATS`].
//!
//! A member may go back below the committed offset only after a loss in that partition. It may repeat [`MAX_REPEATS`]
//! records, plus half the loss if it had read the partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use cursus_wire::batch::RecordDetails;

use super::positions::{Position, Positions, Rewind};

/// The documented number of records that a consumer repeats before a loss that it cannot locate.
const MAX_REPEATS: u64 = 500;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Content {
    Unique,
    Ping,
    Control,
}

struct Written {
    partition: u32,
    offset: u64,
    content: Content,
    /// The members that have processed the record.
    readers: BTreeSet<usize>,
    /// The members that have fetched the record for delivery.
    receivers: BTreeSet<usize>,
}

impl Written {
    fn is_unprocessed(&self) -> bool {
        self.content != Content::Control && self.readers.is_empty()
    }

    fn differs_from(&self, other: &Self) -> bool {
        self.content != other.content || self.content == Content::Unique
    }
}

/// One lost tail of a partition.
struct Loss {
    partition: u32,
    /// The ids of the lost records.
    records: Vec<usize>,
    offsets: Range<u64>,
    /// The number of records that had been written by then, in all partitions.
    written: usize,
    /// Whether an owner of the partition has received another record in the place of a lost one.
    is_change_seen: bool,
    /// The offsets that were sent in commits before the loss was seen, and not sent again later.
    early_commits: BTreeSet<u64>,
    /// The highest of them that the brokers have stored.
    committed: u64,
    short_ends: Vec<ShortEnd>,
}

impl Loss {
    /// The lowest end that a member had been told of before it skipped a record.
    fn lowest_end_seen(&self, skip: Skip) -> Option<u64> {
        self.short_ends
            .iter()
            .filter(|seen| seen.member == skip.member && seen.commits <= skip.commit)
            .map(|seen| seen.end)
            .min()
    }

    fn record_at(&self, offset: u64) -> Option<usize> {
        self.records.get(offset.checked_sub(self.offsets.start)? as usize).copied()
    }
}

/// A reply that told a member of too low an end of the log.
struct ShortEnd {
    member: usize,
    end: u64,
    /// Identifies the reply.
    report: usize,
    /// How many commits had been sent for the partition by then.
    commits: usize,
    /// How often the member had gone back in the partition by then.
    rewinds: usize,
}

/// How a record was passed over.
#[derive(Clone, Copy)]
struct Skip {
    member: usize,
    /// The offset at which the member continued.
    next: u64,
    /// The index of its commit among those of the partition.
    commit: usize,
}

/// A commit as it was sent.
struct Commit {
    member: usize,
    offset: u64,
    /// The id of the newest record below `offset` that the member had processed.
    newest: Option<usize>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// Every record ever written. Its index is its id.
    records: Vec<Written>,
    /// Per partition, the id of the record that the log now has at each offset.
    logs: BTreeMap<u32, Vec<usize>>,
    commits: BTreeMap<u32, Vec<Commit>>,
    /// Per member and partition, the ids of the records that it has processed, without control records.
    processed: BTreeMap<(usize, u32), BTreeSet<usize>>,
    losses: Vec<Loss>,
    positions: Positions,
    /// The member, partition and end of each report of an outdated copy whose broker was then confirmed as the leader.
    lagging_ends: BTreeSet<(usize, u32, u64)>,
    pub(super) violation: Option<String>,
}

impl Ledger {
    pub(super) fn end(&self, partition: u32) -> u64 {
        self.logs.get(&partition).map_or(0, Vec::len) as u64
    }

    /// The highest end offset that the partition has ever had.
    pub(super) fn highest_end(&self, partition: u32) -> u64 {
        let losses = self.losses.iter().filter(|loss| loss.partition == partition);
        losses.map(|loss| loss.offsets.end).fold(self.end(partition), u64::max)
    }

    /// Appends a record, and returns its id.
    pub(super) fn write(&mut self, partition: u32, content: Content) -> usize {
        let id = self.records.len();
        let (readers, receivers) = Default::default();
        self.records.push(Written { partition, offset: self.end(partition), content, readers, receivers });
        self.logs.entry(partition).or_default().push(id);
        id
    }

    /// Returns a record's id. A control record carries none, so it is taken for the latest one at its offset.
    pub(super) fn identify(&self, partition: u32, offset: u64, value: &[u8], details: &RecordDetails<'_>) -> usize {
        if value == b"ping" || value.first().is_some_and(u8::is_ascii_digit) {
            return details.producer_epoch.unwrap_or(0) as usize;
        }
        let is_match = |it: &Written| (it.content, it.partition, it.offset) == (Content::Control, partition, offset);
        self.records.iter().rposition(is_match).expect("a control record was written there")
    }

    pub(super) fn lose_tail(&mut self, partition: u32, end: u64) {
        let commits = self.commits.get(&partition).into_iter().flatten();
        let loss = Loss {
            partition,
            offsets: end..self.end(partition),
            records: self.logs.entry(partition).or_default().drain(end as usize..).collect(),
            written: self.records.len(),
            is_change_seen: false,
            early_commits: commits.map(|commit| commit.offset).collect(),
            committed: 0,
            short_ends: Vec::new(),
        };
        self.losses.push(loss);
    }

    pub(super) fn has_losses(&self) -> bool {
        !self.losses.is_empty()
    }

    pub(super) fn on_fetched(&mut self, member: usize, id: usize) {
        self.records[id].receivers.insert(member);
        let Written { partition, offset, .. } = self.records[id];
        self.position(member, partition).advance(offset + 1);
    }

    pub(super) fn position(&mut self, member: usize, partition: u32) -> &mut Position {
        self.positions.entry((member, partition)).or_default()
    }

    /// Checks a request for records to deliver. Only a loss in that partition justifies a replay of committed records.
    pub(super) fn on_fetch_request(&mut self, member: usize, partition: u32, offset: u64) {
        let end = self.end(partition);
        let commits = self.commits.get(&partition).map_or(0, Vec::len);
        let Some(committed) = self.position(member, partition).on_fetch(offset, end, commits) else { return };
        if self.lagging_ends.contains(&(member, partition, offset)) {
            return;
        }
        let has_read = self.records.iter().any(|it| it.partition == partition && it.receivers.contains(&member));
        let justifies = |loss: &Loss| {
            // A member remembers fewer of its older records, so it may miss the start of a loss by half its distance.
            let gap = if has_read { (self.highest_end(partition) - loss.offsets.start) / 2 + 1 } else { 0 };
            loss.offsets.start <= offset + gap + MAX_REPEATS
        };
        if !self.losses.iter().filter(|loss| loss.partition == partition).any(justifies) {
            self.violation.get_or_insert(format!(
                "member {member} went back to {partition}:{offset}, further below the committed offset {committed} than \
                 any loss justifies"
            ));
        }
    }

    /// The number of records written so far, which is the id of the next one.
    pub(super) fn written(&self) -> usize {
        self.records.len()
    }

    /// Checks a partition of a job that has reached its end, and that began when `written` records existed. The rules for
    /// skips cover the reused offsets.
    pub(super) fn on_job_end(&mut self, member: usize, partition: u32, written: usize) {
        let is_left = |id: &usize| {
            let record = &self.records[*id];
            *id < written
                && record.partition == partition
                && self.predecessors(record).next().is_none()
                && self.losses.iter().all(|loss| loss.partition != partition || loss.committed <= record.offset)
        };
        let left = self.unprocessed().find(is_left);
        if let Some(id) = left {
            let offset = self.records[id].offset;
            self.violation
                .get_or_insert(format!("job {member} reached its end without record {id} at {partition}:{offset}"));
        }
    }

    /// Records that a broker has sent a record to the owner of its partition, for delivery or for a check of the log.
    pub(super) fn on_received(&mut self, member: usize, id: usize) {
        let record = &self.records[id];
        for loss in self.losses.iter_mut().filter(|loss| loss.partition == record.partition && loss.written <= id) {
            let lost = loss.record_at(record.offset).map(|id| &self.records[id]);
            loss.is_change_seen |=
                lost.is_some_and(|lost| lost.receivers.contains(&member) && lost.differs_from(record));
        }
    }

    /// Records that a broker has told the owner of a partition where its log ends.
    pub(super) fn on_log_end(&mut self, member: usize, partition: u32, end: u64, report: usize) {
        let commits = self.commits.get(&partition).map_or(0, Vec::len);
        let rewinds = self.positions.get(&(member, partition)).map_or(0, |position| position.rewinds.len());
        for loss in self.losses.iter_mut().filter(|loss| loss.partition == partition && end < loss.offsets.end) {
            let mut lost = loss.records.iter().map(|id| &self.records[*id]);
            // An end beyond all that was committed or received is normal, even if lost records are still in transit.
            if end < loss.committed || lost.any(|it| it.offset >= end && it.receivers.contains(&member)) {
                loss.short_ends.push(ShortEnd { member, end, report, commits, rewinds });
            }
        }
    }

    /// Withdraws a report whose broker lost the leadership before the member could confirm it.
    pub(super) fn on_reporter_deposed(&mut self, report: usize) {
        for loss in &mut self.losses {
            loss.short_ends.retain(|seen| seen.report != report);
        }
    }

    /// Accepts the end of an outdated copy, because its broker became the leader before the member could refute it.
    pub(super) fn on_reporter_elected(&mut self, member: usize, partition: u32, end: u64) {
        if end < self.end(partition) {
            self.lagging_ends.insert((member, partition, end));
        }
    }

    pub(super) fn has_lagging_leaders(&self) -> bool {
        !self.lagging_ends.is_empty()
    }

    /// Records the group's committed offsets.
    pub(super) fn on_stored(&mut self, offsets: &BTreeMap<u32, u64>) {
        for loss in &mut self.losses {
            if let Some(offset) = offsets.get(&loss.partition).filter(|offset| loss.early_commits.contains(offset)) {
                loss.committed = *offset;
            }
        }
    }

    /// Records that a member has sent a commit.
    pub(super) fn on_commit(&mut self, member: usize, partition: u32, offset: u64) {
        for loss in self.losses.iter_mut().filter(|loss| loss.partition == partition) {
            if loss.is_change_seen || !loss.short_ends.is_empty() {
                loss.early_commits.remove(&offset);
            } else {
                loss.early_commits.insert(offset);
            }
        }
        let processed = self.processed.entry((member, partition)).or_default();
        let newest = processed.iter().copied().rfind(|id| self.records[*id].offset < offset);
        self.commits.entry(partition).or_default().push(Commit { member, offset, newest });
    }

    pub(super) fn on_processed(&mut self, member: usize, partition: u32, offset: u64, id: usize) {
        let record = &mut self.records[id];
        record.readers.insert(member);
        if record.content != Content::Control {
            self.processed.entry((member, partition)).or_default().insert(id);
        }
        if (record.partition, record.offset) != (partition, offset) {
            self.violation.get_or_insert(format!("record {id} was delivered at {partition}:{offset}"));
        }
    }

    /// Finds the first commit that covered a newer record than this one.
    fn skip_of(&self, id: usize) -> Option<Skip> {
        let partition = self.records[id].partition;
        let commits = self.commits.get(&partition)?;
        let commit = commits.iter().position(|commit| commit.newest > Some(id))?;
        let member = commits[commit].member;
        let next = self.processed[&(member, partition)].range(id..).next()?;
        Some(Skip { member, next: self.records[*next].offset, commit })
    }

    /// Returns why no consumer should have skipped this unprocessed record, or `None` if one of the losses excuses it.
    fn blame(&self, id: usize) -> Option<String> {
        let Some(skip) = self.skip_of(id) else { return Some("no later one was committed".to_owned()) };
        let partition = self.records[id].partition;
        let losses = self.losses.iter().filter(|loss| loss.partition == partition && loss.written <= id);
        let objections = losses.map(|loss| self.objection(loss, id, skip)).collect::<Option<Vec<_>>>()?;
        Some(format!("member {} continued at {}, which no loss excuses: {objections:?}", skip.member, skip.next))
    }

    /// Returns why a loss does not excuse that `member` skipped a record and continued at `next`. Brokers cannot lower an
    /// offset that was committed before anyone saw the loss, and a member may start there unless it knows better.
    fn objection(&self, loss: &Loss, id: usize, skip: Skip) -> Option<&'static str> {
        let Written { partition, offset, .. } = self.records[id];
        let Skip { member, next, .. } = skip;
        if let Some(rewind) = self.rewind_of(id, skip).filter(|_| loss.offsets.contains(&offset)) {
            if self.is_bounded(loss, skip, rewind) {
                return None;
            }
            if rewind.log_end < rewind.from && loss.lowest_end_seen(skip).is_some_and(|end| end <= offset + MAX_REPEATS)
            {
                return Some("the log stayed short, and the member went back too little");
            }
        }
        let lost: Vec<_> = loss.records.iter().map(|id| &self.records[*id]).filter(|it| it.offset >= offset).collect();
        let start = next.min(loss.committed);
        // A commit also passes control records, which nobody processes.
        if start <= offset || lost.iter().all(|it| it.is_unprocessed()) {
            return Some("its offset was not committed for a lost record before the loss was seen");
        }
        // Control records may lie between where the member went back to and its next record.
        let resumed = self.rewind_of(id, skip).map_or(start, |rewind| rewind.to.min(start));
        if loss.lowest_end_seen(skip).is_some_and(|end| end < resumed) {
            return Some("the member saw a shorter log");
        }
        // If another member has read further meanwhile, changed records do not show whether it went back for them.
        let own: Vec<_> = lost.iter().filter(|it| it.readers.contains(&member)).collect();
        let log = &self.logs[&partition];
        let has_changed = |it: &Written| it.offset < start && it.differs_from(&self.records[log[it.offset as usize]]);
        let could_compare = own.iter().any(|it| it.offset + 1 >= start) && own.iter().any(|it| has_changed(it));
        could_compare.then_some("the member had processed other records at these offsets")
    }

    /// Finds the move with which a member went back, but not as far as the record that it skipped.
    fn rewind_of(&self, id: usize, skip: Skip) -> Option<Rewind> {
        let Written { partition, offset, .. } = self.records[id];
        let rewinds = &self.positions.get(&(skip.member, partition))?.rewinds;
        rewinds.iter().copied().filter(|it| offset < it.to && it.commits <= skip.commit).min_by_key(|it| it.to)
    }

    /// Whether a member went back by [`MAX_REPEATS`] from all that it knew to be lost. Its own earlier records would have
    /// located the loss, unless some of them were replaced by identical ones.
    fn is_bounded(&self, loss: &Loss, skip: Skip, rewind: Rewind) -> bool {
        // A later loss can show a lower end, which the member could not know when it went back.
        let seen = loss.short_ends.iter().filter(|seen| seen.member == skip.member && seen.rewinds <= rewind.index);
        let known = seen.map(|seen| seen.end).fold(rewind.from, u64::min);
        let lost = loss.records.iter().map(|id| &self.records[*id]);
        let own: Vec<_> = lost.filter(|it| it.receivers.contains(&skip.member)).collect();
        let could_locate = own.iter().any(|it| it.offset < rewind.to)
            && own.iter().any(|it| it.offset + 1 >= rewind.from)
            && own.iter().all(|it| it.content != Content::Ping);
        rewind.to + MAX_REPEATS <= known && !could_locate
    }

    fn unprocessed(&self) -> impl Iterator<Item = usize> {
        self.logs.values().flatten().copied().filter(|id| self.records[*id].is_unprocessed())
    }

    /// Describes the first record of the logs that must still be processed.
    pub(super) fn missing(&self) -> Option<String> {
        let (id, blame) = self.unprocessed().find_map(|id| Some((id, self.blame(id)?)))?;
        let Written { partition, offset, .. } = self.records[id];
        Some(format!("record {id} at {partition}:{offset} was never processed, and {blame}"))
    }

    /// The lost records that were processed at this record's offset.
    fn predecessors<'a>(&'a self, record: &'a Written) -> impl Iterator<Item = &'a Written> {
        let losses = self.losses.iter().filter(|loss| loss.partition == record.partition);
        let lost = losses.filter_map(|loss| Some(&self.records[loss.record_at(record.offset)?]));
        lost.filter(|lost| !lost.readers.is_empty())
    }

    pub(super) fn count_processed_at_reused_offsets(&self) -> u64 {
        let current = self.logs.values().flatten().map(|id| &self.records[*id]);
        current.filter(|it| !it.readers.is_empty() && self.predecessors(it).next().is_some()).count() as u64
    }

    /// Counts the skipped records that a replay of the whole partition would have delivered: those before the lowest end
    /// of a log that caught up, and those beyond [`MAX_REPEATS`].
    pub(super) fn count_skipped_by_bounds(&self) -> (u64, u64) {
        let (mut caught_up, mut bounded) = (0, 0);
        for id in self.unprocessed() {
            let Some((skip, rewind)) = self.skip_of(id).and_then(|skip| Some((skip, self.rewind_of(id, skip)?))) else {
                continue;
            };
            let losses = || self.losses.iter().filter(|loss| loss.partition == self.records[id].partition);
            if losses().any(|loss| loss.lowest_end_seen(skip) == Some(rewind.to)) {
                caught_up += 1;
            } else if losses().any(|loss| self.is_bounded(loss, skip, rewind)) {
                bounded += 1;
            }
        }
        (caught_up, bounded)
    }

    /// Counts the unprocessed records: those identical to one that was processed at the same offset, and the others.
    pub(super) fn count_skipped(&self) -> (u64, u64) {
        let skipped = self.unprocessed().map(|id| &self.records[id]);
        let (identical, others): (Vec<_>, Vec<_>) =
            skipped.partition(|it| self.predecessors(it).any(|lost| !lost.differs_from(it)));
        (identical.len() as u64, others.len() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 0 processes offsets 0 and 1, and the log loses 1. After `events`, `next_owner` continues at 2.
    fn missing(next_owner: usize, events: impl FnOnce(&mut Ledger)) -> Option<String> {
        let mut ledger = Ledger::default();
        for offset in 0..2 {
            let id = ledger.write(0, Content::Unique);
            ledger.on_fetched(0, id);
            ledger.on_processed(0, 0, offset, id);
        }
        ledger.lose_tail(0, 1);
        events(&mut ledger);
        ledger.on_stored(&[(0, 2)].into());
        ledger.write(0, Content::Unique);
        let id = ledger.write(0, Content::Unique);
        ledger.on_processed(next_owner, 0, 2, id);
        ledger.on_commit(next_owner, 0, 3);
        ledger.on_stored(&[(0, 3)].into());
        // What the member sees after its commit cannot have prevented the skip.
        ledger.on_log_end(next_owner, 0, 1, 0);
        ledger.missing()
    }

    #[test]
    fn a_replay_needs_a_loss_within_500_records() {
        for (end, offset, is_allowed) in
            [(None, 2_000, true), (None, 1_999, false), (Some(1_900), 1_400, true), (Some(1_900), 1_399, false)]
        {
            let mut ledger = Ledger::default();
            (0..2_000).for_each(|_| _ = ledger.write(0, Content::Unique));
            end.into_iter().for_each(|end| ledger.lose_tail(0, end));
            ledger.position(0, 0).on_committed_offset(2_000);
            ledger.on_fetch_request(0, 0, offset);
            assert_eq!(ledger.violation.is_none(), is_allowed, "{end:?}, {offset}");
        }
    }

    #[test]
    fn only_an_early_commit_and_an_owner_without_evidence_excuse_a_skip() {
        let commit_then_see = |member| {
            move |ledger: &mut Ledger| {
                ledger.on_commit(0, 0, 2);
                ledger.on_stored(&[(0, 2)].into());
                ledger.on_log_end(member, 0, 1, 0);
            }
        };
        let see_then_retry = |ledger: &mut Ledger| {
            ledger.on_commit(0, 0, 2);
            ledger.on_log_end(0, 0, 1, 0);
            ledger.on_commit(0, 0, 2);
        };
        assert_eq!(missing(1, commit_then_see(0)), None);
        assert!(missing(1, commit_then_see(1)).unwrap().contains("saw a shorter log"));
        assert!(missing(1, see_then_retry).unwrap().contains("before the loss was seen"));
        assert!(missing(0, |_| ()).unwrap().contains("had processed other records"));
    }
}
