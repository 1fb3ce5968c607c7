//! The fetch state of one partition: chooses the fetch mode, runs the fetcher task, and decides how to retry when it stops.
//!
//! It responds to a stream's events as follows:
//!
//! - If the broker closes the stream with a reason, the stream is reopened as that reason requires. Without a reason,
//!   the committed offset is checked first, and reading resumes at the position.
//! - If another reader in the group has replaced the stream, it resumes under a scratch group name, so that the two do
//!   not alternate. A heartbeat confirms the ownership.
//! - If the leader epoch has changed, the stream moves to the new leader.
//! - If the periodic check of the log is denied, the stream is reopened, which fails if the permission was withdrawn.
//! - After 7.5 s of silence, or 15 s if the broker is unreachable, the partition is fetched until it has caught up. If
//!   the stream never sent a frame although the broker is reachable, streaming is also suspended.
//! - While a stream has no records, METADATA is requested three times per `metadata_refresh_ms`, because streams do not
//!   report the deletion of their topic.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use cursus_wire::{BrokerError, Group, Meaning, Member, reply::StreamClose};
use tokio::time::{Duration, Instant};
use tokio::{sync::oneshot, task::JoinHandle};
use tracing::Instrument;

use super::fetcher::{End, Fallback, Fetcher};
use super::gaps::GapSearches;
use super::idle::IdleWatch;
use super::mode::Mode;
use super::read_group::ReadGroup;
use super::sizing::FetchSizer;
use super::stream_delay::StreamDelay;
use super::truncation::{SharedHistory, Truncation, Verifier};
use super::{polling, streaming};
use crate::error::{Error, ErrorKind, Result};
use crate::log_identity::LogIdentity;
use crate::logging;
use crate::metadata::{IdentityLookup, LogClient};
use crate::protocol::{Fencing, StreamEnd, scratch_group};
use crate::transport::{ConnectionCheckout, StreamPermit};
use crate::{address::Address, backoff::Backoff, context::Context, delivery::PartitionSnapshot};
use crate::{health::Operation, types::TopicPartition};

/// How many consecutive failures are retried without a backoff.
const IMMEDIATE_RETRIES: u32 = 3;

/// How many times a fetch beyond the log end is retried before the position is reset. A new leader may briefly be
/// behind.
const BEYOND_END_RETRIES: u32 = 5;

/// The minimum time between fetcher restarts caused by seeks, since each restart opens a connection.
const RESTART_INTERVAL: Duration = Duration::from_millis(10);

/// The retry strategy with which the fetch manager restarts a stopped fetcher.
pub(super) enum Retry {
    Now,
    AfterBackoff,
    AfterMetadata,
    Redirect(Address),
    /// Look up the group's committed offset before retrying. The broker may start a fetch at that offset instead of at
    /// the position, so the offset determines whether the next fetch can use the group's name.
    AfterCommittedOffset,
    /// Apply `auto_offset_reset` after this delay.
    Reset(Duration),
    /// Send a heartbeat, and retry after a backoff. Another consumer has taken over the stream, or the broker rejected
    /// the partition's ownership token, which may indicate a rebalance.
    AfterHeartbeat,
    /// Go back to where the log diverges, unless the fetch epoch has changed.
    Rewind {
        fetch_epoch: u64,
        truncation: Truncation,
    },
    /// Move every partition that has its position in an earlier log than this.
    InNewLog(LogIdentity),
}

/// The group, member id and generation that a fetcher sends in its requests.
#[derive(Clone, Copy)]
pub(crate) struct FetchIdentity<'a> {
    pub(crate) group: &'a Group,
    pub(crate) member: &'a Member,
    pub(crate) generation: u64,
    pub(crate) fencing: &'a Fencing,
}

/// Where a fetcher reads.
enum Source {
    Stream(StreamPermit),
    /// The connection of the previous fetch requests, on which the position has been verified.
    Kept(ConnectionCheckout),
    New(ConnectionCheckout),
}

/// The result of a fetcher task.
pub(crate) struct Exit {
    run: u64,
    end: End,
    sizer: Box<FetchSizer>,
    stream_delay: StreamDelay,
    fetch_epoch: u64,
    scratch_group: Group,
    has_succeeded: bool,
}

pub(super) struct PartitionFetch {
    cx: Arc<Context>,
    partition: TopicPartition,
    sizer: FetchSizer,
    idle: Arc<IdleWatch>,
    mode: Mode,
    pub(super) history: SharedHistory,
    identities: Arc<IdentityLookup>,
    assigned_at: Instant,
    leader: Option<Address>,
    task: Option<JoinHandle<()>>,
    /// Aborted tasks that may still be running.
    aborted: Vec<JoinHandle<()>>,
    /// Identifies the current task, so that the exit of an earlier one is ignored.
    run: u64,
    started: Instant,
    /// Failures since the last successful response.
    failures: Arc<AtomicU32>,
}

impl PartitionFetch {
    pub(super) fn new(
        cx: Arc<Context>,
        partition: TopicPartition,
        sizer: FetchSizer,
        idle: Arc<IdleWatch>,
        history: SharedHistory,
        identities: Arc<IdentityLookup>,
    ) -> Self {
        Self {
            cx,
            partition,
            sizer,
            idle,
            mode: Mode::new(),
            history,
            identities,
            assigned_at: Instant::now(),
            leader: None,
            task: None,
            aborted: Vec::new(),
            run: 0,
            started: Instant::now(),
            failures: Arc::default(),
        }
    }

    pub(super) fn is_running(&self) -> bool {
        self.task.is_some()
    }

    /// The broker of the open stream, if there is one.
    pub(super) fn stream_source(&self) -> Option<&Address> {
        if self.mode.is_stream && self.is_running() { self.leader.as_ref() } else { None }
    }

    /// Whether a stream is open and has sent at least two keep-alives since its last record. A stream that is still
    /// sending a large record does not count as idle.
    pub(super) fn is_idle_stream(&self) -> bool {
        self.stream_source().is_some() && self.mode.keep_alives.load(Relaxed) > 1
    }

    /// Makes the next fetcher begin with a fetch request, whose empty response, unlike a keep-alive, proves that no
    /// record is waiting.
    pub(super) fn require_fetch(&mut self) {
        self.mode.needs_one_fetch = true;
    }

    /// Aborts the fetcher because the position has changed. Returns the delay before the next one may start.
    pub(super) fn interrupt(&mut self) -> Duration {
        self.aborted.retain(|task| !task.is_finished());
        if let Some(task) = self.task.take() {
            self.run += 1;
            task.abort();
            self.aborted.push(task);
        }

        if self.run == 0 { Duration::ZERO } else { RESTART_INTERVAL.saturating_sub(self.started.elapsed()) }
    }

    /// Aborts the fetcher permanently. Returns the tasks to wait for.
    pub(super) fn stop(mut self) -> Vec<JoinHandle<()>> {
        self.interrupt();
        self.cx.health.status().leaders.remove(&self.partition);
        self.cx.health.cancelled(&Operation::Partition(self.partition.clone()));
        self.cx.health.cancelled(&Operation::Position(self.partition));
        self.aborted
    }

    pub(super) fn start(
        &mut self,
        state: &PartitionSnapshot,
        leader: Address,
        logs: LogClient,
        identity: FetchIdentity<'_>,
    ) -> oneshot::Receiver<Exit> {
        self.mode.on_start(state);
        self.sizer.clamp_to(self.cx.negotiator.protocol().limits());

        let mut fallback = self.mode.fallback.take().filter(|Fallback { checkout, fetch_epoch }| {
            *fetch_epoch == state.fetch_epoch && checkout.is_usable() && *checkout.connection.address() == leader
        });
        let source = match self.stream_permit(state, &leader) {
            Some(permit) => Source::Stream(permit),
            None => match fallback.take() {
                Some(kept) => Source::Kept(kept.checkout),
                None => Source::New(self.cx.pool.check_out(&leader, &self.partition)),
            },
        };
        self.mode.is_stream = matches!(source, Source::Stream(_));
        // With checkpoints, a kept connection is checked too, because the new fetcher does not know of a lull before it.
        let is_kept = matches!(source, Source::Kept(_)) && !self.cx.delivery.checkpoints.are_used();
        let is_verified = is_kept && state.commit_limit.is_none();
        let fetcher = Fetcher { is_verified, fallback, ..self.new_fetcher(state, &leader, logs, identity) };

        self.cx.health.status().leaders.insert(self.partition.clone(), leader.to_string());
        self.leader = Some(leader);
        self.started = Instant::now();
        self.run += 1;

        let (sender, exit) = oneshot::channel();
        let run = self.run;
        let group = identity.group.clone();
        let task = async move {
            let exit = run_fetcher(fetcher, source, group, run).await;
            let _ = sender.send(exit);
        };
        self.task = Some(self.cx.tasks.spawn_on(task.in_current_span(), &self.cx.environment.runtime));
        exit
    }

    /// Returns a permit if the next fetcher should read a stream, and the leader has one left.
    fn stream_permit(&mut self, state: &PartitionSnapshot, leader: &Address) -> Option<StreamPermit> {
        if !self.cx.settings.is_streaming() || !self.mode.may_stream(Instant::now()) || state.is_fetched_to_end {
            return None;
        }
        let permit = self.cx.pool.stream_permit(leader)?;
        self.mode.keep_alives = Arc::clone(&permit.idle);
        Some(permit)
    }

    fn new_fetcher(
        &self,
        state: &PartitionSnapshot,
        leader: &Address,
        logs: LogClient,
        FetchIdentity { group, member, generation, fencing }: FetchIdentity<'_>,
    ) -> Fetcher {
        let Self { cx, mode, .. } = self;
        let settings = &cx.settings;
        let protocol = cx.negotiator.protocol();
        let tokens = fencing.tokens([self.partition.partition]);
        let has_token = !tokens.is_empty();
        // Brokers would start a read under the name `-` at the committed offset of `default-group`.
        let avoids_own = protocol.reads_consult_coordinator() || group.as_str() == "-";
        let read_group = ReadGroup::choose(state, mode, has_token, avoids_own);
        Fetcher {
            delivery: Arc::clone(&cx.delivery),
            health: Arc::clone(&cx.health),
            partition: self.partition.clone(),
            epoch: state.epoch,
            fetch_epoch: state.fetch_epoch,
            position: state.fetched,
            group: (read_group != ReadGroup::Scratch).then(|| group.clone()),
            tokens: if read_group == ReadGroup::WithToken { tokens } else { Vec::new() },
            scratch_group: scratch_group(group, member),
            verifier: Verifier {
                cx: Arc::clone(cx),
                logs,
                history: self.history.clone(),
                identities: Arc::clone(&self.identities),
                assigned_at: self.assigned_at,
                partition: self.partition.clone(),
                leader: leader.clone(),
                member: member.clone(),
                state: *state,
            },
            is_verified: false,
            quiet_since: cx.delivery.checkpoints.are_used().then(Instant::now),
            gap_searches: GapSearches::default(),
            has_transactions: false,
            limits: protocol.limits(),
            member: member.clone(),
            generation,
            isolation: settings.isolation(),
            wait: Duration::from_millis(settings.fetch_wait_ms()),
            request_timeout: settings.request_timeout(),
            hedge_delay: settings.hedge_delay(),
            sizer: self.sizer.clone(),
            idle: Arc::clone(&self.idle),
            once: mode.needs_one_fetch,
            switch_after: settings.is_streaming().then(|| mode.next_stream_attempt(Instant::now())),
            stream_delay: mode.stream_delay,
            fallback: None,
            failures: Arc::clone(&self.failures),
            has_succeeded: false,
        }
    }

    pub(super) fn is_current(&self, exit: &Exit) -> bool {
        exit.run == self.run
    }

    pub(super) fn on_exit(&mut self, exit: Exit, backoff: &mut Backoff) -> Result<Retry> {
        let Exit { end, sizer, stream_delay, fetch_epoch, scratch_group, has_succeeded, .. } = exit;
        self.task = None;
        self.sizer = *sizer;
        self.mode.stream_delay = stream_delay;
        if self.sizer.has_unanswered() {
            // A stream's frames could not grow again once the unanswered records have arrived.
            self.mode.is_caught_up = false;
        }

        let is_failure =
            matches!(end, End::Lost(_) | End::Rejected(_) | End::TooLarge { .. } | End::Closed { .. } | End::Behind(_));
        let failures = if is_failure { self.failures.fetch_add(1, Relaxed) } else { 0 };
        if is_failure && failures == 0 {
            backoff.reset();
        }
        if let Some(leader) = &self.leader
            && may_be_coordinator_failure(&end)
        {
            self.cx.scratch_groups.discard(leader, &scratch_group);
        }

        let mode = &mut self.mode;
        let partition = &self.partition;
        if has_succeeded {
            mode.on_success();
        }
        let is_redirect = matches!(&end, End::Rejected(error) if matches!(error.meaning(), Meaning::NotLeader(_)));
        if is_failure && !mode.is_stream {
            mode.on_fetch_failure();
        } else if failures >= IMMEDIATE_RETRIES && !is_redirect {
            mode.suspend_streaming();
        }

        match end {
            End::TooLarge { records: 1, reason } => {
                let message = format!(
                    "cannot fetch {partition}: its next record is too large for a fetch response, even on its own ({reason})"
                );
                return Err(Error::new(ErrorKind::RecordTooLarge, message));
            }
            // After an oversized response, the broker's read offset on the old connection is past the undelivered
            // records. The retry uses a new connection and requests fewer records.
            End::Stale | End::Restart | End::TooLarge { .. } => {}
            End::CaughtUp(fallback) => {
                mode.is_caught_up = true;
                mode.fallback = Some(fallback);
            }
            End::Backlog => mode.on_backlog(),
            End::Truncated(truncation) => return Ok(Retry::Rewind { fetch_epoch, truncation }),
            End::Replaced(identity) => return Ok(Retry::InNewLog(identity)),
            End::Contradicted(error) => return Err(error),
            End::Behind(end) => {
                mode.needs_one_fetch = self.cx.settings.is_streaming();
                let outcome = if self.cx.delivery.checkpoints.are_used() { "ends the run" } else { "goes back" };
                self.report(&format!(
                    "the leader's log of {partition} ends at {end}, before the position: the broker is recovering or \
                     has lost records. The consumer waits for it to catch up, and otherwise {outcome}"
                ));
                return Ok(Retry::AfterMetadata);
            }
            End::NoStream { fallback, reason } => {
                logging::info!(target: "cursus_consumer::reading", %partition, reason, "no stream is available; using fetch requests");
                mode.fallback = fallback;
                mode.suspend_streaming();
            }
            End::Lost(reason) => {
                if mode.is_stream {
                    mode.lost_streams += 1;
                }
                self.report(&reason);
                return Ok(if self.mode.is_stream { Retry::AfterCommittedOffset } else { Retry::AfterMetadata });
            }
            End::Rejected(error) => return self.on_rejection(error, failures, backoff),
            End::Closed { close, records } => return Ok(self.on_close(&close, records, failures, backoff)),
        }
        Ok(Retry::Now)
    }

    fn on_rejection(&mut self, error: BrokerError, failures: u32, backoff: &mut Backoff) -> Result<Retry> {
        let partition = &self.partition;
        let meaning = error.meaning();
        if error.is_invalid_request() {
            let size = self.cx.settings.spelled("fetch_batch_size");
            let wait = self.cx.settings.spelled("fetch_wait_ms");
            let message = format!(
                "the broker rejects the fetch request for {partition} ({error}): lower {size} or {wait} to its limit"
            );
            return Err(Error::from_broker(ErrorKind::Unsupported, message, error));
        }
        if meaning == Meaning::Unauthorized {
            let message = format!("{partition} can't be read: {error}");
            return Err(Error::from_broker(ErrorKind::Authorization, message, error));
        }
        if error.is_unstable_offset() && !self.mode.avoids_group {
            self.mode.avoids_group = true;
            return Ok(Retry::Now);
        }

        self.report(&error.to_string());
        Ok(match (meaning, &self.leader) {
            (Meaning::NotLeader(Some(hint)), Some(leader)) if failures < IMMEDIATE_RETRIES => {
                let hint = hint.parse::<Address>().ok().map(|hint| self.cx.pool.routes().locate(hint, leader));
                hint.filter(|hint| hint != leader).map_or(Retry::AfterMetadata, Retry::Redirect)
            }
            (Meaning::NotOwner, _) => Retry::AfterHeartbeat,
            (Meaning::OutOfRange { earliest, .. }, _) => self.on_out_of_range(Some(earliest), failures, backoff),
            _ => Retry::AfterMetadata,
        })
    }

    fn on_out_of_range(&mut self, earliest: Option<u64>, failures: u32, backoff: &mut Backoff) -> Retry {
        self.mode.avoids_group = true;
        let position = self.cx.delivery.assignment.get(&self.partition).map(|state| state.fetched);
        if position >= earliest && failures < BEYOND_END_RETRIES {
            return Retry::AfterBackoff;
        }
        // Back off if retention keeps deleting the records before they are fetched.
        Retry::Reset(if failures > IMMEDIATE_RETRIES { backoff.next() } else { Duration::ZERO })
    }

    fn on_close(&mut self, close: &StreamClose, records: u32, failures: u32, backoff: &mut Backoff) -> Retry {
        let partition = self.partition.clone();
        let retry = match self.cx.negotiator.protocol().stream_end(close) {
            StreamEnd::Idle => return Retry::Now,
            StreamEnd::Replaced => {
                self.mode.was_replaced = true;
                logging::info!(target: "cursus_consumer::reading", %partition, "another consumer took over the group's stream; continuing to read under a private group name that never commits");
                return Retry::AfterHeartbeat;
            }
            StreamEnd::OutOfRange => self.on_out_of_range(close.earliest, failures, backoff),
            StreamEnd::ReadFailed { is_oversized } => {
                if is_oversized && records > 1 {
                    self.sizer.too_large(records);
                } else {
                    self.mode.needs_one_fetch = true;
                }
                if failures < IMMEDIATE_RETRIES { Retry::Now } else { Retry::AfterBackoff }
            }
            StreamEnd::Stopped => Retry::AfterMetadata,
        };
        self.report(&format!("the broker closed the stream of {partition}: {}", close.reason));
        retry
    }

    pub(super) fn report(&self, reason: &str) {
        self.cx.health.failed(Operation::Partition(self.partition.clone()), reason);
    }
}

/// Runs a fetcher to its end. Its connections are released before the exit is reported.
async fn run_fetcher(mut fetcher: Fetcher, source: Source, group: Group, run: u64) -> Exit {
    let cx = Arc::clone(&fetcher.verifier.cx);
    if cx.negotiator.protocol().reads_consult_coordinator() {
        let Verifier { leader, member, .. } = &fetcher.verifier;
        fetcher.scratch_group = cx.scratch_groups.get(&cx.pool, leader, &group, member).await;
    }

    let end = match source {
        Source::Stream(permit) => streaming::run(&mut fetcher, &permit).await,
        Source::Kept(checkout) | Source::New(checkout) => polling::run(&mut fetcher, checkout).await,
    };

    let Fetcher { sizer, stream_delay, fetch_epoch, scratch_group, has_succeeded, .. } = { fetcher };
    Exit { run, end, sizer: Box::new(sizer), stream_delay, fetch_epoch, scratch_group, has_succeeded }
}

/// Whether the leader may have failed the read because it could not reach the coordinator of the named group.
fn may_be_coordinator_failure(end: &End) -> bool {
    match end {
        End::Rejected(error) => {
            error.code.to_lowercase().contains("coordinator") || error.meaning() == Meaning::Transient
        }
        End::Closed { close, .. } => close.reason == "error",
        _ => false,
    }
}
