//! The manual's rules for when a record is finished, and the invariants that follow from them. The model records what
//! the application did and what the brokers have committed, as plain numbers. It uses none of the engine's types.
//!
//! Where the manual allows two outcomes, the model accepts both: the record may be committed, but need not be.
//!
//! - A committed record was finished under its mode's rule, or skipped on purpose. A violation is `Unfinished`, or its
//!   likely cause: `SkippedByRewind` or `AckedByHandler`.
//! - After a `nack` or a seek back, no call finishes the older copies of the records from there on (`Unfinished`).
//! - Only a later commit or `ack` sends the records of a commit that has failed (`FailedCommitSent`), and they are
//!   not delivered again unless delivery goes back (`Repeated`).
//! - A commit of records that would pass an unfinished one is refused (`CommitNotRefused`), and no other is (`Error`).
//! - By default, asking for more while a record is unfinished closes the consumer (`UnfinishedUnnoticed`), unless an
//!   error, an interrupted commit, a left loop, a seek or a stop came first. Nothing else does, and the error names that
//!   record (`Error`).
//! - A record that a buffered sink has committed is in its store (`Unfinished`).
//! - A graceful handover within its deadline repeats nothing (`Repeated`, `AckNotAwaited`, `WorkNotAwaited`).
//! - A failed record that `ack` has skipped does not return in that assignment (`SkipIgnored`).
//! - In the end, every record is finished or skipped, and every member closes (`Stalled`).
//! - Calls otherwise fail only because of a rebalance, which may interrupt a replay, or a close (`Error`).

mod commits;
mod duties;
mod log;
mod tenure;

use std::collections::BTreeMap;
use std::ops::Range;

pub(super) use self::commits::Request;
use self::{log::Log, tenure::Tenure};
use super::violation::{Fault, Violation};
use crate::topics::TOPIC;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Default,
    Auto,
    Manual,
    Ack,
}

/// One delivery of one record.
#[derive(Debug, Clone, Copy)]
pub(super) struct Delivery {
    pub(super) member: usize,
    pub(super) partition: u32,
    pub(super) offset: u64,
    assignment: u64,
    serial: u64,
}

struct Member {
    mode: Mode,
    is_in_run: bool,
    /// A run has ended, and no poll or loop has received a record since.
    follows_run: bool,
    /// A handover must also handle the queued records below a finished one. A pause, seek or failure ends that duty.
    fills_gaps: bool,
    /// The member has the time that its handovers need.
    is_graceful: bool,
    is_stopping: bool,
    /// A call has failed or a loop was left, since the application last asked for records.
    is_interrupted: bool,
    /// The application has left records unfinished on purpose.
    is_careless: bool,
    /// The application has sought to before a committed offset.
    has_replayed: bool,
    /// The records for which its current request may close the consumer.
    forgotten: Vec<(u32, u64)>,
    tenures: BTreeMap<u32, Tenure>,
}

impl Member {
    fn tracks_duties(&self) -> bool {
        !self.is_in_run && matches!(self.mode, Mode::Default | Mode::Manual)
    }
}

pub(super) struct Model {
    logs: Vec<Log>,
    members: Vec<Member>,
    last_serial: u64,
    last_ticket: u64,
    violations: Vec<Violation>,
}

/// The group and its topic.
impl Model {
    pub(super) fn new(partitions: u32) -> Self {
        let logs = (0..partitions).map(|_| Log::default()).collect();
        Self { logs, members: Vec::new(), last_serial: 0, last_ticket: 0, violations: Vec::new() }
    }

    pub(super) fn produce(&mut self, partition: u32, offsets: Range<u64>) {
        self.logs[partition as usize].append(offsets);
    }

    /// Adds a member, and returns its number.
    pub(super) fn join(&mut self, mode: Mode) -> usize {
        self.members.push(Member {
            mode,
            is_in_run: false,
            follows_run: false,
            fills_gaps: false,
            is_graceful: true,
            is_stopping: false,
            is_interrupted: false,
            is_careless: false,
            has_replayed: false,
            forgotten: Vec::new(),
            tenures: BTreeMap::new(),
        });
        self.members.len() - 1
    }

    /// The member is closed, expired or given too little time, so its handovers may repeat records.
    pub(super) fn hurry(&mut self, member: usize) {
        self.members[member].is_graceful = false;
    }

    pub(super) fn stop(&mut self, member: usize) {
        self.members[member].is_stopping = true;
    }

    pub(super) fn is_stopping(&self, member: usize) -> bool {
        self.members[member].is_stopping
    }

    /// The first invariant: a committed record was finished, or skipped on purpose.
    pub(super) fn observe_commit(&mut self, partition: u32, committed: u64) {
        let log = &mut self.logs[partition as usize];
        if log.committed == committed {
            return;
        }
        for (offset, fault) in log.commit(committed) {
            self.report(fault, format!("{partition}@{offset} is unfinished, but {committed} was committed"));
        }
    }

    /// A sink has written a record to its store.
    pub(super) fn store(&mut self, partition: u32, offset: u64) {
        self.logs[partition as usize].settle(offset);
    }

    /// The second invariant: a graceful handover waits for the work in progress, and commits what is finished.
    /// Returns true if the handover was graceful.
    pub(super) fn end_assignment(&mut self, member: usize, partition: u32, is_lost: bool) -> bool {
        let (owner, log) = (&mut self.members[member], &self.logs[partition as usize]);
        let Some(tenure) = owner.tenures.remove(&partition) else { return false };
        if is_lost || !owner.is_graceful {
            return false;
        }
        let limit = if owner.fills_gaps { None } else { tenure.first_unfinished(log) };
        let repeated = tenure.done.range(log.committed..).find(|offset| limit.is_none_or(|limit| **offset < limit));
        let abandoned = tenure.open.iter().find_map(|(offset, open)| Some((offset, open.awaited?)));
        if let Some(offset) = repeated {
            let committed = log.committed;
            let detail = format!("member {member} finished {partition}@{offset}, but handed over at {committed}");
            self.report(Fault::Repeated, detail);
        }
        if let Some((offset, fault)) = abandoned {
            self.report(fault, format!("member {member} handed over while it was working on {partition}@{offset}"));
        }
        true
    }

    /// A record that is neither finished nor skipped.
    pub(super) fn first_owed(&self) -> Option<(usize, u64)> {
        self.logs.iter().enumerate().find_map(|(partition, log)| Some((partition, log.first_owed()?)))
    }

    pub(super) fn report(&mut self, fault: Fault, detail: String) {
        if self.violations.iter().all(|earlier| earlier.fault != fault) {
            self.violations.push(Violation { fault, detail });
        }
    }

    pub(super) fn violations(&self) -> &[Violation] {
        &self.violations
    }

    /// The tenure that a record was delivered in, unless it has ended.
    fn tenure_of(&mut self, delivery: Delivery) -> Option<&mut Tenure> {
        let tenure = self.members[delivery.member].tenures.get_mut(&delivery.partition);
        tenure.filter(|tenure| tenure.assignment == delivery.assignment)
    }

    fn log_of(&mut self, delivery: Delivery) -> &mut Log {
        &mut self.logs[delivery.partition as usize]
    }
}

/// Polls, loops, and the calls that the application makes on their records.
impl Model {
    /// A poll, a loop or a handler has received a record.
    pub(super) fn deliver(&mut self, member: usize, partition: u32, offset: u64, assignment: u64) -> Delivery {
        self.last_serial += 1;
        let delivery = Delivery { member, partition, offset, assignment, serial: self.last_serial };
        let (owner, log) = (&mut self.members[member], &mut self.logs[partition as usize]);
        let awaited = match owner.mode {
            _ if owner.is_in_run => Some(Fault::WorkNotAwaited),
            Mode::Default | Mode::Auto => Some(Fault::WorkNotAwaited),
            Mode::Ack => Some(Fault::AckNotAwaited),
            Mode::Manual => None,
        };
        owner.follows_run = false;
        // An error excuses only the records that were delivered before it.
        owner.is_interrupted = false;
        let tracks_duties = owner.tracks_duties();
        let tenure = owner.tenures.entry(partition).or_insert_with(|| Tenure::new(assignment));
        tenure.deliver(delivery, awaited, log);
        let is_expected = !tracks_duties || tenure.duties.deliver(delivery);
        if !tracks_duties {
            tenure.duties.deliver_to_handler(delivery.offset);
        }
        if owner.is_in_run {
            tenure.highest_started = tenure.highest_started.max(Some(offset));
        }
        log.suspect(offset, Fault::Unfinished);
        if tenure.dismissed.contains(&offset) {
            self.report(Fault::SkipIgnored, format!("member {member} received {partition}@{offset} again"));
        }
        if !is_expected {
            self.report(Fault::Repeated, format!("member {member} received {partition}@{offset} after its commit"));
        }
        delivery
    }

    /// The application polls, or asks its loop for more.
    pub(super) fn ask_for_more(&mut self, member: usize) {
        match self.members[member].mode {
            Mode::Default => self.require_finished(member),
            Mode::Auto => self.finish_open(member),
            Mode::Manual | Mode::Ack => {}
        }
    }

    fn finish_open(&mut self, member: usize) {
        for (partition, tenure) in &mut self.members[member].tenures {
            for offset in std::mem::take(&mut tenure.open).into_keys() {
                tenure.done.insert(offset);
                self.logs[*partition as usize].settle(offset);
            }
        }
    }

    fn require_finished(&mut self, member: usize) {
        self.redeliver_if_interrupted(member);
        let owner = &mut self.members[member];
        for (partition, tenure) in &mut owner.tenures {
            tenure.release(0..u64::MAX);
            if !owner.is_stopping {
                owner.forgotten.extend(tenure.duties.possibly_unfinished().map(|offset| (*partition, offset)));
            }
        }
    }

    /// A loop's step does this again whenever it wakes up, so call it when the step ends too.
    pub(super) fn redeliver_if_interrupted(&mut self, member: usize) {
        let owner = &mut self.members[member];
        if owner.mode != Mode::Default || owner.is_stopping || !std::mem::take(&mut owner.is_interrupted) {
            return;
        }
        for (partition, tenure) in &mut owner.tenures {
            let Some(first) = tenure.duties.possibly_unfinished().next() else { continue };
            tenure.restart(&self.logs[*partition as usize]);
            tenure.duties.rewind(first);
        }
    }

    pub(super) fn has_forgotten_records(&self, member: usize) -> bool {
        !self.members[member].forgotten.is_empty()
    }

    /// A poll or a loop's step has ended, and the consumer is still open.
    pub(super) fn stay_open(&mut self, member: usize) {
        let owner = &mut self.members[member];
        if std::mem::take(&mut owner.forgotten).is_empty() || owner.is_stopping {
            return;
        }
        let mut unnoticed = None;
        for (partition, tenure) in &mut owner.tenures {
            let first = tenure.duties.first_certainly_unfinished(self.logs[*partition as usize].committed);
            unnoticed = unnoticed.or(first.map(|offset| (*partition, offset)));
            tenure.duties.waive_before(u64::MAX);
        }
        if let Some((partition, offset)) = unnoticed {
            let detail = format!("member {member} could ask for more without finishing {partition}@{offset}");
            self.report(Fault::UnfinishedUnnoticed, detail);
        }
    }

    /// The consumer has closed because the application asked for more while a record was unfinished.
    pub(super) fn close_for_unfinished(&mut self, member: usize, message: &str) {
        let owner = &self.members[member];
        let is_named =
            |(partition, offset): &(u32, u64)| message.contains(&format!("{offset} of {TOPIC}-{partition} "));
        if !owner.is_careless || !owner.forgotten.iter().any(is_named) {
            let detail = format!("member {member} had forgotten {:?}: {message}", owner.forgotten);
            self.report(Fault::Error, detail);
        }
    }

    /// The consumer has closed because a rebalance has interrupted a replay.
    pub(super) fn close_for_replay(&mut self, member: usize, message: &str) {
        if !self.members[member].has_replayed {
            self.report(Fault::Error, format!("member {member} had replayed nothing: {message}"));
        }
    }

    /// The application decides not to finish its records.
    pub(super) fn neglect(&mut self, member: usize) {
        self.members[member].is_careless = true;
    }

    /// The consumer has raised an error that is not the application's mistake, or the wait for a commit was cancelled.
    pub(super) fn interrupt(&mut self, member: usize) {
        self.members[member].is_interrupted = true;
    }

    pub(super) fn leave_loop(&mut self, member: usize) {
        match self.members[member].mode {
            Mode::Default => self.interrupt(member),
            Mode::Auto | Mode::Ack => self.restart(member),
            Mode::Manual => {}
        }
    }

    pub(super) fn ack(&mut self, delivery: Delivery) {
        if self.members[delivery.member].is_in_run {
            return;
        }
        if let Some(tenure) = self.tenure_of(delivery)
            && delivery.offset < tenure.void_from(delivery)
        {
            tenure.duties.finish(delivery);
            let covered: Vec<_> = tenure.duties.named_before(delivery.offset).collect();
            for offset in covered {
                self.log_of(delivery).settle(offset);
            }
            self.finish(delivery);
        }
    }

    /// `deliveries` are the failed record and the later ones of its batch.
    pub(super) fn nack(&mut self, deliveries: &[Delivery]) {
        let last_serial = self.last_serial;
        for delivery in deliveries {
            if let Some(tenure) = self.tenure_of(*delivery) {
                tenure.nack(delivery.offset, last_serial);
            }
        }
    }

    /// `position` is what the consumer reported just before the seek.
    pub(super) fn seek(&mut self, member: usize, partition: u32, target: u64, position: u64) {
        let (owner, log) = (&mut self.members[member], &mut self.logs[partition as usize]);
        if target < log.committed {
            owner.has_replayed = true;
        }
        let mut unread = Tenure::default();
        let tenure = owner.tenures.get_mut(&partition).unwrap_or(&mut unread);
        let below: Vec<_> = log.records.range(..target).copied().collect();
        tenure.rewind(target);
        tenure.void(target, self.last_serial);
        if owner.is_in_run {
            let skips = target > position && Some(target) > tenure.highest_started;
            owner.fills_gaps = false;
            tenure.restart(log);
            for offset in below {
                if skips {
                    log.settle(offset);
                } else if target <= position && !tenure.delivered.contains(&offset) {
                    log.suspect(offset, Fault::SkippedByRewind);
                }
            }
            return;
        }
        let writes_off = owner.mode != Mode::Ack;
        if writes_off {
            // The records behind one that is written off are committed only with the next finished one.
            if let Some(first) = tenure.first_unfinished(log).filter(|_| owner.mode == Mode::Default) {
                tenure.done.split_off(&first);
            }
            tenure.open.clear();
            tenure.duties.waive_before(target);
        }
        for offset in below.into_iter().filter(|offset| !tenure.open.contains_key(offset)) {
            log.settle(offset);
            if offset >= position && !tenure.delivered.contains(&offset) || writes_off {
                tenure.passed.insert(offset);
            }
        }
    }

    fn finish(&mut self, delivery: Delivery) {
        self.log_of(delivery).settle(delivery.offset);
        if let Some(tenure) = self.tenure_of(delivery) {
            tenure.finish(delivery);
        }
    }

    fn restart(&mut self, member: usize) {
        for (partition, tenure) in &mut self.members[member].tenures {
            tenure.restart(&self.logs[*partition as usize]);
        }
    }
}

/// Runs.
impl Model {
    pub(super) fn begin_run(&mut self, member: usize) {
        if self.members[member].mode == Mode::Auto {
            self.finish_open(member);
        }
        let owner = &mut self.members[member];
        (owner.is_in_run, owner.fills_gaps) = (true, true);
        for tenure in owner.tenures.values_mut() {
            tenure.duties.begin_run();
        }
        self.restart(member);
    }

    pub(super) fn is_in_run(&self, member: usize) -> bool {
        self.members[member].is_in_run
    }

    /// Even the manual mode allows a commit without arguments after a failed run, for the records that it has finished.
    pub(super) fn follows_run(&self, member: usize) -> bool {
        self.members[member].follows_run
    }

    /// The run has failed or was dropped.
    pub(super) fn abandon_run(&mut self, member: usize) {
        let owner = &mut self.members[member];
        (owner.is_in_run, owner.fills_gaps) = (false, false);
        owner.follows_run = true;
        self.restart(member);
    }

    /// A pause, a timeout or a final failure may keep the run from handling its queued records.
    pub(super) fn interrupt_run(&mut self, member: usize) {
        self.members[member].fills_gaps = false;
    }

    /// The handler or the failure callback has succeeded.
    pub(super) fn succeed(&mut self, delivery: Delivery) {
        self.finish(delivery);
    }

    pub(super) fn fail(&mut self, delivery: Delivery) {
        if let Some(tenure) = self.tenure_of(delivery) {
            tenure.open.remove(&delivery.offset);
        }
    }

    /// A handler acknowledges its own record, which does not finish it.
    pub(super) fn ack_in_handler(&mut self, delivery: Delivery) {
        self.log_of(delivery).suspect(delivery.offset, Fault::AckedByHandler);
    }

    /// The application acknowledges the record that ended its run.
    pub(super) fn dismiss(&mut self, member: usize, partition: u32, offset: u64) {
        self.logs[partition as usize].settle(offset);
        if let Some(tenure) = self.members[member].tenures.get_mut(&partition) {
            tenure.dismissed.insert(offset);
        }
    }
}
