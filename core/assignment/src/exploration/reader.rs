//! A modelled member and its in-flight heartbeat.

use std::collections::{BTreeMap, BTreeSet};

use crate::group::{Heartbeat, Refusal};
use crate::subscriber::{Answer, Subscriber};
use crate::subscription::Subscription;
use crate::topics::Partition;

/// Counts a partition's ownership changes, independently of the epochs under test.
pub(super) type Tenure = u32;

/// An in-flight heartbeat request or response.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) enum Exchange {
    Request(Heartbeat),
    Answer { sequence: u64, answer: Result<Answer, Refusal>, tenures: BTreeMap<Partition, Tenure> },
}

#[derive(Clone, Debug)]
pub(super) struct Reader {
    pub(super) subscriber: Subscriber,
    pub(super) exchange: Option<Exchange>,
    /// The tenure in which the member received each of its partitions.
    pub(super) tenures: BTreeMap<Partition, Tenure>,
    /// The coordinator has expired the member, which has not noticed yet.
    pub(super) expired: bool,
    /// The member has left permanently.
    pub(super) closed: bool,
}

impl Reader {
    pub(super) fn new(subscription: Subscription) -> Self {
        let subscriber = Subscriber::new(subscription);
        Self { subscriber, exchange: None, tenures: BTreeMap::new(), expired: false, closed: false }
    }

    pub(super) fn owned_partitions(&self) -> BTreeSet<Partition> {
        self.subscriber.reading().union(self.subscriber.revoking()).copied().collect()
    }

    /// Handles a heartbeat response.
    pub(super) fn receive(
        &mut self,
        sequence: u64,
        answer: Result<Answer, Refusal>,
        tenures: &BTreeMap<Partition, Tenure>,
    ) {
        match answer {
            Ok(answer) => {
                for partition in self.subscriber.answered(sequence, answer).install {
                    self.tenures.insert(partition, tenures[&partition]);
                }
            }
            Err(_) => {
                self.subscriber.fenced();
                self.expired = false;
            }
        }
        self.forget_tenures();
    }

    pub(super) fn revoked(&mut self) {
        let revoking = self.subscriber.revoking().clone();
        self.subscriber.revoked(&revoking);
        self.forget_tenures();
    }

    fn forget_tenures(&mut self) {
        let owned_partitions = self.owned_partitions();
        self.tenures.retain(|partition, _| owned_partitions.contains(partition));
    }
}
