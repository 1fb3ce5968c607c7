//! Starts, stops and retries the fetchers of one topic.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::Topic;
use futures_util::{FutureExt, future::BoxFuture, future::join_all};
use tokio::time::{Duration, Instant, sleep, timeout};

use super::idle::{IdleWatch, ShortLog};
use super::partition::{Exit, FetchIdentity, PartitionFetch, Retry};
use super::sizing::{FetchSizer, TopicSizes};
use super::truncation::{Claim, SharedHistory, Truncation, report_replacement};
use crate::context::{Context, Spawner};
use crate::delivery::{CheckpointStage, PartitionSnapshot, Start};
use crate::error::Result;
use crate::log_identity::LogIdentity;
use crate::logging;
use crate::metadata::{IdentityLookup, LogClient, TopicMetadata};
use crate::offsets::{MemberGeneration, OffsetResolver, ResetError, is_fencing};
use crate::{address::Address, batch::AssignmentEpoch, health::Operation};
use crate::{settings::Reset, transport::RequestError, types::TopicPartition};

/// After a stream's connection is lost, how long to wait for the group's committed offset before restarting without it.
const COMMITTED_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Response(TopicPartition, AssignmentEpoch, Step);

enum Step {
    /// The fetcher task has ended. `None` if it was aborted.
    Exited(Option<Exit>),
    RetryDue,
    LeaderChecked,
    Committed(Option<u64>),
    Resolved {
        fetch_epoch: u64,
        start: Start,
    },
    Reset {
        fetch_epoch: u64,
        offset: u64,
    },
    Truncated {
        fetch_epoch: u64,
        truncation: Truncation,
    },
    LookupFailed {
        fetch_epoch: u64,
        sender: Option<MemberGeneration>,
        error: ResetError,
    },
}

/// An outcome of fetching that the topic's `Session` passes to another component, such as the `TopicMember`.
pub(crate) enum Event {
    /// The coordinator rejected an offset request because this member id and generation are no longer valid.
    Fenced(MemberGeneration, RequestError),
    OwnershipUnclear,
    Committed(TopicPartition, u64),
    /// An offset reset or a truncated log has moved the position.
    Reset(TopicPartition),
}

struct Entry {
    epoch: AssignmentEpoch,
    fetch: PartitionFetch,
    /// The position is a placeholder, because the start offset was unavailable at the assignment.
    is_unresolved: bool,
    is_resolving: bool,
    is_restart_scheduled: bool,
    has_awaited_leader: bool,
}

pub(crate) struct FetchManager {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    topic: Topic,
    entries: BTreeMap<TopicPartition, Entry>,
    /// The partitions whose fetchers the next [`start_due`](Self::start_due) starts.
    due: BTreeSet<TopicPartition>,
    awaiting_metadata: BTreeSet<TopicPartition>,
    sizes: Arc<TopicSizes>,
    idle: Arc<IdleWatch>,
    identities: Arc<IdentityLookup>,
    /// The history of each partition that has ever been assigned. A rebalance often comes with the crash that truncates
    /// a log.
    histories: BTreeMap<u32, SharedHistory>,
}

impl FetchManager {
    pub(crate) fn new(
        cx: Arc<Context>,
        logs: LogClient,
        spawner: Spawner<Response>,
        short_logs: Spawner<ShortLog>,
    ) -> Self {
        let topic = logs.topic.clone();
        let fetch_wait = Duration::from_millis(cx.settings.fetch_wait_ms());
        let idle = Arc::new(IdleWatch::new(logs.clone(), fetch_wait, short_logs));
        Self {
            cx,
            spawner,
            topic,
            entries: BTreeMap::new(),
            due: BTreeSet::new(),
            awaiting_metadata: BTreeSet::new(),
            sizes: Arc::default(),
            idle,
            identities: Arc::new(IdentityLookup::new(logs)),
            histories: BTreeMap::new(),
        }
    }

    fn entry(&mut self, partition: &TopicPartition, epoch: AssignmentEpoch) -> Option<&mut Entry> {
        self.entries.get_mut(partition).filter(|entry| entry.epoch == epoch)
    }

    /// Schedules fetchers for newly assigned partitions. `unresolved` lists those whose start offset must still be
    /// looked up.
    pub(crate) fn add_assigned(&mut self, unresolved: &BTreeSet<u32>) {
        let mut added = self.cx.delivery.assignment.of_topic(&self.topic);
        added.retain(|partition, state| self.entry(partition, state.epoch).is_none() && !state.revoking);

        let max_records = self.cx.settings.fetch_batch_size();
        let max_buffered = self.cx.settings.max_buffered_bytes();
        let sizer = FetchSizer::new(max_records, max_buffered, Arc::clone(&self.sizes)).among(added.len());
        for (partition, state) in added {
            let history = self.histories.entry(partition.partition).or_default().clone();
            let idle = Arc::clone(&self.idle);
            let identities = Arc::clone(&self.identities);
            let fetch =
                PartitionFetch::new(self.cx.clone(), partition.clone(), sizer.clone(), idle, history, identities);
            let entry = Entry {
                epoch: state.epoch,
                fetch,
                is_unresolved: unresolved.contains(&partition.partition),
                is_resolving: false,
                is_restart_scheduled: false,
                has_awaited_leader: false,
            };
            self.entries.insert(partition.clone(), entry);
            self.due.insert(partition);
        }
    }

    /// Aborts the fetchers of these partitions, or all. The future completes when they have stopped.
    pub(crate) fn stop(&mut self, partitions: Option<&BTreeSet<TopicPartition>>) -> BoxFuture<'static, ()> {
        if partitions.is_none() {
            self.awaiting_metadata.clear();
            self.cx.pool.release_topic(&self.topic);
        }
        let stopped = self.entries.extract_if(.., |name, _| partitions.is_none_or(|set| set.contains(name)));
        join_all(stopped.flat_map(|(_, entry)| entry.fetch.stop())).map(drop).boxed()
    }

    /// Restarts a fetcher at the partition's current position.
    pub(crate) fn restart(&mut self, partition: &TopicPartition, epoch: AssignmentEpoch) {
        let Some(entry) = self.entry(partition, epoch) else { return };
        let delay = entry.fetch.interrupt();
        if delay.is_zero() {
            self.due.insert(partition.clone());
        } else if !entry.is_restart_scheduled {
            entry.is_restart_scheduled = true;
            self.spawner.after(delay, Response(partition.clone(), epoch, Step::RetryDue));
        }
    }

    /// Holds a partition's commits until a new fetcher has checked its log, which `broker` reports to end at `end`,
    /// before the position.
    pub(crate) fn on_short_log(&mut self, partition: &TopicPartition, broker: Address, end: u64, logs: LogClient) {
        let Some(state) = self.cx.delivery.assignment.get(partition) else { return };
        let history = self.histories.entry(partition.partition).or_default().clone();
        let was_fetched = history.lock().fingerprints.reach(state.fetched);
        let has_existed = was_fetched || state.is_within_committed();
        if end >= state.fetched || !has_existed {
            return;
        }

        let claim = Claim { broker, position: state.fetched, end };
        let is_new = history.lock().on_short(claim.clone());
        if !is_new {
            return;
        }
        self.cx.delivery.offsets.limit_commits(partition, state.epoch, Some(0));
        self.restart(partition, state.epoch);

        // The fetcher may take seconds to connect, and by then a former leader may lead again.
        let partition = partition.clone();
        self.spawner.spawn(async move {
            if let Ok(leader) = logs.confirmed_leader(partition.partition).await {
                history.lock().settle(&claim, &leader);
            }
            Response(partition, state.epoch, Step::LeaderChecked)
        });
    }

    pub(crate) fn restart_if_idle(&mut self, partition: &TopicPartition, epoch: AssignmentEpoch) -> bool {
        let Some(entry) = self.entry(partition, epoch).filter(|entry| entry.fetch.is_idle_stream()) else {
            return false;
        };
        entry.fetch.require_fetch();
        self.restart(partition, epoch);
        true
    }

    /// Reopens the streams for which `is_stale` returns true, given the partition number and the broker.
    pub(crate) fn restart_streams(&mut self, is_stale: impl Fn(u32, &Address) -> bool) {
        let mut stale = Vec::new();
        for (name, entry) in &self.entries {
            if let Some(from) = entry.fetch.stream_source()
                && is_stale(name.partition, from)
            {
                logging::info!(target: "cursus_consumer::reading", partition = %name, %from, "reopening a stream because its leader, its topic or its permission has changed");
                stale.push((name.clone(), entry.epoch));
            }
        }
        for (partition, epoch) in stale {
            self.restart(&partition, epoch);
        }
    }

    /// Looks up the logs' current identity, for [`on_identity`](Self::on_identity).
    pub(crate) fn look_up_identity(&self) -> impl Future<Output = Option<LogIdentity>> + use<> {
        let identities = Arc::clone(&self.identities);
        async move { identities.after(Instant::now()).await.ok().flatten() }
    }

    /// Moves the partitions whose positions are those of an earlier log.
    pub(crate) fn on_identity(&mut self, identity: LogIdentity, metadata: &mut TopicMetadata) -> Result<()> {
        for (partition, state) in self.cx.delivery.assignment.of_topic(&self.topic) {
            let Some(shared) = self.histories.get(&partition.partition) else { continue };
            let mut history = shared.lock();
            let known = history.identity;
            if !history.is_identified_in(state.epoch) || known == Some(identity) {
                continue;
            }
            history.on_assigned(state.epoch, Some(identity));
            drop(history);

            if known.is_some_and(|known| known.is_replaced_by(identity)) {
                metadata.leaders.forget_epochs();
                self.restart_in_new_log(&partition, &state, "the topic was recreated or truncated")?;
            } else {
                // The topic had no id, or none was known, so only the fingerprints can show whether it was recreated.
                self.restart(&partition, state.epoch);
            }
        }
        Ok(())
    }

    /// Discards what is known about the logs of the old cluster, and moves the partitions.
    pub(crate) fn on_cluster_replaced(&mut self) -> Result<()> {
        for history in self.histories.values() {
            *history.lock() = Default::default();
        }
        for (partition, state) in self.cx.delivery.assignment.of_topic(&self.topic) {
            self.restart_in_new_log(&partition, &state, "the cluster was replaced")?;
        }
        Ok(())
    }

    /// Handles a log whose offsets have restarted at 0. A run compares it with its checkpoint. A manual assignment reads
    /// it from the beginning, even with `auto_offset_reset=latest`, because all its records are newer than the
    /// assignment. A member needs no action, because the coordinator rejects its old membership.
    fn restart_in_new_log(&mut self, partition: &TopicPartition, state: &PartitionSnapshot, cause: &str) -> Result<()> {
        let delivery = &self.cx.delivery;
        if delivery.checkpoints.are_used() {
            delivery.checkpoints.reload(partition);
        } else if self.cx.settings.group_id().is_none() {
            if state.fetched > 0 {
                report_replacement(&self.cx, partition, state.position, cause)?;
            }
            delivery.flow.restart_at_zero(partition, state.epoch);
        } else {
            return Ok(());
        }
        self.restart(partition, state.epoch);
        Ok(())
    }

    pub(crate) fn has_streams(&self) -> bool {
        self.entries.values().any(|entry| entry.fetch.stream_source().is_some())
    }

    pub(crate) fn awaits_metadata(&self) -> bool {
        !self.awaiting_metadata.is_empty()
    }

    pub(crate) fn on_metadata(&mut self) {
        self.due.append(&mut self.awaiting_metadata);
    }

    fn await_metadata(&mut self, partition: TopicPartition, metadata: &mut TopicMetadata) {
        self.awaiting_metadata.insert(partition);
        metadata.refresh();
    }

    /// Starts the fetchers that are due. Call it after any other method.
    pub(crate) fn start_due(
        &mut self,
        metadata: &mut TopicMetadata,
        sender: FetchIdentity<'_>,
        resolver: impl Fn() -> OffsetResolver,
    ) {
        let total = metadata.leaders.count();
        let assigned = if self.cx.settings.group_id().is_some() { self.entries.len() } else { total };
        self.idle.set_partition_counts(assigned, total);
        while let Some(partition) = self.due.pop_first() {
            self.start(partition, metadata, sender, &resolver);
        }
    }

    /// Starts a partition's fetcher, or the request that must precede it.
    fn start(
        &mut self,
        partition: TopicPartition,
        metadata: &mut TopicMetadata,
        sender: FetchIdentity<'_>,
        resolver: &impl Fn() -> OffsetResolver,
    ) {
        // The stage is read first, so that the position cannot be older than the load that it shows.
        let stage = self.cx.delivery.checkpoints.stage(&partition);
        let Some(state) = self.cx.delivery.assignment.get(&partition) else { return };
        let PartitionSnapshot { epoch, fetch_epoch, .. } = state;
        let Some(entry) = self.entry(&partition, epoch) else { return };
        if state.revoking || entry.fetch.is_running() {
            return;
        }
        if stage == Some(CheckpointStage::Unloaded) {
            // The load restarts the fetcher.
            entry.is_restart_scheduled = false;
            return;
        }

        let Some(leader) = metadata.leaders.of(partition.partition) else {
            // A group may assign an added partition before the metadata shows it.
            if entry.has_awaited_leader || (partition.partition as usize) < metadata.leaders.count() {
                entry.fetch.report(&leaderless(&partition, metadata.leaders.count()));
            }
            entry.has_awaited_leader = true;
            self.await_metadata(partition, metadata);
            return;
        };

        // After a seek, the start offset need not be looked up, because the application has chosen the position.
        if entry.is_unresolved && state.seek_epoch == 0 {
            if !entry.is_resolving {
                entry.is_resolving = true;
                self.resolve_start(partition, &state, resolver());
            }
            return;
        }

        if stage.is_some() && state.fetched == 0 {
            // The destination has no record, so it does not matter what the log once had.
            entry.fetch.history.lock().restart_with(None);
        }
        let start = entry.fetch.history.lock().start_of_new_assignment(&state);
        if let Some(offset) = start {
            self.cx.delivery.flow.reset(&partition, epoch, fetch_epoch, offset);
            self.due.insert(partition);
            return;
        }
        entry.is_restart_scheduled = false;

        // A partition at its end needs a fetcher only to watch over the records that were read.
        let is_unread = entry.fetch.history.lock().fingerprints.all().is_empty();
        let job_end = self.cx.delivery.end.offset(&partition);
        let may_be_past_log = job_end.is_some_and(|end| state.fetched > end) && !state.is_within_committed();
        let needs_check = state.commit_limit.is_some() || stage == Some(CheckpointStage::Unverified) || may_be_past_log;
        let Some(entry) = self.entry(&partition, epoch) else { return };
        if state.is_fetched_to_end && !needs_check && is_unread {
            self.cx.delivery.end.set_verified(&partition, epoch, true);
            self.cx.health.cancelled(&Operation::Partition(partition));
            return;
        }

        let exit = entry.fetch.start(&state, leader.clone(), resolver().logs, sender);
        self.spawner.spawn(async move { Response(partition, epoch, Step::Exited(exit.await.ok())) });
    }

    /// Looks up the start offset of a partition whose position is a placeholder.
    fn resolve_start(&mut self, partition: TopicPartition, state: &PartitionSnapshot, resolver: OffsetResolver) {
        let PartitionSnapshot { epoch, fetch_epoch, .. } = *state;
        let cx = self.cx.clone();
        self.spawner.spawn(async move {
            if is_sought_by_application(&cx, &partition, fetch_epoch).await {
                return Response(partition, epoch, Step::RetryDue);
            }
            let step = match resolver.resolve(partition.partition).await {
                Ok(start) => Step::Resolved { fetch_epoch, start },
                Err(error) => lookup_failed(resolver, fetch_epoch, error),
            };
            Response(partition, epoch, step)
        });
    }

    pub(crate) fn on_response(
        &mut self,
        Response(partition, epoch, step): Response,
        metadata: &mut TopicMetadata,
        resolver: OffsetResolver,
    ) -> Result<Option<Event>> {
        let delivery = Arc::clone(&self.cx.delivery);
        let Some(state) = delivery.assignment.get(&partition).filter(|state| state.epoch == epoch) else {
            return Ok(None);
        };
        let Some(entry) = self.entry(&partition, epoch) else { return Ok(None) };

        let first_unread = entry.fetch.history.lock().past_gap(state.fetched);
        let mut event = None;
        let retry = match step {
            Step::Exited(Some(exit)) if entry.fetch.is_current(&exit) => {
                delivery.end.set_verified(&partition, epoch, false);
                entry.fetch.on_exit(exit, &mut metadata.backoff)?
            }
            Step::Exited(_) | Step::LeaderChecked => return Ok(None),
            Step::RetryDue => Retry::Now,
            Step::Committed(offset) => {
                if let Some(offset) = offset {
                    delivery.offsets.learn_committed(&partition, epoch, offset);
                    event = Some(Event::Committed(partition.clone(), offset));
                }
                Retry::AfterMetadata
            }
            Step::Resolved { fetch_epoch, start } => {
                entry.is_unresolved = false;
                let is_applied = delivery.flow.reset(&partition, epoch, fetch_epoch, start.position);
                if let Some(offset) = start.committed {
                    if is_applied {
                        delivery.offsets.set_committed(&partition, epoch, offset);
                    } else {
                        delivery.offsets.learn_committed(&partition, epoch, offset);
                    }
                }
                Retry::Now
            }
            // The application has seeked since the offset reset was requested, so drop the reset.
            Step::Reset { fetch_epoch, .. } if fetch_epoch != state.fetch_epoch => Retry::Now,
            Step::Reset { offset, .. } if offset == state.fetched => Retry::AfterBackoff,
            // Retention has deleted only offsets that held nothing for the application.
            Step::Reset { fetch_epoch, offset } if (state.fetched..=first_unread).contains(&offset) => {
                delivery.gaps.set(&partition, epoch, fetch_epoch, state.fetched..offset);
                delivery.flow.reset(&partition, epoch, fetch_epoch, offset);
                Retry::Now
            }
            Step::Reset { offset, .. } if delivery.checkpoints.are_used() => {
                if !delivery.checkpoints.skip_to_oldest(&partition, offset) {
                    delivery.checkpoints.reload(&partition);
                }
                Retry::Now
            }
            Step::Reset { fetch_epoch, offset } => {
                report_reset(&self.cx, &partition, first_unread, offset);
                delivery.flow.reset(&partition, epoch, fetch_epoch, offset);
                self.cx.health.offset_reset(offset.saturating_sub(first_unread));
                event = Some(Event::Reset(partition.clone()));
                Retry::Now
            }
            Step::Truncated { fetch_epoch, .. } if delivery.checkpoints.are_used() => {
                if fetch_epoch == state.fetch_epoch {
                    self.cx.health.status().log_truncations += 1;
                    delivery.checkpoints.reload(&partition);
                }
                Retry::Now
            }
            Step::Truncated { fetch_epoch, truncation } => {
                let history = entry.fetch.history.clone();
                // Go back even with `auto_offset_reset=error`, so that the final commit covers no lost record.
                let is_applied = delivery.flow.truncate(&partition, epoch, fetch_epoch, truncation.offset);
                if is_applied && let Some(rewound) = delivery.assignment.get(&partition) {
                    history.lock().on_truncated(truncation.offset, &rewound);
                    if truncation.offset < state.fetched {
                        truncation.report(&self.cx, &partition, state.fetched)?;
                    }
                    event = Some(Event::Reset(partition.clone()));
                }
                Retry::Now
            }
            Step::LookupFailed { fetch_epoch, .. } if fetch_epoch != state.fetch_epoch => {
                entry.is_resolving = false;
                Retry::Now
            }
            Step::LookupFailed { error: ResetError::Fatal(error), .. } => return Err(error),
            Step::LookupFailed { sender, error: ResetError::Request(error), .. } => {
                entry.is_resolving = false;
                entry.fetch.report(&error.to_string());
                if let Some(sender) = sender
                    && is_fencing(&error)
                {
                    event = Some(Event::Fenced(sender, error));
                }
                Retry::AfterBackoff
            }
        };

        if event.is_none() && matches!(retry, Retry::AfterHeartbeat) {
            event = Some(Event::OwnershipUnclear);
        }
        self.retry(retry, partition, &state, metadata, resolver)?;
        Ok(event)
    }

    fn retry(
        &mut self,
        retry: Retry,
        partition: TopicPartition,
        state: &PartitionSnapshot,
        metadata: &mut TopicMetadata,
        mut resolver: OffsetResolver,
    ) -> Result<()> {
        let PartitionSnapshot { epoch, fetch_epoch, fetched, .. } = *state;
        let number = partition.partition;
        let first_unread = self.histories.get(&number).map_or(fetched, |history| history.lock().past_gap(fetched));
        let cx = self.cx.clone();
        match retry {
            Retry::Now => {
                self.due.insert(partition);
            }
            Retry::InNewLog(identity) => {
                self.on_identity(identity, metadata)?;
                self.due.insert(partition);
            }
            Retry::Redirect(leader) => {
                metadata.leaders.set(number, leader);
                self.due.insert(partition);
            }
            Retry::AfterBackoff | Retry::AfterHeartbeat => {
                self.spawner.after(metadata.backoff.next(), Response(partition, epoch, Step::RetryDue));
            }
            Retry::AfterMetadata => self.await_metadata(partition, metadata),
            Retry::AfterCommittedOffset => {
                let Some(offsets) = resolver.offsets else {
                    self.await_metadata(partition, metadata);
                    return Ok(());
                };
                let backoff = sleep(metadata.backoff.next());
                self.spawner.spawn(async move {
                    backoff.await;
                    let committed = match timeout(COMMITTED_TIMEOUT, offsets.fetch(number)).await {
                        Ok(Ok(committed)) => committed,
                        Ok(Err(_)) | Err(_) => None,
                    };
                    Response(partition, epoch, Step::Committed(committed))
                });
            }
            Retry::Rewind { fetch_epoch, truncation } => self.spawner.spawn(async move {
                let is_sought = is_sought_by_application(&cx, &partition, fetch_epoch).await;
                let step = if is_sought { Step::RetryDue } else { Step::Truncated { fetch_epoch, truncation } };
                Response(partition, epoch, step)
            }),
            Retry::Reset(delay) => self.spawner.spawn(async move {
                sleep(delay).await;
                if is_sought_by_application(&cx, &partition, fetch_epoch).await {
                    return Response(partition, epoch, Step::RetryDue);
                }
                if cx.delivery.checkpoints.are_used() {
                    // The comparison with the checkpoint decides whether the run ends.
                    resolver.reset = Reset::Earliest;
                }
                let step = match resolver.out_of_range(number, first_unread).await {
                    Ok(offset) => Step::Reset { fetch_epoch, offset },
                    Err(error) => lookup_failed(resolver, fetch_epoch, error),
                };
                Response(partition, epoch, step)
            }),
        }
        Ok(())
    }
}

/// With `auto_offset_reset=error`, waits for the application's seeks, because the error is only for a partition that
/// it gives no position. Returns true if the partition has been moved or revoked since `fetch_epoch`.
async fn is_sought_by_application(cx: &Context, partition: &TopicPartition, fetch_epoch: u64) -> bool {
    if !cx.defers_offset_reset() {
        return false;
    }
    cx.delivery.notifications.positions_chosen().await;
    cx.delivery.assignment.get(partition).is_none_or(|state| state.fetch_epoch != fetch_epoch)
}

fn lookup_failed(resolver: OffsetResolver, fetch_epoch: u64, error: ResetError) -> Step {
    let sender =
        resolver.offsets.map(|offsets| MemberGeneration { member: offsets.member, generation: offsets.generation });
    Step::LookupFailed { fetch_epoch, sender, error }
}

/// Explains why a partition has no leader, given the topic's partition count.
fn leaderless(partition: &TopicPartition, count: usize) -> String {
    if (partition.partition as usize) < count {
        format!("no broker leads {partition}")
    } else {
        format!("there is no {partition} yet: topic {} has {count} partitions", partition.topic)
    }
}

/// Warns that a position was not in the log, and has moved according to `auto_offset_reset`.
fn report_reset(cx: &Context, partition: &TopicPartition, from: u64, to: u64) {
    let policy = cx.settings.spelled("auto_offset_reset");
    let problem = match to.checked_sub(from) {
        Some(skipped) => format!("has been deleted, probably by retention, so {skipped} unread offsets are skipped"),
        None => "is past the end of the log".to_owned(),
    };
    logging::warn!(
        target: "cursus_consumer::stalled",
        "offset {from} of {partition} {problem}. Reading continues at offset {to}. To fail instead, set {policy} to error"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leaderless_partition_is_distinguished_from_a_missing_one() {
        let reason = |number| leaderless(&TopicPartition::new(Topic::new("t").unwrap(), number), 2);
        assert_eq!(reason(1), "no broker leads t-1");
        assert_eq!(reason(2), "there is no t-2 yet: topic t has 2 partitions");
    }
}
