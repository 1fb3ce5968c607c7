//! Adapts a drawn plan to Wire v2, and adds the faults that only Wire v2 has.

use cursus_wire::WireVersion;

use super::{Action, COMMANDS, Plan};
use crate::draw::Draw;

pub(super) const NEW_COMMANDS: [&str; 2] = ["HELP", "BROWSE_MESSAGES"];

/// Temporary errors for a request that was not executed.
const ERRORS: [&str; 6] = [
    "consumer_metadata_recovering",
    "unstable_offset_commit",
    "topic_materialization_pending",
    "insufficient_in_sync_replicas",
    "request_timeout outcome=not_accepted",
    "coordinator_error reason=\"lifecycle update in progress\"",
];

/// Errors for a commit that may have been applied.
const UNDECIDED: [&str; 4] = [
    "coordinator_not_available",
    "replication_unavailable",
    "request_timeout outcome=unknown",
    "coordinator_error reason=\"consumer offset append failed\"",
];

impl Plan {
    /// The same plan against Wire v2 brokers.
    #[must_use]
    pub fn on_wire_v2(mut self) -> Self {
        let draw = Draw::seeded(!self.seed);
        self.wire_version = WireVersion::V2;
        // Commits are visible at once, so the oracle tolerates no stale start offset.
        self.commit_lag_ms = 0;
        for member in &mut self.members {
            if draw.one_in(8) {
                let compression = draw.pick(&["snappy", "snappy", "lz4", "gzip"]);
                member.settings.push(("compression".to_owned(), compression.to_owned()));
            }
        }
        for step in &mut self.steps {
            match &mut step.what {
                // Brokers refuse to delete a topic that has members. Force a coordinator failover instead.
                Action::Delete { ms } => step.what = Action::KillCoordinator { ms: *ms },
                Action::Fail { error, .. } if draw.one_in(2) => *error = draw.pick(&ERRORS).to_owned(),
                Action::FailReply { error, .. } => *error = draw.pick(&UNDECIDED).to_owned(),
                // Request ids let the client recognise any duplicate reply.
                Action::RepeatReply { command, .. } if draw.one_in(2) => *command = draw.pick(&COMMANDS).to_owned(),
                Action::Fail { command, .. }
                | Action::LoseReply { command, .. }
                | Action::Corrupt { command, .. }
                | Action::Hold { command, .. }
                    if draw.one_in(8) =>
                {
                    *command = draw.pick(&NEW_COMMANDS).to_owned();
                }
                _ => {}
            }
        }
        self
    }

    pub(super) fn check_wire_v2(&self) -> Result<(), String> {
        if self.subscription {
            return Err("subscription groups are not available on wire version 2: use version 1".to_owned());
        }
        if self.steps.iter().any(|step| matches!(step.what, Action::Delete { .. })) {
            return Err("a topic with members cannot be deleted on wire version 2: use version 1".to_owned());
        }
        Ok(())
    }
}
