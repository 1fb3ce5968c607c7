//! Offset reset: chooses a position if none is committed, or if the current one is out of range.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::Meaning;
use futures_util::future::{join_all, try_join_all};
use futures_util::{StreamExt, stream::FuturesUnordered};
use tokio::time::{Duration, timeout};

use super::client::{GroupOffsets, is_fencing};
use super::origin::{FIRST_PARTITION, GroupOrigin};
use crate::error::{Error, ErrorKind};
use crate::health::Health;
use crate::logging;
use crate::metadata::{LogClient, Watermarks};
use crate::settings::{Reset, Spelling};
use crate::types::{TopicPartition, listed};
use crate::{delivery::Start, protocol::Prober, transport::RequestError};

pub(crate) type Starts = BTreeMap<TopicPartition, Start>;

/// The result of a lookup of start offsets.
#[derive(Default)]
pub(crate) struct StartOffsets {
    pub(crate) starts: Starts,
    /// The partitions whose start offset must be resolved later.
    pub(crate) unresolved: BTreeSet<u32>,
}

/// The watermarks of the partitions that need a start offset.
struct LeaderLogs {
    /// One map for each leader.
    logs: Vec<BTreeMap<u32, Watermarks>>,
    /// The partitions whose leader is unavailable.
    unresolved: BTreeSet<u32>,
}

/// The most offset requests that one lookup has in flight at a time.
pub(super) const CONCURRENCY: usize = 256;

/// How long a slow leader may delay the start of the other leaders' partitions.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long to wait for the earliest offset. After that the fetch starts at 0, and an out-of-range error corrects it.
const EARLIEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Why no offset could be chosen.
#[derive(Debug)]
pub(crate) enum ResetError {
    /// A request failed, and may be retried.
    Request(RequestError),
    Fatal(Error),
}

impl From<RequestError> for ResetError {
    fn from(error: RequestError) -> Self {
        Self::Request(error)
    }
}

/// Runs the futures concurrently. An error that means that the membership has ended cancels the others immediately, so
/// that no further commit is sent.
pub(super) async fn all_of<T>(
    steps: impl Iterator<Item = impl Future<Output = Result<T, ResetError>>>,
) -> Result<Vec<T>, ResetError> {
    let mut steps: FuturesUnordered<_> = steps.collect();
    let mut all = Vec::new();
    let mut failed = None;
    while let Some(result) = steps.next().await {
        match result {
            Ok(one) => all.push(one),
            Err(ResetError::Request(error)) if is_fencing(&error) => return Err(error.into()),
            Err(other) => failed = failed.or(Some(other)),
        }
    }
    match failed {
        Some(error) => Err(error),
        None => Ok(all),
    }
}

/// Applies `auto_offset_reset`.
#[derive(Clone)]
pub(crate) struct OffsetResolver {
    pub(crate) reset: Reset,
    pub(crate) spelling: Spelling,
    /// A pattern has found the topic after the consumer started.
    pub(crate) is_new_topic: bool,
    pub(crate) health: Arc<Health>,
    pub(crate) logs: LogClient,
    /// The client for the group's committed offsets. `None` for a manual assignment.
    pub(crate) offsets: Option<GroupOffsets>,
    pub(crate) origin: Arc<GroupOrigin>,
}

impl OffsetResolver {
    /// Chooses the start offsets of partitions without a committed offset. Those whose leader is unavailable get none,
    /// and stay unresolved.
    pub(crate) async fn initial(&self, partitions: &BTreeSet<u32>) -> Result<StartOffsets, ResetError> {
        if partitions.is_empty() {
            return Ok(StartOffsets::default());
        }
        if self.reset == Reset::Earliest {
            let starts = self.earliest(partitions, None).await;
            return Ok(StartOffsets { starts, unresolved: BTreeSet::new() });
        }

        let added = match &self.offsets {
            Some(offsets) => self.origin.added(offsets, partitions).await?,
            None => BTreeSet::new(),
        };
        let mut result = self.start_at_ends(&(partitions - &added)).await?;
        result.starts.extend(self.start_added(&added).await);
        Ok(result)
    }

    /// Starts partitions that the topic gained after the group began at their oldest records.
    async fn start_added(&self, partitions: &BTreeSet<u32>) -> Starts {
        let starts = match self.reset {
            // The fetch then fails if retention has deleted any record.
            Reset::Error => partitions.iter().map(|partition| self.start(*partition, 0, None)).collect(),
            Reset::Earliest | Reset::Latest => self.earliest(partitions, None).await,
        };
        if !starts.is_empty() {
            let names = listed(starts.keys());
            logging::info!(
                target: "cursus_consumer::group",
                "reading {names} from the oldest record, because the group began without an offset there"
            );
        }
        starts
    }

    /// Applies `latest` or `error`, which both need the ends of the logs.
    async fn start_at_ends(&self, partitions: &BTreeSet<u32>) -> Result<StartOffsets, ResetError> {
        if partitions.is_empty() {
            return Ok(StartOffsets::default());
        }

        let LeaderLogs { logs, unresolved } = self.ask_leaders(partitions).await?;
        let missed = self.missed_commits(&logs).await?;
        let mut remaining: Vec<_> = logs.into_iter().flatten().collect();

        let mut ends = Vec::new();
        let mut skipped: u64 = 0;
        for (partition, log) in remaining.iter().filter(|(partition, _)| !missed.contains(partition)) {
            let end = self.logs.end(&log.bounds);
            skipped = skipped.saturating_add(end.saturating_sub(log.bounds.earliest));
            ends.push((*partition, end));
        }
        // A large commit takes several requests, and only the last may show that the group has begun.
        ends.sort_by_key(|(partition, _)| *partition == FIRST_PARTITION);
        let mut starts = self.pin_together(ends).await?;

        remaining.retain(|(partition, _)| !starts.contains_key(&self.name(*partition)));
        for chunk in remaining.chunks(CONCURRENCY) {
            let resolved =
                chunk.iter().map(|(partition, log)| self.initial_one(*partition, log, missed.contains(partition)));
            starts.extend(all_of(resolved).await?);
        }

        if self.is_new_topic && skipped > 0 {
            self.warn_of_new_topic(skipped);
            self.health.offset_reset(skipped);
        }
        Ok(StartOffsets { starts, unresolved })
    }

    /// Requests the partitions' watermarks from all their leaders at once.
    async fn ask_leaders(&self, partitions: &BTreeSet<u32>) -> Result<LeaderLogs, ResetError> {
        let metadata = self.logs.confirmed_metadata().await?;
        let mut by_leader: BTreeMap<_, BTreeSet<u32>> = BTreeMap::new();
        for partition in partitions {
            let leader = metadata.leaders.get(*partition as usize).and_then(Option::as_ref);
            by_leader.entry(leader).or_default().insert(*partition);
        }
        let mut unresolved = by_leader.remove(&None).unwrap_or_default();

        let requests = by_leader.into_values().map(|wanted| async {
            let response = timeout(LEADER_TIMEOUT, self.logs.verified(&metadata, &wanted)).await;
            (wanted, response.unwrap_or_default())
        });
        let mut logs = Vec::new();
        for (wanted, (found, problem)) in join_all(requests).await {
            match problem {
                None | Some(RequestError::Unsent(_) | RequestError::Lost(_)) => {}
                Some(error) => return Err(error.into()),
            }
            unresolved.extend(wanted.into_iter().filter(|partition| !found.contains_key(partition)));
            logs.push(found);
        }
        Ok(LeaderLogs { logs, unresolved })
    }

    fn warn_of_new_topic(&self, skipped: u64) {
        let topic = &self.logs.topic;
        let policy = self.spelling.spell("auto_offset_reset");
        logging::warn!(
            target: "cursus_consumer::stalled",
            "skipping the first {skipped} offsets of topic {topic}, which were written before the pattern found it, \
             because {policy} is latest. Read them with another group, and set {policy} to earliest to read new topics \
             from their beginning"
        );
    }

    /// Returns a start at the earliest retained offset for each partition, or at 0 if its leader does not report that
    /// offset in time.
    pub(crate) async fn earliest(&self, partitions: &BTreeSet<u32>, committed: Option<u64>) -> Starts {
        if partitions.is_empty() {
            return Starts::new();
        }

        let reported = async {
            let metadata = self.logs.metadata().await.ok()?;
            let (logs, _) = self.logs.unverified(&metadata, partitions).await;
            Some(logs)
        };
        let logs = timeout(EARLIEST_TIMEOUT, reported).await.ok().flatten().unwrap_or_default();
        let earliest = |partition: &u32| logs.get(partition).map_or(0, |log| log.bounds.earliest);
        partitions.iter().map(|partition| self.start(*partition, earliest(partition), committed)).collect()
    }

    /// Returns the partitions that have a committed offset although the coordinator reported none. Each map in `logs`
    /// holds the partitions of one leader.
    async fn missed_commits(&self, logs: &[BTreeMap<u32, Watermarks>]) -> Result<BTreeSet<u32>, RequestError> {
        let Some(offsets) = &self.offsets else { return Ok(BTreeSet::new()) };
        offsets.protocol.commits_visible().await;

        let probes = logs.iter().filter_map(|logs| {
            let leader = &logs.values().next()?.leader;
            let prober = Prober { group: &offsets.group, ..self.logs.prober(leader) };
            let ends = logs.iter().map(|(partition, log)| (*partition, self.logs.end(&log.bounds)));
            let ends: BTreeMap<_, _> = ends.filter(|(_, end)| *end > 0).collect();
            (!ends.is_empty()).then(|| offsets.protocol.missed_commits(prober, ends))
        });
        Ok(try_join_all(probes).await?.into_iter().flatten().collect())
    }

    /// Looks up the start offset of a partition for which it could not be determined at the time of the assignment.
    pub(crate) async fn resolve(&self, partition: u32) -> Result<Start, ResetError> {
        if let Some(offsets) = &self.offsets
            && let Some(committed) = offsets.fetch(partition).await?
        {
            return Ok(Start { position: committed, committed: Some(committed) });
        }

        let reset = self.initial(&BTreeSet::from([partition])).await?;
        let Some(start) = reset.starts.into_values().next() else {
            let reason = format!("no broker leads {}-{partition}, or the partition is recovering", self.logs.topic);
            return Err(RequestError::Unsent(reason).into());
        };
        Ok(start)
    }

    async fn initial_one(
        &self,
        partition: u32,
        log: &Watermarks,
        has_missed_commit: bool,
    ) -> Result<(TopicPartition, Start), ResetError> {
        let end = self.logs.end(&log.bounds);
        // In an empty log, "never committed" and "committed 0" are the same position.
        if let Some(offsets) = &self.offsets
            && (has_missed_commit || end == 0)
        {
            // With `latest`, commit offset 0 now. Otherwise the partition's next owner would start at the end of the
            // log, and skip the records written in the meantime.
            let committed = match self.reset {
                Reset::Latest => Some(self.pin(offsets, partition, 0).await?).filter(|offset| *offset > 0),
                _ => offsets.fetch(partition).await?,
            };
            let (name, start) = self.start(partition, committed.unwrap_or(log.bounds.earliest), committed);
            // A high watermark before the log's start looks like a commit too.
            if committed.is_none() && end >= log.bounds.earliest {
                self.report_if_zero_is_deleted(&name, start.position);
            }
            return Ok((name, start));
        }

        if self.reset == Reset::Error && end > 0 {
            let remedy = if self.offsets.is_some() { "commit" } else { "assign" };
            let message = format!(
                "nothing is committed for {}-{partition}, and {} is set to error: {remedy} a start offset, or change that setting to earliest or latest",
                self.logs.topic,
                self.spelling.spell("auto_offset_reset")
            );
            return Err(ResetError::Fatal(Error::new(ErrorKind::OffsetGap, message)));
        }
        let committed = match &self.offsets {
            Some(offsets) => Some(self.pin(offsets, partition, end).await?),
            None => None,
        };
        Ok(self.start(partition, committed.unwrap_or(end), committed.filter(|offset| *offset > 0)))
    }

    /// Commits the start offset chosen by `auto_offset_reset=latest` before fetching, so that the partition's next
    /// owner cannot skip records written from now on. Returns the group's committed offset.
    async fn pin(&self, offsets: &GroupOffsets, partition: u32, offset: u64) -> Result<u64, RequestError> {
        match offsets.commit(partition, offset).await {
            Ok(()) => Ok(offset),
            // Another member has already committed a higher offset, so use that one.
            Err(RequestError::Broker(error)) if error.meaning() == Meaning::OffsetRegression => {
                Ok(offsets.fetch(partition).await?.unwrap_or(0))
            }
            Err(error) => Err(error),
        }
    }

    /// Like [`pin`](Self::pin) for several partitions, on brokers where single commits are costly. Returns no starts if
    /// the partitions must be resolved one by one.
    async fn pin_together(&self, ends: Vec<(u32, u64)>) -> Result<Starts, RequestError> {
        let Some(offsets) = &self.offsets else { return Ok(Starts::new()) };
        if self.reset != Reset::Latest {
            return Ok(Starts::new());
        }
        let are_committed = offsets.commit_together(&ends).await?;
        if !are_committed {
            return Ok(Starts::new());
        }
        Ok(ends.into_iter().map(|(partition, end)| self.start(partition, end, (end > 0).then_some(end))).collect())
    }

    /// Chooses a new position for one that is out of range.
    pub(crate) async fn out_of_range(&self, partition: u32, position: u64) -> Result<u64, ResetError> {
        let logs = self.logs.watermarks(&BTreeSet::from([partition])).await?;
        let name = self.name(partition);
        let log = logs.get(&partition).ok_or_else(|| RequestError::Unsent(format!("no broker knows {name}")))?;
        let earliest = log.bounds.earliest;
        let end = self.logs.end(&log.bounds);
        if (earliest..=end).contains(&position) {
            return Ok(position);
        }

        match self.reset {
            Reset::Error => Err(ResetError::Fatal(Error::new(
                ErrorKind::OffsetGap,
                format!(
                    "{name} can't be read from {position}: the broker keeps {earliest} to {end}, and {} is set to error. Change that setting to earliest or latest to reset an out-of-range offset automatically",
                    self.spelling.spell("auto_offset_reset")
                ),
            ))),
            // With `latest` too: the records that retention has kept are unread, and so are those of a recreated topic.
            Reset::Earliest | Reset::Latest => Ok(earliest),
        }
    }

    /// Logs and counts the loss if a group that has committed offset 0 must start later, at `earliest`.
    pub(super) fn report_if_zero_is_deleted(&self, partition: &TopicPartition, earliest: u64) {
        if earliest == 0 {
            return;
        }
        logging::warn!(
            target: "cursus_consumer::stalled",
            "the committed offset 0 of {partition} has been deleted, probably by retention, so {earliest} unread offsets \
             are skipped. Reading continues at offset {earliest}"
        );
        self.health.offset_reset(earliest);
    }

    pub(crate) fn start(&self, partition: u32, position: u64, committed: Option<u64>) -> (TopicPartition, Start) {
        (self.name(partition), Start { position, committed })
    }

    fn name(&self, partition: u32) -> TopicPartition {
        TopicPartition::new(self.logs.topic.clone(), partition)
    }
}
