//! Where logs begin and end: asked of the partitions' leaders, since followers lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::command::{Isolation, ListOffsets, Metadata};
use cursus_wire::reply::Bounds;
use cursus_wire::{Group, Member, Topic};
use futures_util::future::join_all;
use tokio::time::Instant;

use crate::brokers::{Address, CallError, Links};
use crate::protocol::{Negotiator, Prober};

/// The logs of a topic, for questions. Holds no state: who leads what is asked each time.
#[derive(Clone)]
pub(crate) struct Logs {
    pub(super) links: Arc<Links>,
    pub(super) topic: Topic,
    pub(super) isolation: Isolation,
    /// A member name for requests that want one. The broker doesn't look it up.
    pub(super) member: Member,
    /// A group that has committed nothing, so that a probe starts where it is told to.
    pub(super) scratch_group: Group,
    pub(super) negotiator: Arc<Negotiator>,
}

/// One partition's log, and who leads it.
#[derive(Debug, Clone)]
pub(crate) struct Log {
    pub(crate) leader: Address,
    pub(crate) bounds: Bounds,
}

/// What METADATA says of a topic, in addresses that can be used.
#[derive(Debug, Clone)]
pub(crate) struct Leadership {
    pub(crate) leaders: Vec<Option<Address>>,
    /// Counts each partition's leaders; all 0 where the broker doesn't say.
    pub(crate) epochs: Vec<u64>,
    /// Changes when the topic's offsets restart at 0. `None` if the broker does not report it.
    pub(crate) lifecycle_epoch: Option<u64>,
}

impl Leadership {
    pub(super) fn new(metadata: &cursus_wire::reply::Metadata, speaker: &Address) -> Self {
        let address = |leader: &String| Some(leader.parse::<Address>().ok()?.seen_from(speaker));
        let mut epochs = metadata.epochs.clone();
        epochs.resize(metadata.leaders.len(), 0);
        Self {
            leaders: metadata.leaders.iter().map(address).collect(),
            epochs,
            lifecycle_epoch: metadata.lifecycle_epoch,
        }
    }
}

/// Why a topic couldn't be seen, and when somebody wanted to: an answer may be about what was true long before it comes.
#[derive(Debug)]
pub(crate) struct Unseen {
    pub(crate) asked: Instant,
    pub(crate) error: CallError,
}

impl From<Unseen> for CallError {
    fn from(unseen: Unseen) -> Self {
        unseen.error
    }
}

impl Logs {
    pub(super) async fn leadership(&self) -> Result<Leadership, Unseen> {
        let asked = Instant::now();
        let answer = self.links.ask_any(&Metadata { topic: self.topic.clone() }).await;
        let (metadata, speaker) = answer.map_err(|error| Unseen { asked, error })?;
        let leadership = Leadership::new(&metadata, &speaker);
        self.links.learn(leadership.leaders.iter().flatten());
        Ok(leadership)
    }

    /// The logs of these partitions. One that the topic doesn't have is left out.
    pub(super) async fn of(&self, partitions: &BTreeSet<u32>) -> Result<BTreeMap<u32, Log>, CallError> {
        let leadership = self.leadership().await?;
        let (logs, problem) = self.led_by(&leadership, partitions).await;
        match problem {
            Some(problem) => Err(problem),
            None => Ok(logs),
        }
    }

    /// Those of them whose leader answers, and why the others are missing, if any are.
    pub(super) async fn led_by(
        &self,
        leadership: &Leadership,
        partitions: &BTreeSet<u32>,
    ) -> (BTreeMap<u32, Log>, Option<CallError>) {
        let (reported, mut problem) = self.reported_by(leadership, partitions).await;
        let mut by_leader: BTreeMap<Address, Vec<Bounds>> = BTreeMap::new();
        for Log { leader, bounds } in reported.into_values() {
            by_leader.entry(leader).or_default().push(bounds);
        }
        let protocol = self.negotiator.protocol();
        let checks = by_leader.iter().map(|(leader, bounds)| protocol.verify_bounds(self.prober(leader), bounds));
        let mut logs = BTreeMap::new();
        for (verified, leader) in join_all(checks).await.into_iter().zip(by_leader.keys()) {
            for result in verified {
                match result {
                    Ok(bounds) => drop(logs.insert(bounds.partition, Log { leader: leader.clone(), bounds })),
                    Err(error) => problem = Some(error),
                }
            }
        }
        (logs, problem)
    }

    /// Like [`led_by`](Self::led_by), but unverified: a recovering partition may appear empty.
    pub(super) async fn reported_by(
        &self,
        leadership: &Leadership,
        partitions: &BTreeSet<u32>,
    ) -> (BTreeMap<u32, Log>, Option<CallError>) {
        let mut problem = None;
        let mut by_leader: BTreeMap<&Address, BTreeSet<u32>> = BTreeMap::new();
        for partition in partitions {
            match leadership.leaders.get(*partition as usize) {
                Some(Some(leader)) => drop(by_leader.entry(leader).or_default().insert(*partition)),
                Some(None) => problem = Some(CallError::Unsent(format!("no broker leads {}-{partition}", self.topic))),
                None => {}
            }
        }
        let answers = join_all(by_leader.into_iter().map(|(leader, wanted)| async move {
            let partition = if wanted.len() == 1 { wanted.first().copied() } else { None };
            let request = ListOffsets { topic: self.topic.clone(), partition };
            (leader, wanted, self.links.ask(leader, &request, None).await)
        }))
        .await;
        let mut logs = BTreeMap::new();
        for (leader, wanted, answer) in answers {
            match answer {
                Ok(offsets) => {
                    let asked = offsets.partitions.into_iter().filter(|bounds| wanted.contains(&bounds.partition));
                    logs.extend(asked.map(|bounds| (bounds.partition, Log { leader: leader.clone(), bounds })));
                }
                Err(error) => problem = Some(error),
            }
        }
        (logs, problem)
    }

    /// One past the last offset that a reader of this isolation can come to.
    pub(super) fn end(&self, bounds: &Bounds) -> u64 {
        match self.isolation {
            Isolation::ReadCommitted => bounds.latest,
            Isolation::ReadUncommitted => bounds.log_end,
        }
    }

    /// Returns a prober for the partitions that this broker leads.
    pub(super) fn prober<'a>(&'a self, leader: &'a Address) -> Prober<'a> {
        let Self { links, topic, isolation, member, scratch_group, .. } = self;
        Prober { links, leader, topic, isolation: *isolation, member, group: scratch_group }
    }
}
