//! Who leads which partition, whether there is such a topic at all, and finding out again when that was wrong.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cursus_wire::Meaning;
use tokio::time::{Instant, sleep};

use crate::backoff::Backoff;
use crate::brokers::{Address, CallError};
use crate::engine::Outcome;
use crate::engine::lifecycle::Lifecycle;
use crate::engine::logs::{Leadership, Unseen};
use crate::error::{Error, ErrorKind};
use crate::health::Part;
use crate::membership::Event;
use crate::types::TopicPartition;

use super::Session;

/// How many times in a row an answer with an older epoch is taken for one of a broker that hasn't heard yet. After that it is
/// believed: a topic that was made anew counts its leaders from the start.
const DOUBTED: u32 = 3;

pub(crate) struct Leaders {
    by_partition: Vec<Leader>,
    lifecycle: Lifecycle,
    /// METADATA was asked for, or is about to be.
    asking: bool,
    /// Readers that go on when it is answered.
    waiting: BTreeSet<TopicPartition>,
    pub(super) backoff: Backoff,
    /// Since when every reachable broker has denied the topic.
    missing_since: Option<Instant>,
    /// That was believed, and others are read meanwhile.
    passed_over: bool,
    /// It was denied since it was last seen: it may be another one when it is there again.
    denied: bool,
}

#[derive(Default)]
struct Leader {
    address: Option<Address>,
    epoch: u64,
    doubted: u32,
}

impl Leaders {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self {
            by_partition: Vec::new(),
            lifecycle: Lifecycle::default(),
            asking: false,
            waiting: BTreeSet::new(),
            backoff,
            missing_since: None,
            passed_over: false,
            denied: false,
        }
    }

    pub(super) fn of(&self, partition: u32) -> Option<&Address> {
        self.by_partition.get(partition as usize)?.address.as_ref()
    }

    /// How many partitions the topic has, as far as is known.
    pub(super) fn count(&self) -> usize {
        self.by_partition.len()
    }

    pub(super) fn set(&mut self, partition: u32, address: Address) {
        if let Some(leader) = self.by_partition.get_mut(partition as usize) {
            leader.address = Some(address);
        }
    }

    /// Accepts the next metadata, whatever its epochs are.
    pub(super) fn forget_epochs(&mut self) {
        self.lifecycle = Lifecycle::default();
        self.by_partition.iter_mut().for_each(|leader| leader.epoch = 0);
    }

    /// Takes what a broker says, where it isn't older than what is known.
    fn learn(&mut self, leadership: &Leadership) {
        self.by_partition.resize_with(leadership.leaders.len(), Leader::default);
        for ((known, address), epoch) in self.by_partition.iter_mut().zip(&leadership.leaders).zip(&leadership.epochs) {
            if *epoch < known.epoch && known.doubted < DOUBTED {
                known.doubted += 1;
                continue;
            }
            *known = Leader { address: address.clone(), epoch: *epoch, doubted: 0 };
        }
    }
}

impl Session {
    /// METADATA came back: for a session that isn't a member yet, this says whether there is such a topic.
    pub(super) fn on_leaders(&mut self, ticket: Option<u64>, result: Result<Leadership, Unseen>) {
        let unseen = match result {
            Ok(leadership) => {
                self.topic_found();
                self.take_leaders(&leadership);
                if let Some(ticket) = ticket {
                    self.answer(ticket, Event::Located);
                }
                return;
            }
            Err(unseen) => unseen,
        };
        let Some(error) = self.doubt_topic(unseen) else { return };
        match ticket {
            Some(ticket) => {
                let failure = self.failure(error);
                self.answer(ticket, Event::Failed(failure));
            }
            None => self.leaders_failed(),
        }
    }

    /// A look at the topic failed, and nobody waits for its leaders. Requests for records say themselves what is wrong. Streams
    /// don't: one whose topic was deleted stays open, and silent.
    pub(super) fn on_unseen(&mut self, unseen: Unseen) {
        if self.is_streamed() && is_denial(&unseen.error) && self.doubt_topic(unseen).is_some() {
            self.ask_leaders();
        }
    }

    /// METADATA failed. Gives the error back, unless the topic has been denied for long enough to be believed.
    fn doubt_topic(&mut self, Unseen { asked, error }: Unseen) -> Option<CallError> {
        let health = &self.common.shared.health;
        match &error {
            CallError::Unsent(why) | CallError::Lost(why) => health.unreachable(Part::Topic(self.topic.clone()), why),
            other => health.trouble(Part::Topic(self.topic.clone()), &other.to_string()),
        }
        if !is_denial(&error) {
            (self.leaders.missing_since, self.leaders.passed_over) = (None, false);
            return Some(error);
        }
        self.leaders.denied = true;
        let mut since = self.leaders.missing_since.unwrap_or_else(Instant::now);
        if !self.leaders.passed_over {
            since = health.counts_from(since);
        }
        self.leaders.missing_since = Some(since);
        let patience = self.patience_with_topic();
        if asked.saturating_duration_since(since) < patience {
            return Some(error);
        }
        let delivery = &self.common.shared.delivery;
        let is_one_of_several = delivery.pattern().is_some() || delivery.subscription().len() > 1;
        let may_read_others = self.common.shared.settings.group_template().is_some() || self.machine.is_sharing();
        if may_read_others || is_one_of_several {
            // There are others to read. It may be made yet.
            self.common.shared.delivery.pass_over(&self.topic);
            self.leaders.passed_over = true;
            return Some(error);
        }
        let message =
            format!("there is no topic {:?}: every reachable broker has said so for {patience:?}", self.topic.as_str());
        if let CallError::Refused(refused) = error {
            self.fail(Error::from_broker(ErrorKind::UnknownTopic, message, refused));
        }
        None
    }

    fn is_streamed(&self) -> bool {
        !self.readings.streaming().is_empty()
    }

    fn patience_with_topic(&self) -> Duration {
        Duration::from_millis(self.common.shared.settings.topic_missing_timeout_ms())
    }

    /// Whether every reachable broker has denied the topic for long enough.
    pub(crate) fn is_topic_gone(&self) -> bool {
        self.leaders.passed_over
    }

    /// How long to wait before the topic is asked for again. One that is missing may never be made: it is only looked for as often as what
    /// changes.
    pub(super) fn pause_for_topic(&self, pause: Duration) -> Duration {
        if self.leaders.passed_over {
            pause + Duration::from_millis(self.common.shared.settings.metadata_refresh_ms())
        } else {
            pause
        }
    }

    /// Whether the topic is denied, and asked for until that has an end.
    pub(super) fn is_topic_doubted(&self) -> bool {
        self.leaders.asking && self.leaders.missing_since.is_some()
    }

    /// The topic is there. Where it was denied before it may be another one, and an open stream would never tell.
    fn topic_found(&mut self) {
        self.forgive_topic();
        if std::mem::take(&mut self.leaders.denied) {
            self.renew_streams(|_, _, _| true);
        }
    }

    /// The topic is there, or nobody asks for it any more.
    fn forgive_topic(&mut self) {
        self.common.shared.health.recovered(&Part::Topic(self.topic.clone()));
        self.common.shared.delivery.found(&self.topic);
        (self.leaders.missing_since, self.leaders.passed_over) = (None, false);
    }

    /// Takes what a broker says of the leaders, and goes on with the readers that waited for it.
    fn take_leaders(&mut self, leadership: &Leadership) {
        self.learn_metadata(leadership);
        self.leaders.asking = false;
        for partition in std::mem::take(&mut self.leaders.waiting) {
            if let Some(fence) = self.readings.fence(&partition) {
                self.read(&partition, fence);
            }
        }
        self.glance();
    }

    /// The same where nobody waits: a stream goes on flowing from a broker that no longer leads, and stays open where its partition
    /// is gone. It has to be told.
    pub(super) fn follow_leaders(&mut self, leadership: &Leadership) {
        self.topic_found();
        self.learn_metadata(leadership);
        self.renew_streams(|leaders, partition, leader| match leaders.of(partition) {
            Some(now) => now != leader,
            None => partition as usize >= leaders.count(),
        });
    }

    fn learn_metadata(&mut self, leadership: &Leadership) {
        self.leaders.learn(leadership);
        // Brokers refuse to truncate a topic while its group has members, so a member is fenced instead.
        if self.leaders.lifecycle.update(leadership.lifecycle_epoch) && self.machine.is_alone() {
            self.restart_manual_assignment("the topic was truncated");
        }
    }

    /// Opens those streams anew that are no longer right.
    fn renew_streams(&mut self, is_stale: impl Fn(&Leaders, u32, &Address) -> bool) {
        for (partition, fence, leader) in self.readings.streaming() {
            if is_stale(&self.leaders, partition.partition, &leader) {
                tracing::info!(target: "cursus_consumer::reading", %partition, from = %leader, "the leader or the topic has changed under a stream");
                self.read_anew(&partition, fence);
            }
        }
    }

    /// METADATA failed: readers that wait for it have to wait longer.
    fn leaders_failed(&mut self) {
        self.leaders.asking = false;
        if self.leaders.waiting.is_empty() && !(self.leaders.missing_since.is_some() && self.is_streamed()) {
            // Nobody needs to know any more.
            self.forgive_topic();
        } else {
            self.ask_leaders();
        }
    }

    /// Reads a partition on once METADATA has been asked, after a pause that grows while nothing works.
    pub(super) fn read_after_metadata(&mut self, partition: TopicPartition) {
        self.leaders.waiting.insert(partition);
        self.ask_leaders();
    }

    fn ask_leaders(&mut self) {
        if std::mem::replace(&mut self.leaders.asking, true) {
            return;
        }
        let pause = self.leaders.backoff.next();
        let (links, logs, mut pause) = (Arc::clone(&self.common.links), self.logs(), self.pause_for_topic(pause));
        if let Some(since) = self.leaders.missing_since.filter(|_| !self.leaders.passed_over) {
            // When the time is over the last answer counts, and nobody should wait longer for it.
            pause = pause.min(self.patience_with_topic().saturating_sub(since.elapsed()));
        }
        self.run(async move {
            sleep(pause).await;
            // Whoever was asked last may be the one that hasn't heard yet.
            links.ask_another_first();
            Outcome::Leaders { ticket: None, result: logs.leadership().await }
        });
    }

    pub(super) fn forget_waiting_readers(&mut self) {
        self.leaders.waiting.clear();
    }
}

fn is_denial(error: &CallError) -> bool {
    matches!(error, CallError::Refused(refused) if refused.meaning() == Meaning::TopicNotFound)
}

#[cfg(test)]
mod tests {
    use super::*;
    use cursus_net::SplitMix;

    fn named(port: u16, epoch: u64) -> Leadership {
        Leadership { leaders: vec![Some(Address::new("h", port))], epochs: vec![epoch], lifecycle_epoch: None }
    }

    #[test]
    fn an_older_leader_is_believed_only_from_who_insists() {
        let pause = Duration::from_millis(1);
        let mut leaders = Leaders::new(Backoff::new(pause, pause, Arc::new(SplitMix::seeded(1))));
        let port = |leaders: &Leaders| leaders.of(0).map(|address| address.port);
        leaders.learn(&named(1, 4));
        leaders.learn(&named(2, 5));
        for _ in 0..DOUBTED {
            leaders.learn(&named(1, 4));
            assert_eq!(port(&leaders), Some(2), "a broker that hasn't heard yet");
        }
        leaders.learn(&named(1, 4));
        assert_eq!(port(&leaders), Some(1));
        leaders.learn(&named(3, 4));
        assert_eq!(port(&leaders), Some(3), "standalone brokers don't count");
    }
}
