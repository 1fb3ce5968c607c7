//! Where to read on: decided for a whole assignment before anything of it is read. What the group has committed comes first;
//! where it has committed nothing, the reset policy decides.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use cursus_wire::command::{CommitOffset, FetchOffset};
use cursus_wire::{BrokerError, Group, Meaning, Member, Topic};
use futures_util::StreamExt;
use futures_util::future::{join_all, try_join_all};
use futures_util::stream::FuturesUnordered;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::brokers::{CallError, Coordinator, Still, is_passing};
use crate::delivery::Start;
use crate::error::{Error, ErrorKind};
use crate::protocol::{Prober, Protocol};
use crate::settings::{Reset, Spelling};
use crate::types::TopicPartition;

use super::logs::{Log, Logs};

pub(crate) type Starts = BTreeMap<TopicPartition, Start>;

/// How many questions are on their way at once.
const AT_ONCE: usize = 256;

/// How long a leader may take to say where its logs end before the others' partitions are read without them.
const LEADER_PATIENCE: Duration = Duration::from_secs(3);

/// How long the earliest offset is waited for. Without it reading begins at 0, and the leader says where the log begins.
const EARLIEST_PATIENCE: Duration = Duration::from_secs(1);

/// Why there is no start.
#[derive(Debug)]
pub(crate) enum Unplaced {
    /// Somebody didn't answer, or not with what was needed: it can be tried again.
    Call(CallError),
    /// The application wants to know instead.
    Fatal(Error),
}

impl From<CallError> for Unplaced {
    fn from(error: CallError) -> Self {
        Self::Call(error)
    }
}

/// The group's committed offsets, as a member at one generation asks for them and commits them.
#[derive(Clone)]
pub(crate) struct GroupOffsets {
    pub(super) protocol: Arc<dyn Protocol>,
    pub(super) coordinator: Arc<Coordinator>,
    pub(super) topic: Topic,
    pub(super) group: Group,
    pub(super) member: Member,
    pub(super) generation: u64,
    /// Cancelled once the session knows that the membership is over: nothing is committed under it from then on.
    pub(super) over: CancellationToken,
    /// Whether the group tells only those where to read on who are about to.
    pub(super) is_fenced: bool,
}

impl GroupOffsets {
    pub(super) async fn fetch(&self, partition: u32) -> Result<Option<u64>, CallError> {
        let (member, generation) = self.is_fenced.then(|| (self.member.clone(), self.generation)).unzip();
        let request =
            FetchOffset { topic: self.topic.clone(), partition, group: self.group.clone(), member, generation };
        Ok(self.protocol.committed(self.coordinator.call(&request).await?))
    }

    pub(super) async fn commit(&self, partition: u32, offset: u64) -> Result<(), CallError> {
        let request = CommitOffset {
            topic: self.topic.clone(),
            partition,
            group: self.group.clone(),
            offset,
            member: self.member.clone(),
            generation: Some(self.generation),
        };
        let over = self.over.clone();
        self.coordinator.call_while(&request, Arc::new(Still::new(move || !over.is_cancelled()))).await.map(drop)
    }
}

/// What came of steps that were taken at once, or why not all of them succeeded. That the membership is over ends all of them
/// at once, and counts more than anything that may pass: whoever has heard it commits nothing more.
async fn all_of<T>(steps: impl Iterator<Item = impl Future<Output = Result<T, Unplaced>>>) -> Result<Vec<T>, Unplaced> {
    let mut steps: FuturesUnordered<_> = steps.collect();
    let (mut all, mut failed) = (Vec::new(), None);
    while let Some(result) = steps.next().await {
        match result {
            Ok(one) => all.push(one),
            Err(Unplaced::Call(CallError::Refused(error))) if is_fencing(&error) => {
                return Err(CallError::Refused(error).into());
            }
            Err(other) => failed = failed.or(Some(other)),
        }
    }
    failed.map_or(Ok(all), Err)
}

/// Whether a refusal says that the membership, or its group, is over.
pub(super) fn is_fencing(error: &BrokerError) -> bool {
    matches!(error.meaning(), Meaning::GenerationMismatch { .. } | Meaning::MemberNotFound | Meaning::GroupNotFound)
}

/// What has to be known before an assignment is installed.
pub(crate) struct Preparation {
    pub(super) policy: Policy,
    pub(super) partitions: Vec<u32>,
    /// Proven processed under the assignment before, and not committed there.
    pub(super) carried: BTreeMap<TopicPartition, u64>,
    /// Committed as far as this consumer knows.
    pub(super) known: BTreeMap<TopicPartition, u64>,
    /// Where the application wants to begin, of partitions that it assigned itself.
    pub(super) chosen: BTreeMap<u32, u64>,
}

impl Preparation {
    pub(super) async fn run(self) -> Result<Starts, Unplaced> {
        let mut starts = Starts::new();
        let (mut open, mut reserved) = (BTreeSet::new(), BTreeSet::new());
        let topic = &self.policy.logs.topic;
        let mut place = |partition: u32, position: Option<u64>, committed| match position {
            Some(position) => {
                starts.insert(TopicPartition::new(topic.clone(), partition), Start { position, committed });
            }
            None => drop(open.insert(partition)),
        };
        match &self.policy.offsets {
            Some(offsets) => {
                if self.partitions.is_empty() {
                    let checked = offsets.protocol.check_empty_assignment(&offsets.coordinator, &offsets.group);
                    checked.await?.map_err(Unplaced::Fatal)?;
                }
                let carried = self.commit_carried(offsets).await?;
                for some in self.partitions.chunks(AT_ONCE) {
                    let asked = some.iter().map(|partition| async {
                        match self.committed(offsets, *partition, &carried).await {
                            Err(CallError::Refused(error)) if error.is_unstable_offset() => Ok(Err(error)),
                            result => result.map(Ok),
                        }
                    });
                    for (partition, committed) in some.iter().zip(try_join_all(asked).await?) {
                        match committed {
                            Ok(committed) => place(*partition, committed, committed),
                            Err(_unstable) => drop(reserved.insert(*partition)),
                        }
                    }
                }
            }
            None => self.partitions.iter().for_each(|partition| {
                place(*partition, self.chosen.get(partition).copied(), None);
            }),
        }
        // A committed 0 stands for the beginning of the log, even after retention has moved that.
        let zero =
            starts.iter().filter(|(_, start)| start.committed == Some(0)).map(|(name, _)| name.partition).collect();
        starts.extend(self.policy.earliest(&zero, Some(0)).await);
        let (begun, mut late) = self.policy.begin(&open).await?;
        starts.extend(begun);
        late.append(&mut reserved);
        // These wait for a leader or for a transaction, without delaying the other partitions.
        starts.extend(late.iter().map(|partition| self.policy.start(*partition, 0, None)));
        self.policy.late.set(late);
        Ok(starts)
    }

    /// What is committed for a partition, as far as the coordinator can be believed.
    async fn committed(
        &self,
        offsets: &GroupOffsets,
        partition: u32,
        carried: &BTreeMap<TopicPartition, u64>,
    ) -> Result<Option<u64>, CallError> {
        let name = TopicPartition::new(offsets.topic.clone(), partition);
        let known = [carried, &self.known].into_iter().filter_map(|known| known.get(&name).copied()).max();
        let offset = offsets.fetch(partition).await?;
        if offset.unwrap_or(0) >= known.unwrap_or(0) {
            return Ok(offset);
        }
        // The second response is accepted even if it is lower: the broker may have lost its data.
        offsets.protocol.commits_visible().await;
        offsets.fetch(partition).await
    }

    /// Commits what was processed before the rebalance and is still ours, so that it isn't read twice. One by one: another
    /// member may have committed beyond it in between, and a batch would fail as a whole.
    async fn commit_carried(&self, offsets: &GroupOffsets) -> Result<BTreeMap<TopicPartition, u64>, Unplaced> {
        let ours = self.carried.iter().filter(|(partition, _)| self.partitions.contains(&partition.partition));
        let commits = ours.map(|(partition, offset)| async move {
            match offsets.commit(partition.partition, *offset).await {
                Ok(()) => Ok(Some((partition.clone(), *offset))),
                Err(CallError::Refused(error)) if error.is_unstable_offset() || !is_fencing(&error) && !is_passing(&error.meaning()) => {
                    // Somebody was further, or the broker won't have it: it costs a record read twice at most.
                    tracing::debug!(target: "cursus_consumer::group", %partition, offset, %error, "not committed over the rebalance");
                    Ok(None)
                }
                Err(error) => Err(error.into()),
            }
        });
        Ok(all_of(commits).await?.into_iter().flatten().collect())
    }
}

/// The partitions of an assignment whose start offset is not known yet: they have no usable leader, or a transaction has
/// reserved their committed offset.
#[derive(Clone, Default)]
pub(crate) struct Late(Arc<Mutex<BTreeSet<u32>>>);

impl Late {
    fn set(&self, late: BTreeSet<u32>) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = late;
    }

    pub(super) fn take(&self) -> BTreeSet<u32> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// The reset policy, and whom to ask.
#[derive(Clone)]
pub(crate) struct Policy {
    pub(super) late: Late,
    pub(super) reset: Reset,
    pub(super) spelling: Spelling,
    pub(super) logs: Logs,
    /// Nothing where there is no group.
    pub(super) offsets: Option<GroupOffsets>,
}

impl Policy {
    /// Which member asks its group, and at which generation.
    pub(super) fn whose(&self) -> Option<(Member, u64)> {
        self.offsets.as_ref().map(|offsets| (offsets.member.clone(), offsets.generation))
    }

    /// Where to begin on partitions of which FETCH_OFFSET says 0, and on those that nobody said anything of. With them those of
    /// which that can't be known yet, for want of a leader.
    async fn begin(&self, partitions: &BTreeSet<u32>) -> Result<(Starts, BTreeSet<u32>), Unplaced> {
        if partitions.is_empty() {
            return Ok(<_>::default());
        }
        if self.reset == Reset::Earliest {
            return Ok((self.earliest(partitions, None).await, BTreeSet::new()));
        }
        let leadership = self.logs.leadership().await.map_err(CallError::from)?;
        let mut by_leader: BTreeMap<_, BTreeSet<u32>> = BTreeMap::new();
        for partition in partitions {
            let leader = leadership.leaders.get(*partition as usize).and_then(Option::as_ref);
            by_leader.entry(leader).or_default().insert(*partition);
        }
        let mut late = by_leader.remove(&None).unwrap_or_default();
        let asked = by_leader.into_values().map(|wanted| async {
            let answer = timeout(LEADER_PATIENCE, self.logs.led_by(&leadership, &wanted)).await;
            (wanted, answer.unwrap_or_default())
        });
        let mut logs = Vec::new();
        for (wanted, (found, problem)) in join_all(asked).await {
            match problem {
                None | Some(CallError::Unsent(_) | CallError::Lost(_)) => {}
                Some(refused) => return Err(refused.into()),
            }
            late.extend(wanted.into_iter().filter(|partition| !found.contains_key(partition)));
            logs.push(found);
        }
        let missed = self.missed_commits(&logs).await?;
        let (mut starts, all) = (Starts::new(), logs.into_iter().flatten().collect::<Vec<_>>());
        for some in all.chunks(AT_ONCE) {
            let begun = some.iter().map(|(partition, log)| self.begin_one(*partition, log, missed.contains(partition)));
            starts.extend(all_of(begun).await?);
        }
        Ok((starts, late))
    }

    /// Starts partitions at their earliest retained offset, or at 0 if their leader does not report it in time.
    async fn earliest(&self, partitions: &BTreeSet<u32>, committed: Option<u64>) -> Starts {
        if partitions.is_empty() {
            return Starts::new();
        }
        let reported = async { Some(self.logs.reported_by(&self.logs.leadership().await.ok()?, partitions).await.0) };
        let logs = timeout(EARLIEST_PATIENCE, reported).await.ok().flatten().unwrap_or_default();
        let earliest = |partition: &u32| logs.get(partition).map_or(0, |log| log.bounds.earliest);
        partitions.iter().map(|partition| self.start(*partition, earliest(partition), committed)).collect()
    }

    /// Returns the partitions that have a committed offset although the coordinator reported none. Each map has one leader.
    async fn missed_commits(&self, logs: &[BTreeMap<u32, Log>]) -> Result<BTreeSet<u32>, CallError> {
        let Some(offsets) = &self.offsets else { return Ok(BTreeSet::new()) };
        offsets.protocol.commits_visible().await;
        let probes = logs.iter().filter_map(|logs| {
            let prober = Prober { group: &offsets.group, ..self.logs.prober(&logs.values().next()?.leader) };
            let ends = logs.iter().map(|(partition, log)| (*partition, self.logs.end(&log.bounds)));
            let ends: BTreeMap<_, _> = ends.filter(|(_, end)| *end > 0).collect();
            (!ends.is_empty()).then(|| offsets.protocol.missed_commits(prober, ends))
        });
        Ok(try_join_all(probes).await?.into_iter().flatten().collect())
    }

    /// Where to begin on a partition that had no leader when its assignment was prepared.
    pub(super) async fn place(&self, partition: u32) -> Result<Start, Unplaced> {
        if let Some(offsets) = &self.offsets
            && let Some(committed) = offsets.fetch(partition).await?
        {
            return Ok(Start { position: committed, committed: Some(committed) });
        }
        let (starts, _) = self.begin(&BTreeSet::from([partition])).await?;
        let none =
            || CallError::Unsent(format!("no broker leads {}-{partition}, or it is recovering", self.logs.topic));
        Ok(starts.into_values().next().ok_or_else(none)?)
    }

    async fn begin_one(
        &self,
        partition: u32,
        log: &Log,
        has_missed_commit: bool,
    ) -> Result<(TopicPartition, Start), Unplaced> {
        let end = self.logs.end(&log.bounds);
        // In an empty log, "never committed" and "committed 0" are the same position.
        if let Some(offsets) = self.offsets.as_ref().filter(|_| has_missed_commit || end == 0) {
            // With `latest`, committing 0 keeps the next owner from skipping the records written until then.
            let committed = match self.reset {
                Reset::Latest => Some(self.pin(offsets, partition, 0).await?).filter(|offset| *offset > 0),
                _ => offsets.fetch(partition).await?,
            };
            return Ok(self.start(partition, committed.unwrap_or(log.bounds.earliest), committed));
        }
        match self.reset {
            Reset::Error => Err(Unplaced::Fatal(Error::new(
                ErrorKind::OffsetGap,
                format!(
                    "nothing is committed for {}-{partition}, and {} is error. Commit where to begin, or set it to earliest or latest",
                    self.logs.topic,
                    self.spelling.spell("auto_offset_reset")
                ),
            ))),
            _ => {
                let committed = match &self.offsets {
                    Some(offsets) => Some(self.pin(offsets, partition, end).await?),
                    None => None,
                };
                Ok(self.start(partition, committed.unwrap_or(end), committed.filter(|offset| *offset > 0)))
            }
        }
    }

    /// Commits a start that was resolved to the end of the log, before anything is read: what is written from now on is
    /// nobody's to miss, whoever reads it. Returns what is committed then.
    async fn pin(&self, offsets: &GroupOffsets, partition: u32, offset: u64) -> Result<u64, CallError> {
        match offsets.commit(partition, offset).await {
            Ok(()) => Ok(offset),
            // Somebody was there before: theirs counts.
            Err(CallError::Refused(error)) if error.meaning() == Meaning::OffsetRegression => {
                Ok(offsets.fetch(partition).await?.unwrap_or(0))
            }
            Err(error) => Err(error),
        }
    }

    /// Where to go on when the leader can't serve a position: below what it keeps, or beyond its end.
    pub(super) async fn replace(&self, partition: u32, position: u64) -> Result<u64, Unplaced> {
        let logs = self.logs.of(&BTreeSet::from([partition])).await?;
        let name = TopicPartition::new(self.logs.topic.clone(), partition);
        let log = logs.get(&partition).ok_or_else(|| CallError::Unsent(format!("no broker knows {name}")))?;
        let (earliest, end) = (log.bounds.earliest, self.logs.end(&log.bounds));
        if (earliest..=end).contains(&position) {
            return Ok(position);
        }
        match (self.reset, &self.offsets) {
            (Reset::Error, _) => Err(Unplaced::Fatal(Error::new(
                ErrorKind::OffsetGap,
                format!(
                    "{name} can't be read from {position}: the broker keeps {earliest} to {end}, and {} is error",
                    self.spelling.spell("auto_offset_reset")
                ),
            ))),
            (Reset::Earliest, _) => Ok(earliest),
            (Reset::Latest, None) => Ok(end),
            (Reset::Latest, Some(offsets)) => {
                let committed = self.pin(offsets, partition, end).await?;
                // Beyond the end it is a place in a log that is no more: the group can't take it back, and new records must not
                // wait until they get there.
                Ok(if committed > end { end } else { committed.max(earliest) })
            }
        }
    }

    fn start(&self, partition: u32, position: u64, committed: Option<u64>) -> (TopicPartition, Start) {
        (TopicPartition::new(self.logs.topic.clone(), partition), Start { position, committed })
    }
}
