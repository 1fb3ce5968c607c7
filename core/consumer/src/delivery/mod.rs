//! The queue of ready batches with the fences and positions that guard it: the only thing that the engine shares with the
//! threads that poll. Everything here is one short lock; nothing waits while holding it.
//!
//! The engine gives and ends assignments (`assigning`), its readers push what they fetched (`queue`), for which they have `room`.
//! Whose records come next is for `serving` to say.
//! What applications do is in `taking` (polls and iterators), `claims` (what may be committed) and `moving` (seek, pause, resume).
//! `subscribing` is about which topics there are, `revoking` about partitions on their way out, `telling` what applications don't know yet, `waking` wakes those who wait.
//!
//! What tells old from new, from the widest to the narrowest. Work carries the numbers that it was begun under:
//! - *generation*: the broker's count of how often a group's partitions were shared out anew. It is what requests name.
//! - *local generation*: how many assignments this consumer has installed. It never falls, as the broker's may.
//! - *fence*: one partition in one of these assignments. No two are alike; it ends with the assignment, and all that is under it.
//! - *turn*: how often, under its fence, reading a partition had to begin anew: it was moved, or what was kept back of it was let
//!   go. What a reader fetches under an old turn is void.
//! - *placed*: how often, under its fence, a partition was moved by other than reading: by a seek, by handlers that go back, by
//!   the reset policy where it goes back. What was handed out before that can't be given back, nor does handling it prove
//!   anything. It grows with turn, but stays where something was only let go.
//! - *run*: which of a partition's readers is the present one (`engine::session::reading`). The end of any other means nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cursus_assignment::Pattern;
use cursus_wire::{GroupMetadata, Topic};
use tokio::sync::Notify;

mod acks;
mod assigning;
mod claims;
mod delivery_times;
mod moving;
mod partition;
mod queue;
mod redelivery;
mod revoking;
mod room;
mod serving;
mod subscribing;
mod taking;
mod telling;
mod waking;

pub(crate) use partition::{Owned, Start};
pub(crate) use redelivery::Rewound;
pub(crate) use room::Room;
pub use taking::Iterating;
pub(crate) use taking::{Polling, Proof};
pub use telling::Telling;
pub use waking::{Changed, WakeUp};

use crate::batch::Slice;
use crate::error::{Error, Result};
use crate::settings::{CommitMode, Spelling};
use crate::types::{State, TopicPartition};
use partition::Kept;
use redelivery::{AckLoops, BatchHistory};
use room::Budget;
use serving::Serving;
use taking::{Proofs, Takers};
use telling::Untold;
use waking::Wakes;

/// The fence or the turn under which something was done has ended: whoever did it stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stale;

/// The shared queue.
pub(crate) struct Delivery {
    inner: Mutex<Inner>,
    /// Wakes polls: something is ready, or the state changed.
    ready: Arc<Notify>,
    /// How many wake-ups are armed: most consumers have none, and pay for a look at this alone.
    armed: AtomicUsize,
    /// Wakes readers whose partition is paused: it no longer is, or they have to go.
    resumed: Notify,
    /// This consumer's identity: batches carry it, so that another consumer's are recognised.
    pub(crate) identity: u64,
    held: Arc<AtomicU64>,
    /// How messages spell settings.
    spelling: Spelling,
    max_buffered: u64,
    max_poll_bytes: usize,
    commit_mode: CommitMode,
}

struct Inner {
    state: State,
    /// The fence given last. It counts up by one per partition installed.
    last_fence: u64,
    local_generation: u64,
    /// The topics that are read, each under a membership of its own.
    topics: BTreeMap<Topic, Share>,
    /// What decides which they are, where the application has named none.
    pattern: Option<Matching>,
    /// A group that assigns several topics isn't done with that.
    is_rebalancing: bool,
    /// Topics that were read once, and aren't any more.
    former: BTreeSet<Topic>,
    partitions: BTreeMap<TopicPartition, Kept>,
    serving: Serving,
    fatal: Option<Error>,
    budget: Budget,
    takers: Takers,
    proofs: Proofs,
    batches: BatchHistory,
    ack_loops: AckLoops,
    untold: Untold,
    wakes: Wakes,
    counts: Counts,
}

/// What this consumer has of a topic.
#[derive(Debug, Default)]
struct Share {
    /// Whether an assignment is in place, be it an empty one.
    is_installed: bool,
    /// The application doesn't want it any more, and what it had of it isn't given up yet.
    is_dropped: bool,
    /// It wants it again: once it is given up, it begins anew.
    comes_back: bool,
    /// There is no such topic, and others to read.
    is_missing: bool,
    /// Whether it is a group that assigns it, and has done so: it takes it away again by itself.
    is_grouped: bool,
    /// Who this is in the topic's group, under that assignment.
    member: Option<Arc<GroupMetadata>>,
}

/// A pattern that topics are read by.
#[derive(Debug)]
struct Matching {
    pattern: Pattern,
    /// Whether it was held against the topics that there are.
    is_resolved: bool,
}

/// What the delivery itself counts.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Counts {
    pub(crate) records: u64,
    pub(crate) dropped: u64,
    pub(crate) skipped: u64,
}

impl Delivery {
    pub(crate) fn new(
        identity: u64,
        topic: Option<Topic>,
        max_buffered: u64,
        max_poll_bytes: usize,
        commit_mode: CommitMode,
        spelling: Spelling,
    ) -> Self {
        Self {
            inner: Mutex::new(Inner {
                state: State::New,
                last_fence: 0,
                local_generation: 0,
                topics: topic.into_iter().map(|topic| (topic, Share::default())).collect(),
                pattern: None,
                is_rebalancing: false,
                former: BTreeSet::new(),
                partitions: BTreeMap::new(),
                serving: Serving::default(),
                fatal: None,
                budget: Budget::default(),
                takers: Takers::new(),
                proofs: Proofs::new(commit_mode),
                batches: BatchHistory::default(),
                ack_loops: AckLoops::default(),
                untold: Untold::default(),
                wakes: Wakes::default(),
                counts: Counts::default(),
            }),
            ready: Arc::default(),
            armed: AtomicUsize::new(0),
            resumed: Notify::new(),
            identity,
            held: Arc::default(),
            spelling,
            max_buffered,
            max_poll_bytes,
            commit_mode,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        // Nothing panics under this lock; if something did, going on is better than every poll panicking too.
        self.inner.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn state(&self) -> State {
        self.lock().state
    }

    pub(crate) fn fatal(&self) -> Option<Error> {
        self.lock().fatal.clone()
    }

    /// What to raise where nothing can be done any more.
    pub(crate) fn ended(&self) -> Error {
        self.fatal().unwrap_or_else(Error::closed)
    }

    pub(crate) fn partitions(&self) -> BTreeMap<TopicPartition, Owned> {
        let inner = self.lock();
        inner.partitions.iter().map(|(partition, kept)| (partition.clone(), inner.seen(partition, kept))).collect()
    }

    pub(crate) fn partition(&self, partition: &TopicPartition) -> Option<Owned> {
        let inner = self.lock();
        inner.partitions.get(partition).map(|kept| inner.seen(partition, kept))
    }

    /// Who this is in its group, while it has an assignment.
    pub(crate) fn member(&self) -> Option<Arc<GroupMetadata>> {
        let inner = self.lock();
        // A member that has left a subscription group is at generation 0 until it joins again.
        inner
            .topics
            .values()
            .filter(|share| !share.is_dropped)
            .find_map(|share| share.member.clone().filter(|member| member.generation > 0))
    }

    pub(crate) fn counts(&self) -> Counts {
        self.lock().counts
    }

    pub(crate) fn local_generation(&self) -> u64 {
        self.lock().local_generation
    }

    pub(crate) fn buffered(&self) -> u64 {
        self.lock().budget.buffered
    }

    pub(crate) fn held(&self) -> u64 {
        self.held.load(Ordering::Relaxed)
    }
}

impl Inner {
    /// Whether it is known which topics there are to read, and each has its assignment.
    fn is_settled(&self) -> bool {
        let is_known = self.pattern.as_ref().is_none_or(|matching| matching.is_resolved);
        is_known
            && !self.is_rebalancing
            && self
                .topics
                .values()
                .all(|share| share.is_installed || share.is_missing || share.is_dropped && !share.comes_back)
    }

    /// In whose name slices were read: nobody's where they are of several topics, and so of several groups.
    fn member_of(&self, slices: &[Slice]) -> Option<Arc<GroupMetadata>> {
        let topic = &slices.first()?.partition.topic;
        let alone = slices.iter().all(|slice| slice.partition.topic == *topic);
        self.topics.get(topic).filter(|_| alone)?.member.clone()
    }

    /// A partition as it is seen from outside.
    fn seen(&self, partition: &TopicPartition, kept: &Kept) -> Owned {
        Owned { position: self.left_at(partition, kept).unwrap_or(kept.position), ..kept.owned }
    }

    /// An error where no call makes sense any more.
    fn usable(&self) -> Result<()> {
        if let Some(fatal) = &self.fatal {
            return Err(fatal.clone());
        }
        if matches!(self.state, State::Closing | State::Closed) { Err(Error::closed()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod interleavings;
#[cfg(test)]
mod tests;
