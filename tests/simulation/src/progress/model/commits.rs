//! The application's commits. In the default and manual modes, a commit *claims* the records that it names and those of
//! earlier commits, so that the brokers may store them. A commit that fails without being applied loses its claim.

use std::collections::BTreeMap;

use super::{Delivery, Mode, Model};
use crate::progress::violation::Fault;

/// The first offset that a commit does not cover, by partition.
pub(in crate::progress) type Ends = BTreeMap<u32, u64>;

/// A commit that the application is about to make.
pub(in crate::progress) struct Request {
    member: usize,
    ends: Ends,
    /// The consumer may refuse it for passing an unfinished record.
    may_pass_unfinished: bool,
    /// An unfinished record for which the consumer must refuse it.
    passed: Option<(u32, u64)>,
    /// The offsets that it must store if it succeeds.
    due: Ends,
}

/// A commit that the consumer has accepted.
pub(in crate::progress) struct Ticket {
    number: u64,
    due: Ends,
}

impl Request {
    fn new(member: usize, ends: Ends) -> Self {
        Self { member, ends, may_pass_unfinished: false, passed: None, due: Ends::new() }
    }
}

impl Model {
    /// A commit without arguments finishes nothing, and sends everything that is finished.
    pub(in crate::progress) fn request_finished(&self, member: usize) -> Request {
        let owner = &self.members[member];
        let mut request = Request::new(member, owner.tenures.keys().map(|partition| (*partition, u64::MAX)).collect());
        // A handler's return and a loop's next step reach the consumer later than they reach the model.
        if owner.is_in_run || owner.mode == Mode::Auto {
            return request;
        }
        for (partition, tenure) in &owner.tenures {
            let limit = tenure.first_unfinished(&self.logs[*partition as usize]).unwrap_or(u64::MAX);
            if let Some(last) = tenure.done.range(..limit).next_back() {
                request.due.insert(*partition, last + 1);
            }
        }
        request
    }

    pub(in crate::progress) fn request_records(&mut self, member: usize, deliveries: &[Delivery]) -> Request {
        let tracks_duties = self.members[member].tracks_duties();
        let mut request = Request::new(member, Ends::new());
        // The consumer may stop the commit before an outdated copy, but not before a latest one.
        let mut certain_ends = Ends::new();
        for delivery in deliveries {
            let Some(tenure) = self.tenure_of(*delivery) else { continue };
            let void_from = tenure.void_from(*delivery);
            extend(&mut request.ends, delivery.partition, void_from.min(delivery.offset + 1));
            if !tracks_duties || delivery.offset >= void_from {
                continue;
            }
            if tenure.duties.is_unfinished(*delivery) {
                extend(&mut certain_ends, delivery.partition, delivery.offset + 1);
            }
            tenure.duties.name(*delivery);
            tenure.release(delivery.offset..delivery.offset + 1);
            self.log_of(*delivery).suspect(delivery.offset, Fault::FailedCommitSent);
        }

        for (partition, end) in &request.ends {
            let duties = &self.members[member].tenures[partition].duties;
            request.may_pass_unfinished |= duties.possibly_unfinished().any(|offset| offset < *end);
            if let Some(first) = duties.first_certainly_unfinished(self.logs[*partition as usize].committed)
                && certain_ends.get(partition).is_some_and(|end| first < *end)
            {
                request.passed = Some((*partition, first));
            }
        }
        request
    }

    pub(in crate::progress) fn request_offsets(&mut self, member: usize, ends: Ends) -> Request {
        let owner = &mut self.members[member];
        if owner.tracks_duties() {
            for (partition, next) in &ends {
                let Some(tenure) = owner.tenures.get_mut(partition) else { continue };
                tenure.duties.name_before(*next, tenure.delivered.range(..next).copied());
                tenure.release(0..*next);
            }
        }
        Request::new(member, ends)
    }

    /// The consumer has refused a commit because it would pass an unfinished record.
    pub(in crate::progress) fn refuse(&mut self, request: &Request, message: &str) {
        if !request.may_pass_unfinished {
            self.report(Fault::Error, format!("member {} had finished the records: {message}", request.member));
        }
    }

    pub(in crate::progress) fn accept(&mut self, request: Request) -> Ticket {
        let Request { member, ends, passed, due, .. } = request;
        if let Some((partition, offset)) = passed {
            self.report(Fault::CommitNotRefused, format!("member {member} may commit past {partition}@{offset}"));
        }

        self.last_ticket += 1;
        let owner = &mut self.members[member];
        let covers_earlier = owner.mode == Mode::Auto && !owner.is_in_run;
        for (partition, end) in ends {
            let Some(tenure) = owner.tenures.get_mut(&partition) else { continue };
            let log = &mut self.logs[partition as usize];
            log.claim(self.last_ticket, tenure.duties.named_before(end));
            if covers_earlier && end != u64::MAX {
                for offset in tenure.delivered.range(..end) {
                    log.settle(*offset);
                }
                tenure.release(0..end);
            }
        }
        Ticket { number: self.last_ticket, due }
    }

    pub(in crate::progress) fn confirm(&mut self, ticket: &Ticket) {
        self.withdraw(ticket);
        for (partition, end) in &ticket.due {
            let committed = self.logs[*partition as usize].committed;
            if committed < *end {
                let detail = format!("a commit left partition {partition} at {committed} instead of {end}");
                self.report(Fault::Repeated, detail);
            }
        }
    }

    /// The brokers will store nothing more because of this commit.
    pub(in crate::progress) fn withdraw(&mut self, ticket: &Ticket) {
        for log in &mut self.logs {
            log.withdraw(ticket.number);
        }
    }
}

fn extend(ends: &mut Ends, partition: u32, end: u64) {
    let highest = ends.entry(partition).or_default();
    *highest = end.max(*highest);
}
