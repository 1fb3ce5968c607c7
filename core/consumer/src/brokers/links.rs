//! The links of a consumer: one per broker for everything that isn't reading, and a bounded number per broker for reading.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use cursus_wire::Topic;
use tokio::runtime::Handle;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tracing::Instrument;

use super::address::Address;
use super::call::LinkContext;
use super::known::Known;
use super::link::Link;
use super::stream::StreamAt;
use crate::types::TopicPartition;

pub(crate) struct Links {
    context: Arc<LinkContext>,
    runtime: Handle,
    tasks: TaskTracker,
    cancelled: CancellationToken,
    max_reading: usize,
    max_streams: usize,
    /// See [`StreamAt`].
    patient: Arc<AtomicBool>,
    pool: Mutex<Pool>,
}

/// What a link that isn't for reading is for. Answers come in order, so what may be slow must not stand in front of what
/// must be quick.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Purpose {
    /// Joining, heartbeats, leaving: late is as good as lost.
    Membership,
    /// Commits, offsets, metadata.
    Questions,
}

pub(super) struct Pool {
    pub(super) known: Known,
    control: BTreeMap<(Address, Purpose), Link>,
    reading: BTreeMap<Address, Vec<Place>>,
    /// A token for each broker. Every stream from there holds it.
    streaming: BTreeMap<Address, Arc<()>>,
    /// The same for long polls.
    long_polls: BTreeMap<Address, Arc<()>>,
}

/// A link for reading: who reads on it, and what it has ever served.
struct Place {
    link: Link,
    readers: Arc<AtomicUsize>,
    retired: Arc<AtomicBool>,
    served: BTreeSet<TopicPartition>,
}

impl Place {
    fn seat(&mut self, links: &Arc<Links>, partition: &TopicPartition) -> Seat {
        self.served.insert(partition.clone());
        self.readers.fetch_add(1, Ordering::Relaxed);
        let (readers, retired) = (Arc::clone(&self.readers), Arc::clone(&self.retired));
        Seat { link: self.link.clone(), links: Arc::clone(links), readers, retired }
    }
}

/// A reader's place on a link. It is given up when the reader ends.
pub(crate) struct Seat {
    pub(crate) link: Link,
    links: Arc<Links>,
    pub(super) readers: Arc<AtomicUsize>,
    retired: Arc<AtomicBool>,
}

impl Seat {
    /// Whether it is as good as ever.
    pub(crate) fn works(&self) -> bool {
        !self.is_retired() && !self.link.is_dead() && !self.link.is_doubted()
    }

    /// Whether nobody else reads on this link, so that the broker may hold it up while there is nothing to read.
    pub(crate) fn is_alone(&self) -> bool {
        self.readers.load(Ordering::Relaxed) == 1
    }

    /// Returns a permit to hold during a long poll, unless `limit` of them are in flight to this broker.
    pub(crate) fn long_poll_permit(&self, limit: usize) -> Option<Arc<()>> {
        let mut pool = self.links.pool();
        let permit = pool.long_polls.entry(self.link.address().clone()).or_default();
        (Arc::strong_count(permit) <= limit).then(|| Arc::clone(permit))
    }

    /// Whether the link has to make way for a fresh one: who reads on it moves.
    pub(crate) fn is_retired(&self) -> bool {
        self.retired.load(Ordering::Relaxed)
    }

    /// Waits until the connection has been silent for so long since then, while the broker answers on another one, and gives a
    /// seat there.
    pub(crate) async fn beside(&self, partition: &TopicPartition, since: Instant, long: Duration) -> Self {
        loop {
            self.link.silence(since, long).await;
            // What has been silent for nearly as long is no better, whatever is wrong.
            let silent = Instant::now() - long / 2;
            let other = self.links.seat_on(self.link.address(), partition, |link| link.is_heard_since(silent));
            if !other.link.is_ready().await {
                // It is the broker that is out of reach.
                tokio::time::sleep(long).await;
            } else if self.link.is_doubted() {
                self.links.doubt_all(silent);
                return other;
            }
        }
    }
}

impl fmt::Debug for Seat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Seat({})", self.link.address())
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        self.readers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Links {
    pub(crate) fn new(
        context: Arc<LinkContext>,
        runtime: Handle,
        tasks: TaskTracker,
        cancelled: CancellationToken,
        bootstrap: Vec<Address>,
        max_reading: usize,
        max_streams: usize,
    ) -> Self {
        let (control, reading, streaming) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let pool = Pool { known: Known::new(bootstrap), control, reading, streaming, long_polls: BTreeMap::new() };
        Self {
            context,
            runtime,
            tasks,
            cancelled,
            max_reading,
            max_streams,
            patient: Arc::default(),
            pool: Mutex::new(pool),
        }
    }

    /// How long a broker may be silent about a request.
    pub(crate) fn request_timeout(&self) -> Duration {
        self.context.request_timeout
    }

    /// How soon one should answer.
    pub(crate) fn soon(&self) -> Duration {
        self.context.soon
    }

    pub(super) fn pool(&self) -> MutexGuard<'_, Pool> {
        self.pool.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn open(&self, address: Address) -> Link {
        let (link, drive) = Link::open(address, Arc::clone(&self.context));
        let cancelled = self.cancelled.clone();
        let driven = async move { cancelled.run_until_cancelled_owned(drive).await };
        self.tasks.spawn_on(driven.in_current_span(), &self.runtime);
        link
    }

    /// Where to open a stream, on a connection of its own; nothing where there are as many from that broker as there may be. Brokers
    /// take so many connections from everybody together, and say nothing to those beyond.
    pub(crate) fn stream_at(&self, address: &Address) -> Option<StreamAt> {
        let mut pool = self.pool();
        let token = pool.streaming.entry(address.clone()).or_default();
        let is_free = Arc::strong_count(token) <= self.max_streams;
        is_free.then(|| StreamAt::new(address.clone(), Arc::clone(&self.context), Arc::clone(&self.patient), token))
    }

    /// A link that nobody else uses, for a question whose answer depends on what the connection was asked before.
    pub(crate) fn fresh(&self, address: &Address) -> Link {
        self.open(address.clone())
    }

    /// The link for a purpose other than reading.
    pub(crate) fn control(&self, address: &Address, purpose: Purpose) -> Link {
        let mut pool = self.pool();
        let key = (address.clone(), purpose);
        match pool.control.get(&key) {
            Some(link) if !link.is_dead() && !link.is_doubted() => link.clone(),
            _ => {
                // What is dead, and what leads to where nobody sends us any more, goes.
                let Pool { known, control, .. } = &mut *pool;
                control.retain(|(other, _), link| !link.is_dead() && (other == address || known.contains(other)));
                let link = self.open(address.clone());
                control.insert(key, link.clone());
                link
            }
        }
    }

    /// The next request for this purpose gets a fresh link. Whoever waits on the old one goes on waiting there.
    pub(crate) fn begin_anew(&self, address: &Address, purpose: Purpose) {
        self.pool().control.remove(&(address.clone(), purpose));
    }

    /// A seat to read a partition from a broker.
    ///
    /// The broker keeps a cursor per connection and partition, which overrides the requested offset, so a link never serves a
    /// partition twice. This holds for both wire versions: later v2 brokers also key cursors by generation, but a client cannot
    /// tell them from earlier ones.
    pub(crate) fn seat(self: &Arc<Self>, address: &Address, partition: &TopicPartition) -> Seat {
        self.seat_on(address, partition, |link| !link.is_doubted())
    }

    /// The same on a link that can be trusted. For those that can't, as many others may be opened.
    fn seat_on(
        self: &Arc<Self>,
        address: &Address,
        partition: &TopicPartition,
        is_trusted: impl Fn(&Link) -> bool,
    ) -> Seat {
        let mut pool = self.pool();
        let places = pool.reading.entry(address.clone()).or_default();
        places.retain(|place| !place.link.is_dead() && place.readers.load(Ordering::Relaxed) > 0);
        let silent = places.iter().filter(|place| !is_trusted(&place.link)).count();
        let full = places.len() >= self.max_reading + silent.min(self.max_reading);
        let readers = |place: &Place| place.readers.load(Ordering::Relaxed);
        let fresh = |place: &&mut Place| !place.served.contains(partition) && is_trusted(&place.link);
        if full && let Some(place) = places.iter_mut().filter(fresh).min_by_key(|place| readers(place)) {
            return place.seat(self, partition);
        }
        if full {
            // Every link has served the partition. A silent one makes way, or the one with the fewest readers.
            let worst = |i: &usize| (is_trusted(&places[*i].link), readers(&places[*i]));
            let worst = (0..places.len()).min_by_key(worst).unwrap_or(0);
            places.swap_remove(worst).retired.store(true, Ordering::Relaxed);
        }
        let mut place = Place {
            link: self.open(address.clone()),
            readers: Arc::default(),
            retired: Arc::default(),
            served: BTreeSet::new(),
        };
        let seat = place.seat(self, partition);
        places.push(place);
        seat
    }

    /// Where one connection is dead and others work, something on the way may have forgotten more than this one. Nobody new is sent to
    /// any that has been silent since then, at any broker; what waits there goes on waiting.
    fn doubt_all(&self, silent: Instant) {
        let pool = self.pool();
        let reading = pool.reading.values().flatten().map(|place| &place.link);
        reading.chain(pool.control.values()).filter(|link| !link.is_heard_since(silent)).for_each(Link::doubt);
    }

    /// Gives up the links on which only this topic was read: its next assignment begins on fresh ones.
    pub(crate) fn retire_reading(&self, topic: &Topic) {
        for places in self.pool().reading.values_mut() {
            places.retain(|place| place.served.iter().any(|partition| partition.topic != *topic));
        }
    }

    pub(crate) fn clear(&self) {
        let mut pool = self.pool();
        pool.reading.clear();
        pool.streaming.clear();
        pool.control.clear();
    }

    /// Takes the brokers that METADATA names.
    pub(crate) fn learn<'a>(&self, addresses: impl IntoIterator<Item = &'a Address>) {
        let mut pool = self.pool();
        let Pool { known, control, .. } = &mut *pool;
        let connected: BTreeSet<_> =
            control.iter().filter(|(_, link)| !link.is_dead()).map(|((address, _), _)| address).collect();
        known.learn(&addresses.into_iter().collect(), |address| connected.contains(address));
    }

    /// The next question goes to another broker than the last one.
    pub(crate) fn ask_another_first(&self) {
        self.pool().known.ask_another_first();
    }
}
