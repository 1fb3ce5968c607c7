//! Periodic checks for problems that no fetch reports: a stream from a former leader or a deleted topic, a stream whose
//! permission was withdrawn, a position beyond the end of the log, and partitions that the group does not assign. The checks
//! also provide the offsets for the lag statistics.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::{Group, Meaning, command::Isolation, reply::Bounds};
use tokio::time::{Duration, Instant, sleep};

use super::client::{LogClient, MetadataError, MetadataSnapshot, Watermarks};
use super::group_partitions::{GroupPartitions, GroupSize};
use super::open_transactions::{OpenTransactions, open_transaction_message};
use crate::context::{Context, Spawner};
use crate::logging;
use crate::types::{OffsetMap, TopicPartition};
use crate::{address::Address, batch::AssignmentEpoch, delivery::Refetch, health::Operation};

const PROBES_PER_REFRESH: u32 = 3;
const MIN_PROBE_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) enum Response {
    /// The result of the metadata request that checks whether a topic with idle streams still exists. `None` if records
    /// arrived, so that no request was sent.
    Probe(Option<Result<MetadataSnapshot, MetadataError>>),
    Check(Result<Report, MetadataError>),
    /// This broker reports that a log ends at this offset, before the position. This does not wait for the other leaders,
    /// because no commit may follow it.
    ShortLog(TopicPartition, Address, u64),
    /// The bounds of partitions whose positions stand still, with the last stable offset as their end.
    StableEnds(BTreeMap<u32, Watermarks>),
}

pub(crate) struct Report {
    metadata: MetadataSnapshot,
    /// The fetch positions from before the requests were sent. Positions read later could exceed the reported
    /// watermarks, and be mistaken for positions past the log end.
    positions: OffsetMap,
    requested: Instant,
    watermarks: BTreeMap<u32, Watermarks>,
    /// Whether a leader has denied the principal its watermarks, which need the same permission as its records.
    is_denied: bool,
    group_partitions: Option<GroupSize>,
}

impl Response {
    pub(crate) fn group_size(&self) -> Option<GroupSize> {
        let Self::Check(Ok(report)) = self else { return None };
        report.group_partitions
    }

    /// Whether the principal may have lost its permission to read the topic.
    pub(crate) fn is_denied(&self) -> bool {
        match self {
            Self::Check(Ok(report)) => report.is_denied,
            Self::Check(Err(failure)) => failure.error.means(&Meaning::Unauthorized),
            _ => false,
        }
    }

    pub(crate) fn metadata(&self) -> Option<Result<&MetadataSnapshot, &MetadataError>> {
        match self {
            Self::Probe(result) => result.as_ref().map(Result::as_ref),
            Self::Check(result) => Some(result.as_ref().map(|report| &report.metadata)),
            Self::ShortLog(..) | Self::StableEnds(_) => None,
        }
    }
}

/// A fetch position that differed from the log end.
#[derive(Clone, Copy)]
struct OffEnd {
    position: u64,
    /// The log end at which the partition's stream was last reopened, if it was.
    reopened_at: Option<u64>,
}

pub(crate) struct LogMonitor {
    cx: Arc<Context>,
    spawner: Spawner<Response>,
    client: LogClient,
    group: Group,
    is_checking: bool,
    is_probing: bool,
    /// The partitions whose fetch position differed from the log end at the last check.
    off_end: BTreeMap<TopicPartition, OffEnd>,
    open_transactions: OpenTransactions,
    is_asking_for_stable_ends: bool,
    /// How many of the topic's partitions the group assigned when it was last described.
    group_partitions: Option<usize>,
}

impl LogMonitor {
    pub(crate) fn new(cx: Arc<Context>, client: LogClient, group: Group, spawner: Spawner<Response>) -> Self {
        Self {
            cx,
            spawner,
            client,
            group,
            is_checking: false,
            is_probing: false,
            off_end: BTreeMap::new(),
            open_transactions: OpenTransactions::default(),
            is_asking_for_stable_ends: false,
            group_partitions: None,
        }
    }

    /// Requests the leaders, the watermarks and, given a `group`, its partition count. `before_watermarks`
    /// runs first, so that the committed offsets that it fetches are older than the watermarks, and cannot exceed them.
    pub(crate) fn check(
        &mut self,
        group: Option<Arc<GroupPartitions>>,
        before_watermarks: impl Future + Send + 'static,
    ) {
        if self.is_checking {
            return;
        }
        self.is_checking = true;
        let client = self.client.clone();
        let positions = self.positions();
        let short_logs = self.spawner.child(|(partition, broker, end)| Response::ShortLog(partition, broker, end));
        let report = async move {
            let metadata = client.metadata().await?;
            let partitions = positions.keys().map(|partition| partition.partition).collect();
            before_watermarks.await;

            let requested = Instant::now();
            let on_bounds = |broker: &Address, bounds: &Bounds| {
                let partition = TopicPartition::new(client.topic.clone(), bounds.partition);
                // A recovering partition reports 0.
                if (1..positions[&partition]).contains(&bounds.log_end) {
                    short_logs.spawn(std::future::ready((partition, broker.clone(), bounds.log_end)));
                }
            };
            let (watermarks, problem) = client.unverified_with(&metadata, &partitions, &on_bounds).await;
            let is_denied = problem.is_some_and(|error| error.means(&Meaning::Unauthorized));

            let group_partitions = match group {
                Some(group) => group.size(&client.topic).await,
                None => None,
            };
            Ok(Report { metadata, positions, requested, watermarks, is_denied, group_partitions })
        };
        self.spawner.spawn(async { Response::Check(report.await) });
    }

    /// Whether the group is known to assign this many of the topic's partitions.
    pub(crate) fn group_assigns(&self, count: usize) -> bool {
        self.group_partitions == Some(count)
    }

    /// Requests metadata after a delay unless a record arrives first. This detects a deleted topic, because brokers
    /// leave the streams of a deleted topic open.
    pub(crate) fn probe(&mut self) {
        if !self.cx.settings.is_streaming() || self.is_probing {
            return;
        }
        self.is_probing = true;
        let delay = Duration::from_millis(self.cx.settings.metadata_refresh_ms()) / PROBES_PER_REFRESH;
        let client = self.client.clone();
        let cx = self.cx.clone();
        let before = self.positions();
        self.spawner.spawn(async move {
            sleep(delay.max(MIN_PROBE_INTERVAL)).await;
            let fetched = |partition| cx.delivery.assignment.get(partition).map(|state| state.fetched);
            let is_idle = before.iter().all(|(partition, offset)| fetched(partition) == Some(*offset));
            Response::Probe(if is_idle { Some(client.metadata().await) } else { None })
        });
    }

    fn positions(&self) -> OffsetMap {
        let partitions = self.cx.delivery.assignment.of_topic(&self.client.topic);
        partitions.into_iter().map(|(partition, state)| (partition, state.fetched)).collect()
    }

    /// Handles the result of a check: updates the log bounds for the lag statistics, and reports positions past the log
    /// end. `reopen` restarts a partition's stream if it is idle, and returns whether it did. Returns the partitions whose
    /// log appears empty, so that their fetchers must restart to verify the position.
    pub(crate) fn on_response(
        &mut self,
        response: Response,
        mut reopen: impl FnMut(&TopicPartition, AssignmentEpoch) -> bool,
    ) -> Refetch {
        let mut unverified = Refetch::new();
        let report = match response {
            Response::Check(report) => report,
            Response::StableEnds(logs) => {
                self.on_stable_ends(&logs);
                return unverified;
            }
            Response::Probe(_) | Response::ShortLog(..) => {
                self.is_probing = false;
                return unverified;
            }
        };
        self.is_checking = false;
        let Ok(Report { metadata, positions, requested, watermarks, group_partitions, .. }) = report else {
            return unverified;
        };

        self.look_for_open_transactions(&metadata, &positions, &watermarks);
        let before = std::mem::take(&mut self.off_end);
        for (partition, position) in positions {
            let Some(Watermarks { bounds, .. }) = watermarks.get(&partition.partition) else { continue };
            let end = bounds.log_end;
            let retained = (position <= end).then(|| bounds.earliest..self.client.end(bounds));
            self.cx.delivery.statistics.set_bounds(&partition, retained, position, requested);
            // A seek during the check may have gone past the end, which its fetcher has reported.
            let current = self.cx.delivery.assignment.get(&partition);
            let is_sought_past_end =
                current.is_some_and(|state| state.sought == Some(state.fetched) && state.fetched > end);
            if position <= end && !is_sought_past_end {
                let is_uncommittable = self.report_uncommittable(&partition);
                if !is_uncommittable {
                    self.cx.health.recovered(&Operation::Position(partition.clone()));
                }
            }
            if position == end {
                continue;
            }

            let state = current.filter(|state| state.fetched == position);
            // Report only what two consecutive checks find at the same position, because a new leader may briefly
            // report an outdated log end.
            let last = before.get(&partition).filter(|last| last.position == position);
            let Some(&OffEnd { mut reopened_at, .. }) = last else {
                if end == 0
                    && let Some(state) = state
                {
                    unverified.push((partition.clone(), state.epoch));
                }
                self.off_end.insert(partition, OffEnd { position, reopened_at: None });
                continue;
            };
            // The position is stuck, so the stream may still be attached to a topic that was deleted and recreated:
            // reopen it. But a log can also end with records that are never sent (aborted or control records), so
            // reopen the stream again only if the log end has changed.
            let has_grown = reopened_at.is_none_or(|before| before != end && position < end);
            if has_grown
                && let Some(state) = state
                && state.buffered == 0
            {
                let has_reopened = reopen(&partition, state.epoch);
                if has_reopened {
                    reopened_at = Some(end);
                }
            }
            // A fetcher reports a truncated log itself, which leaves the positions that the application has chosen.
            let is_reported = self.cx.health.status().failures.contains(&Operation::Partition(partition.clone()));
            if position > end && state.is_some() && !is_reported {
                report_past_end(&self.cx, &partition, position, end);
            }
            self.off_end.insert(partition, OffEnd { position, reopened_at });
        }

        if let Some(size) = group_partitions {
            self.group_partitions = Some(size.partitions);
        }
        unverified
    }

    /// Requests the last stable offsets of the partitions that have long received nothing, although their logs go on.
    fn look_for_open_transactions(
        &mut self,
        metadata: &MetadataSnapshot,
        positions: &OffsetMap,
        watermarks: &BTreeMap<u32, Watermarks>,
    ) {
        if self.client.isolation != Isolation::ReadCommitted {
            return;
        }
        let now = Instant::now();
        let mut starved = BTreeSet::new();
        for (name, position) in positions {
            // A full buffer, a pause or the end of a job explains why nothing is fetched.
            let state = self.cx.delivery.assignment.get(name);
            if state.is_none_or(|state| state.buffered > 0 || state.is_parked || state.is_fetched_to_end) {
                self.cx.delivery.statistics.set_open_transaction(name, None);
                continue;
            }
            starved.insert(name.partition);
            if let Some(log) = watermarks.get(&name.partition) {
                let first_unread = self.cx.delivery.gaps.end_from(name, *position);
                self.open_transactions.observe(name.partition, first_unread, log.bounds.latest, now);
            }
        }
        self.open_transactions.retain(|partition| starved.contains(&partition));

        let suspects = self.open_transactions.suspects(now);
        if suspects.is_empty() || self.is_asking_for_stable_ends {
            return;
        }
        self.is_asking_for_stable_ends = true;
        let client = self.client.clone();
        let metadata = metadata.clone();
        self.spawner.spawn(async move { Response::StableEnds(client.verified(&metadata, &suspects).await.0) });
    }

    fn on_stable_ends(&mut self, logs: &BTreeMap<u32, Watermarks>) {
        self.is_asking_for_stable_ends = false;
        for (number, log) in logs {
            let partition = TopicPartition::new(self.client.topic.clone(), *number);
            let open = self.open_transactions.on_stable_end(*number, log.bounds.latest, Instant::now());
            let is_new = self.cx.delivery.statistics.set_open_transaction(&partition, open.clone());
            if is_new && let Some(open) = open {
                logging::warn!(target: "cursus_consumer::stalled", "{}", open_transaction_message(&partition, &open));
            }
        }
    }

    /// Reports a failure, and returns true, if the partition's position has gone back below an offset that was
    /// committed for lost records. Brokers reject commits until the position reaches that offset again.
    pub(crate) fn report_uncommittable(&self, partition: &TopicPartition) -> bool {
        let state = self.cx.delivery.assignment.get(partition);
        let Some(committed) = state.and_then(|state| state.unreached_commit()) else { return false };
        let group = &self.group;
        let policy = self.cx.settings.spelled("auto_offset_reset");
        let reason = format!(
            "group {group} has committed {partition} up to {committed}, beyond the end that its log had, because the broker has lost \
             records or the topic was recreated. New records are delivered, but none can be committed before {committed}. \
             Until then, a restart applies {policy} or skips records: keep this consumer running, or use another group"
        );
        self.cx.health.failed(Operation::Position(partition.clone()), &reason);
        true
    }
}

/// Reports a position that the application has chosen beyond the end of the log.
pub(crate) fn report_past_end(cx: &Context, partition: &TopicPartition, position: u64, end: u64) {
    let reason = format!(
        "position {position} of {partition} is past the log end {end}. Nothing is delivered until the log reaches the \
         position: seek to an earlier offset"
    );
    let operation = Operation::Position(partition.clone());
    let is_known = cx.health.status().failures.contains(&operation);
    if !is_known {
        logging::warn!(target: "cursus_consumer::stalled", "{reason}");
    }
    cx.health.failed(operation, &reason);
    cx.delivery.end.set_past_log(partition, position, end);
}
