//! Where the engine's components report what happens to them. `stats()` and `consumer/health_report.rs` read the result.

mod broker_outage;
mod failures;
mod reason;
mod status;
mod warnings;

use std::fmt;
use std::time::Duration;

use cursus_wire::{BrokerError, Group};
use tokio::time::Instant;

use broker_outage::BrokerOutage;
use failures::Cause;
pub(crate) use failures::Operation;
pub(crate) use reason::{Reason, Wording};
pub(crate) use status::JoinedMember;
use status::Status;
pub(crate) use warnings::Repeats;

use crate::logging::{self, QuietGuard, QuietMutex};
use crate::sightings::Sightings;

#[derive(Default)]
pub(crate) struct Health {
    status: QuietMutex<Status>,
    pub(crate) broker_outage: BrokerOutage,
    pub(crate) sightings: Sightings,
}

impl Health {
    pub(crate) fn status(&self) -> QuietGuard<'_, Status> {
        self.status.lock()
    }

    /// Records and logs the commits and group leave requests that `close` could not complete.
    pub(crate) fn abandon(&self, notes: impl IntoIterator<Item = String>) {
        for note in notes {
            // Applications rarely read statistics after closing.
            logging::warn!(target: "cursus_consumer::group", "close abandoned {note}");
            self.status().warnings.abandoned.push(note);
        }
    }

    /// Records and logs the work that a stop or revocation, named by `cause`, leaves to the partitions' next owners.
    /// `timeout` names the limit that it had.
    pub(crate) fn report_repeats(&self, cause: &str, timeout: &str, notes: Vec<Repeats>) {
        for Repeats { extent, reason } in notes {
            let advice = format!("That is expected if handlers were failing or backing off. Otherwise raise {timeout}");
            let note = format!("{cause} ended before all work was finished: {extent}. {}", reason.unwrap_or(&advice));
            logging::warn!(target: "cursus_consumer::stalled", "{note}");
            self.status().warnings.add_repeats(note);
        }
    }

    /// Returns why commits or other requests to a coordinator currently fail, if they do.
    pub(crate) fn coordinator_failure(&self) -> Option<String> {
        self.status().failures.iter().find_map(|(operation, failure)| match operation {
            Operation::Coordinator(_) | Operation::Commits(_) => Some(failure.reason.clone()),
            _ => None,
        })
    }

    /// Counts a connection that could not be opened, or was lost with requests in flight.
    pub(crate) fn reconnect(&self) {
        self.status().reconnects += 1;
    }

    /// Warns that a connection could not be opened for lack of descriptors. The outage warning would miss that while
    /// the open connections work.
    pub(crate) fn out_of_descriptors(&self, reason: &str) {
        let is_due = self.status().warnings.descriptors.restart_if_due();
        if is_due {
            logging::warn!(target: "cursus_consumer::stalled", "cannot connect: {reason}; the consumer keeps retrying");
        }
    }

    /// Warns that commits have been refused for a while. All topics share one warning a minute.
    pub(crate) fn warn_of_refused_commits(&self, partitions: &str, lasted: Duration, reason: &str) {
        let is_due = self.status().warnings.refused_commits.restart_if_due();
        if is_due {
            let seconds = lasted.as_secs();
            logging::warn!(
                target: "cursus_consumer::stalled",
                "the broker has refused commits for {seconds} s, most recently of {partitions}: {reason}. Check the \
                 group's coordinator; uncommitted records are redelivered after a rebalance or a restart"
            );
        }
    }

    /// Counts an offset reset that moved a position forward by `skipped` offsets, if any.
    pub(crate) fn offset_reset(&self, skipped: u64) {
        let mut status = self.status();
        status.offset_gaps += u64::from(skipped > 0);
        status.lost_records = status.lost_records.saturating_add(skipped);
    }

    /// Counts a malformed response, which also closes its connection.
    pub(crate) fn corrupt_frame(&self) {
        let mut status = self.status();
        status.corrupt_frames += 1;
        status.reconnects += 1;
    }

    /// Counts and logs a response that matches no request.
    pub(crate) fn unsolicited(&self, reason: &str) {
        self.corrupt_frame();
        let previous = self.status().last_error.replace(reason.to_owned());
        if previous.as_deref() != Some(reason) {
            logging::warn!(target: "cursus_consumer::brokers", "{reason}");
        }
    }

    /// Like [`failed`](Self::failed), for a failure without a response.
    pub(crate) fn unreachable(&self, operation: Operation, reason: &str) {
        self.note(operation, reason, Cause::NoResponse);
    }

    /// Like [`failed`](Self::failed), for an error response.
    pub(crate) fn refused(&self, operation: Operation, error: &BrokerError) {
        self.note(operation, &error.to_string(), Cause::of(error));
    }

    /// Records that the principal's quota has refused a request, so that a call that times out meanwhile can say why.
    pub(crate) fn on_throttled(&self, error: &BrokerError) {
        let reason = error.to_string();
        let mut status = self.status();
        status.last_error = Some(reason.clone());
        status.throttled = Some((Instant::now(), reason));
    }

    /// Records a failure. It is logged only if its reason has changed.
    pub(crate) fn failed(&self, operation: Operation, reason: &str) {
        self.note(operation, reason, Cause::Other);
    }

    fn note(&self, operation: Operation, reason: &str, cause: Cause) {
        let message = format!("{operation} failed: {reason}");
        let mut status = self.status();
        status.last_error = Some(reason.to_owned());
        let is_new = status.failures.record(operation, reason, cause);
        drop(status);
        if is_new {
            logging::warn!(target: "cursus_consumer::brokers", "{message}");
        }
    }

    /// Records that the broker is reachable for a failing operation, because it responded, even if with an error.
    pub(crate) fn reached(&self, operation: &Operation, error: &BrokerError) {
        self.status().failures.record_response(operation, error);
    }

    /// Records that the brokers deny a topic, a group or a feature. That has its own warning, and explains the lack of
    /// progress better than an earlier connection error, unless a broker is still unreachable or unavailable.
    pub(crate) fn on_denial(&self) {
        let is_outage = self.status().failures.is_any_broker_down();
        if !is_outage {
            self.broker_outage.dismiss();
        }
    }

    pub(crate) fn recovered(&self, operation: &Operation) {
        self.clear(operation, format_args!("{operation} works again"));
    }

    /// Clears a failure because the broker answers, although that does not show that the failed request would succeed.
    pub(crate) fn answered(&self, operation: &Operation) {
        self.clear(operation, format_args!("another {operation} was answered"));
    }

    /// Removes the member id, coordinator address and ongoing failures of a group that the consumer has left.
    pub(crate) fn forget_group(&self, group: &Group) {
        self.status().members.remove(group);
        self.status().coordinators.remove(group);
        self.cancelled(&Operation::Membership(group.clone()));
        self.cancelled(&Operation::Coordinator(group.clone()));
    }

    /// Clears the failure of an operation that is no longer needed.
    pub(crate) fn cancelled(&self, operation: &Operation) {
        self.clear(operation, format_args!("{operation} is no longer retried"));
    }

    /// Removes the operation's failure, if it has one, and then logs `message`.
    fn clear(&self, operation: &Operation, message: fmt::Arguments<'_>) {
        let was_failing = self.status().failures.clear(operation);
        if was_failing {
            logging::info!(target: "cursus_consumer::brokers", "{message}");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_denial_ends_an_outage_once_the_coordinator_is_available() {
        let error = |text| BrokerError::parse(text).unwrap().unwrap();
        let (health, operation) = (Health::default(), Operation::Coordinator(Group::new("g").unwrap()));
        health.broker_outage.record_failure(Instant::now(), "refused".to_owned());
        health.refused(operation.clone(), &error("ERROR: coordinator_not_available"));
        health.on_denial();
        assert!(health.broker_outage.deadline().is_some());
        health.reached(&operation, &error("ERROR: group_not_found"));
        health.on_denial();
        assert_eq!(health.broker_outage.deadline(), None);
    }
}
