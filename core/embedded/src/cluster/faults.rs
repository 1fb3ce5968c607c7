//! Injects faults into requests and streams.

use std::time::Duration;

use super::handle::Cluster;
use super::lookup;
use crate::error::ControlError;
use crate::options::MAX_DURATION;
use crate::state::faults::Hold;
use crate::state::groups::WriteOutcome;

impl Cluster {
    /// Answers the next `times` requests of a command, on any broker, with `ERROR: ` and this text instead of executing
    /// them. The `class` and `retryable` fields are added to the error if the connection uses structured errors. Use
    /// `BATCH` for a batch publish.
    ///
    /// # Errors
    ///
    /// No such command, or the cluster was stopped.
    pub fn fail_next(&self, command: &str, times: usize, error: &str) -> Result<(), ControlError> {
        let command = lookup::command(command)?;
        self.control(|state| {
            state.faults.fail(command, times, error);
            Ok(())
        })
    }

    /// Executes the next `times` requests of a command, but answers with `ERROR: ` and this text. Real brokers can do
    /// this if their leader fails during replication.
    ///
    /// # Errors
    ///
    /// No such command, or the cluster was stopped.
    pub fn fail_reply(&self, command: &str, times: usize, error: &str) -> Result<(), ControlError> {
        let command = lookup::command(command)?;
        self.control(|state| {
            state.faults.deny(command, times, error);
            Ok(())
        })
    }

    /// Executes the next `times` requests of a command and cuts the connection instead of replying.
    ///
    /// # Errors
    ///
    /// No such command, or the cluster was stopped.
    pub fn lose_reply(&self, command: &str, times: usize) -> Result<(), ControlError> {
        let command = lookup::command(command)?;
        self.control(|state| {
            state.faults.lose(command, times);
            Ok(())
        })
    }

    /// Executes the next `times` requests of a command and corrupts the replies. For a stream, it corrupts the first
    /// batch.
    ///
    /// # Errors
    ///
    /// No such command, or the cluster was stopped.
    pub fn corrupt_next(&self, command: &str, times: usize) -> Result<(), ControlError> {
        let command = lookup::command(command)?;
        self.control(|state| {
            state.faults.corrupt(command, times);
            Ok(())
        })
    }

    /// Executes the next `times` requests of a command and sends each reply twice, which puts later replies out of step
    /// with their requests. For a stream, it repeats the first batch.
    ///
    /// # Errors
    ///
    /// No such command, or the cluster was stopped.
    pub fn repeat_reply(&self, command: &str, times: usize) -> Result<(), ControlError> {
        let command = lookup::command(command)?;
        self.control(|state| {
            state.faults.repeat(command, times);
            Ok(())
        })
    }

    /// Makes the coordinator's log write fail for a cooperative group's next membership change: a join, a leave, a
    /// partition release or a session timeout. `outcome` says whether the change reaches the log despite the failure.
    ///
    /// The coordinator then answers the group's heartbeats, fetches and commits with `coordinator_not_available` until it
    /// replays its log. A restart, a failover and [`move_coordinator`](Self::move_coordinator) each cause that replay.
    ///
    /// # Errors
    ///
    /// No such group, or the cluster was stopped.
    pub fn fail_membership_write(&self, group: &str, outcome: WriteOutcome) -> Result<(), ControlError> {
        self.control(|state| {
            let existing = state.groups.names().cloned().collect();
            let found = state.groups.find(group);
            let found = found.map_err(|_| ControlError::NoGroup { group: group.to_owned(), existing })?;
            found.write_fault.set_next(Some(outcome));
            Ok(())
        })
    }

    /// Cancels all injected faults that have not happened yet, both for requests and from `fail_membership_write`.
    /// Requests blocked with `hold` stay blocked.
    pub fn clear_faults(&self) {
        self.shared().change(|state| {
            state.faults.clear();
            state.groups.clear_write_faults();
        });
    }

    /// Blocks the next request of a command, on any broker, until the [`Hold`] is released or dropped. Each hold blocks
    /// one request. If the command is unknown, no request is ever blocked.
    pub fn hold(&self, command: &str) -> Hold {
        let (hold, gate) = Hold::new();
        if let Ok(command) = lookup::command(command) {
            self.shared().change(|state| state.faults.hold(command, gate));
        }
        hold
    }

    /// Makes streams wait this long after each frame of records. Real brokers send a backlog at one frame per 100 ms.
    /// Zero, the default, turns this off.
    ///
    /// # Errors
    ///
    /// The cluster was stopped.
    pub fn pace_streams(&self, interval: Duration) -> Result<(), ControlError> {
        self.control(|state| {
            state.stream_pace = interval.min(MAX_DURATION);
            Ok(())
        })
    }

    /// Ends all open streams with a close frame, then closes their connections. Real brokers use reasons such as
    /// `timeout`, `stopped`, `removed` and `error`, but any word is accepted.
    ///
    /// # Errors
    ///
    /// The reason is not a single word or contains `=`, or the cluster was stopped.
    pub fn close_streams(&self, reason: &str) -> Result<(), ControlError> {
        if reason.is_empty() || reason.contains(|c: char| c.is_whitespace() || c == '=') {
            return Err(ControlError::InvalidReason { reason: reason.to_owned() });
        }
        self.control(|state| {
            for stream in state.streams.values() {
                stream.close.send_replace(Some(reason.to_owned()));
            }
            Ok(())
        })
    }
}
