//! Chooses between fetch requests and a stream for one partition.

use std::sync::Arc;
use std::sync::atomic::AtomicU32;

use tokio::time::{Duration, Instant};

use super::{fetcher::Fallback, stream_delay::StreamDelay};
use crate::delivery::PartitionSnapshot;

/// How long to use fetch requests after streaming has failed. Each new attempt to stream can stall the partition, so
/// the delay is long and doubles.
const STREAM_RETRY: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(super) struct Mode {
    pub(super) is_stream: bool,
    /// The number of keep-alives since the stream's last record.
    pub(super) keep_alives: Arc<AtomicU32>,
    pub(super) is_caught_up: bool,
    pub(super) fallback: Option<Fallback>,
    /// The partition's seek epoch when the last fetcher started.
    seek_epoch: u64,
    no_stream_until: Option<Instant>,
    pub(super) stream_delay: StreamDelay,
    /// How often streaming was suspended since a stream last worked.
    suspensions: u32,
    /// Send fetch requests until one succeeds. That either returns the records that a stream has failed to send, or
    /// reveals the cause.
    pub(super) needs_one_fetch: bool,
    /// The broker closed the stream because another consumer opened one under the same group name. More than one lost
    /// stream (`lost_streams`) is taken to mean the same.
    pub(super) was_replaced: bool,
    pub(super) lost_streams: u32,
    /// Fetch under the scratch group (a group name that never commits) instead of with the cooperative group's
    /// ownership token, because a fetch with the token depends on the group's committed offset. Set after an
    /// out-of-range error, or after a fetch failed because a transaction is committing that offset.
    pub(super) avoids_group: bool,
}

impl Mode {
    /// A partition begins with a stream, which finds out whether there is a backlog.
    pub(super) fn new() -> Self {
        Self { is_caught_up: true, ..Self::default() }
    }

    /// Records that a fetcher starts. After a seek or in a pause it begins with fetch requests, because a stream would
    /// send a backlog that the application may never take.
    pub(super) fn on_start(&mut self, state: &PartitionSnapshot) {
        let has_moved = self.seek_epoch != state.seek_epoch;
        self.seek_epoch = state.seek_epoch;
        if has_moved || (state.is_parked && self.fallback.is_none()) {
            self.is_caught_up = false;
        }
    }

    pub(super) fn may_stream(&self, now: Instant) -> bool {
        let is_suspended = self.no_stream_until.is_some_and(|until| now < until);
        self.is_caught_up && !self.needs_one_fetch && !is_suspended
    }

    /// When a fetcher that sends fetch requests should next try to hand over to a stream.
    pub(super) fn next_stream_attempt(&self, now: Instant) -> Instant {
        // A partition that has caught up and is not suspended found no stream permit.
        let otherwise = if self.is_caught_up { now + STREAM_RETRY } else { now };
        self.no_stream_until.filter(|until| *until > now).unwrap_or(otherwise)
    }

    pub(super) fn suspend_streaming(&mut self) {
        self.no_stream_until = Some(Instant::now() + STREAM_RETRY * (1 << self.suspensions.min(5)));
        self.suspensions += 1;
    }

    pub(super) fn on_backlog(&mut self) {
        self.stream_delay.on_backlog(Instant::now());
        self.is_caught_up = false;
    }

    /// Records that the last fetcher got a successful response.
    pub(super) fn on_success(&mut self) {
        if self.is_stream {
            self.suspensions = 0;
        } else {
            self.needs_one_fetch = false;
        }
    }

    /// Records that a fetch request has failed. The cause is then not specific to streams, so streaming resumes after
    /// the next successful fetch.
    pub(super) fn on_fetch_failure(&mut self) {
        if self.no_stream_until.is_some() {
            self.no_stream_until = None;
            self.needs_one_fetch = self.is_caught_up;
            self.suspensions = 0;
        }
    }
}
