//! The manual's rules for when a record is finished, and the invariants that follow from them. The model records what
//! the application did and what the brokers have committed, as plain numbers. It uses none of the engine's types.
//!
//! Where the manual allows two outcomes, the model accepts both: the record may be committed, but need not be.
//!
//! - A committed record was finished under its mode's rule, or skipped on purpose. A violation is `Unfinished`, or its
//!   likely cause: `SkippedByRewind`, `SkippedByRun` or `AckedByHandler`.
//! - A record that a buffered sink has committed is in its store (`Unfinished`).
//! - A graceful handover within its deadline repeats nothing (`Repeated`, `AckNotAwaited`, `WorkNotAwaited`).
//! - A failed record that `ack` has skipped does not return in that assignment (`SkipIgnored`).
//! - In the end, every record is finished or skipped, and every member closes (`Stalled`).
//! - Calls fail only because of a rebalance or close (`Error`).

mod log;
mod tenure;

use std::collections::BTreeMap;
use std::ops::Range;

use self::{log::Log, tenure::Tenure};
use super::violation::{Fault, Violation};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Auto,
    Manual,
    Ack,
    /// `enable_auto_commit=false` without a `commit_mode`.
    OptionalAck,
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
    uses_acks: bool,
    is_in_run: bool,
    /// A handover must also handle the queued records below a finished one. A pause, seek or failure ends that duty.
    fills_gaps: bool,
    /// The member has the time that its handovers need.
    is_graceful: bool,
    is_stopping: bool,
    tenures: BTreeMap<u32, Tenure>,
}

pub(super) struct Model {
    logs: Vec<Log>,
    members: Vec<Member>,
    last_serial: u64,
    violations: Vec<Violation>,
}

/// The group and its topic.
impl Model {
    pub(super) fn new(partitions: u32) -> Self {
        let logs = (0..partitions).map(|_| Log::default()).collect();
        Self { logs, members: Vec::new(), last_serial: 0, violations: Vec::new() }
    }

    pub(super) fn produce(&mut self, partition: u32, offsets: Range<u64>) {
        self.logs[partition as usize].append(offsets);
    }

    /// Adds a member, and returns its number.
    pub(super) fn join(&mut self, mode: Mode) -> usize {
        let (uses_acks, tenures) = (mode == Mode::Ack, BTreeMap::new());
        self.members.push(Member {
            mode,
            uses_acks,
            is_in_run: false,
            fills_gaps: false,
            is_graceful: true,
            is_stopping: false,
            tenures,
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
        let awaited = if owner.is_in_run || owner.mode == Mode::Auto {
            Some(Fault::WorkNotAwaited)
        } else {
            owner.uses_acks.then_some(Fault::AckNotAwaited)
        };
        let tenure = owner.tenures.entry(partition).or_insert_with(|| Tenure::new(assignment));
        tenure.deliver(delivery, awaited, log);
        if owner.is_in_run {
            tenure.highest_started = tenure.highest_started.max(Some(offset));
        }
        log.suspect(offset, Fault::Unfinished);
        if tenure.dismissed.contains(&offset) {
            self.report(Fault::SkipIgnored, format!("member {member} received {partition}@{offset} again"));
        }
        delivery
    }

    /// The application polls, or asks its loop for more.
    pub(super) fn ask_for_more(&mut self, member: usize) {
        let owner = &mut self.members[member];
        if owner.mode != Mode::Auto {
            return;
        }
        for (partition, tenure) in &mut owner.tenures {
            for offset in std::mem::take(&mut tenure.open).into_keys() {
                tenure.done.insert(offset);
                self.logs[*partition as usize].settle(offset);
            }
        }
    }

    pub(super) fn leave_loop(&mut self, member: usize) {
        if matches!(self.members[member].mode, Mode::Auto | Mode::Ack) {
            self.restart(member);
        }
    }

    pub(super) fn ack(&mut self, delivery: Delivery) {
        let owner = &mut self.members[delivery.member];
        if owner.is_in_run {
            return;
        }
        owner.uses_acks = true;
        if self.tenure_of(delivery).is_some_and(|tenure| delivery.offset < tenure.void_from(delivery)) {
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

    pub(super) fn commit_all(&mut self, member: usize) {
        let owner = &mut self.members[member];
        if owner.is_in_run || owner.uses_acks {
            return;
        }
        for (partition, tenure) in &mut owner.tenures {
            for (offset, open) in &mut tenure.open {
                open.awaited = None;
                self.logs[*partition as usize].settle(*offset);
            }
        }
    }

    pub(super) fn commit_record(&mut self, delivery: Delivery) {
        let Some(tenure) = self.tenure_of(delivery) else { return };
        let next = tenure.void_from(delivery).min(delivery.offset + 1);
        self.commit_offset(delivery.member, delivery.partition, next);
    }

    pub(super) fn commit_offset(&mut self, member: usize, partition: u32, next: u64) {
        let owner = &mut self.members[member];
        if owner.is_in_run || owner.mode == Mode::Ack {
            return;
        }
        let Some(tenure) = owner.tenures.get_mut(&partition) else { return };
        for offset in tenure.delivered.range(..next) {
            self.logs[partition as usize].settle(*offset);
        }
        for (_, open) in tenure.open.range_mut(..next) {
            open.awaited = None;
        }
    }

    /// `position` is what the consumer reported just before the seek.
    pub(super) fn seek(&mut self, member: usize, partition: u32, target: u64, position: u64) {
        let (owner, log) = (&mut self.members[member], &mut self.logs[partition as usize]);
        let mut unread = Tenure::default();
        let tenure = owner.tenures.get_mut(&partition).unwrap_or(&mut unread);
        let below: Vec<_> = log.records.range(..target).copied().collect();
        tenure.rewind(target);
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
        let writes_off = matches!(owner.mode, Mode::Auto | Mode::Manual);
        if writes_off {
            tenure.open.clear();
        }
        tenure.open.values_mut().for_each(|open| open.precedes_seek = true);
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
        self.ask_for_more(member);
        let owner = &mut self.members[member];
        (owner.is_in_run, owner.fills_gaps) = (true, true);
        for (partition, tenure) in owner.tenures.iter().filter(|_| owner.mode == Mode::OptionalAck) {
            let log = &mut self.logs[*partition as usize];
            for (offset, open) in &tenure.open {
                if owner.uses_acks {
                    log.suspect(*offset, Fault::SkippedByRun);
                } else if open.precedes_seek {
                    // An application that has never used `ack` wrote the record off with its seek.
                    log.settle(*offset);
                }
            }
        }
        self.restart(member);
    }

    /// The run has failed or was dropped.
    pub(super) fn abandon_run(&mut self, member: usize) {
        let owner = &mut self.members[member];
        (owner.is_in_run, owner.fills_gaps) = (false, false);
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
