//! A consumer as a binding holds it: of this process, with whose turn it is to tell of rebalances, with partitions as a
//! call names them, and with what makes no sense any more once it is closed. Taking records is in [`taking`], and in [`steps`] for event loops.

pub mod steps;
pub mod taking;

use std::cell::Cell;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use cursus_consumer::driver::{Driver, FramePart, Iterating};
use cursus_consumer::{
    Batch, Commit, Consumer, Error, ErrorKind, GroupDescription, GroupMetadata, Record, Result, Settings, State, Topic,
    TopicPartition,
};
use futures_util::future::Either;

use crate::panics::guard;
use crate::process::OfProcess;
use crate::runtime;
use crate::timeout::Timeout;
use crate::turns::Turns;
use taking::{Held, Take};

/// A partition as a call names it: in full, or by its number alone while there is one topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Named {
    /// With its topic.
    Full(TopicPartition),
    /// By its number.
    Number(u32),
}

impl Named {
    /// The partition that is meant where these are the topics. A number alone says it while there is one.
    fn of(self, topics: &[Topic]) -> Result<TopicPartition> {
        match (self, topics) {
            (Self::Full(partition), _) => Ok(partition),
            (Self::Number(number), [topic]) => Ok(TopicPartition::new(topic.clone(), number)),
            (Self::Number(number), _) => {
                let topics: Vec<_> = topics.iter().map(Topic::as_str).collect();
                let read = if topics.is_empty() { "none".to_owned() } else { topics.join(", ") };
                let message = format!("partition {number} has to be named with its topic: this consumer reads {read}");
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
        }
    }
}

/// What is given partition by partition, each partition once.
pub fn by_partition<T>(given: Vec<(Named, T)>, topics: &[Topic]) -> Result<BTreeMap<TopicPartition, T>> {
    let mut all = BTreeMap::new();
    for (partition, value) in given {
        let partition = partition.of(topics)?;
        if all.contains_key(&partition) {
            return Err(Error::new(ErrorKind::InvalidArgument, format!("{partition} is given twice")));
        }
        all.insert(partition, value);
    }
    Ok(all)
}

/// What a commit is given.
#[derive(Debug)]
pub enum ToCommit<'a> {
    /// All that poll has returned.
    All,
    /// A batch.
    Batch(&'a Batch),
    /// Everything up to a record.
    Record(&'a Record),
    /// The next offsets to read.
    Offsets(Vec<(Named, u64)>),
}

thread_local! {
    /// What was taken on this thread and hasn't reached the application yet, while it answers interrupts.
    static IN_HAND: Cell<Option<InHand>> = const { Cell::new(None) };
}

struct InHand {
    client: u64,
    held: Held,
    /// What was in hand already, where one interrupt comes in the middle of another.
    outer: Option<Box<InHand>>,
}

/// A consumer and what its language needs beside it. Where it may be asked in a fork, everything is
/// [`ErrorKind::Forked`] there; where it makes no sense once it is closed, the error is the one that closed it.
#[derive(Debug)]
pub struct Client {
    driver: OfProcess<Driver>,
    turns: Turns,
    /// The topic of its settings.
    topic: Option<Topic>,
    group: Option<String>,
    /// Which one it is, for [`IN_HAND`].
    id: u64,
}

impl Client {
    /// A consumer on this process's runtime. Nothing is sent yet.
    pub fn new(settings: Settings) -> Result<Self> {
        guard(|| {
            let topic = settings.topic().cloned();
            let group = settings.group_id().map(str::to_owned);
            static LAST: AtomicU64 = AtomicU64::new(0);
            let consumer = Consumer::new(settings, runtime::environment()?);
            Ok(Self {
                driver: OfProcess::new(consumer.driver()),
                turns: Turns::default(),
                topic,
                group,
                id: LAST.fetch_add(1, Ordering::Relaxed),
            })
        })
    }

    /// The topics that it reads, for people; in another process those that it was made for.
    pub fn topics(&self) -> String {
        let topics = self
            .consumer()
            .map_or_else(|_| self.topic.iter().map(ToString::to_string).collect(), Consumer::subscription);
        if topics.is_empty() { "nothing".to_owned() } else { topics.join(", ") }
    }

    /// Its group, if it has one.
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Whose turn it is to tell of rebalances.
    pub(crate) fn turns(&self) -> &Turns {
        &self.turns
    }

    /// The consumer step by step.
    pub fn driver(&self) -> Result<&Driver> {
        self.driver.get()
    }

    /// The consumer, for what can be asked at any time: its state, statistics, assignment, what is paused; and to start and to
    /// close it.
    pub fn consumer(&self) -> Result<&Consumer> {
        Ok(self.driver()?.consumer())
    }

    /// The consumer, for what makes no sense once it is closed or about to be.
    pub fn open(&self) -> Result<&Consumer> {
        let consumer = self.consumer()?;
        if !matches!(consumer.state(), State::Closing | State::Closed) {
            return Ok(consumer);
        }
        let closed = || Error::new(ErrorKind::Closed, "the consumer is closed: make a new one");
        Err(consumer.fatal_error().unwrap_or_else(closed))
    }

    /// Waits until the state is another than this one, and gives it. One that passes quickly may be missed. It counts as nobody
    /// who waits for records.
    pub fn state_after(&self, known: State) -> Result<impl Future<Output = State> + Send + 'static + use<>> {
        let driver = self.driver()?.clone();
        Ok(async move {
            loop {
                let changed = driver.changed();
                match driver.consumer().state() {
                    state if state != known => return state,
                    _ => changed.await,
                }
            }
        })
    }

    /// Joins, and waits for the first assignment.
    pub fn start(&self, timeout: Timeout) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.consumer()?.clone();
        Ok(async move { consumer.start(timeout.limit()).await })
    }

    /// Closes. Behind it the callbacks are still owed: [`Client::tell`]. It goes on where that is dropped once it has begun.
    pub fn close(&self, timeout: Timeout) -> Result<impl Future<Output = ()> + Send + 'static + use<>> {
        let consumer = self.consumer()?.clone();
        Ok(async move { consumer.close(Some(timeout.or_for_ever())).await })
    }

    /// Whether the application has closed it, and no error.
    pub(crate) fn was_closed(&self) -> Result<bool> {
        let consumer = self.consumer()?;
        Ok(consumer.state() == State::Closed && consumer.fatal_error().is_none())
    }

    /// From now on every rebalance is told: [`Step::Tell`](taking::Step::Tell).
    pub fn listen(&self) -> Result<()> {
        self.open()?;
        self.turns.listen(self.driver()?);
        Ok(())
    }

    /// Lets the language answer interrupts while it has in hand what a [step](Client::step) has just given. They may commit all that
    /// was returned, and then keep this from it: so for a commit that is made in there this isn't returned yet.
    pub fn interruptible<S: Take, T>(&self, item: S::Item, answer: impl FnOnce() -> T) -> (S::Item, T) {
        // It is moved there and back and nothing else, since this is done for every record.
        IN_HAND.with(|in_hand| {
            let outer = in_hand.take().map(Box::new);
            in_hand.set(Some(InHand { client: self.id, held: S::held(item), outer }));
            let answered = answer();
            let InHand { held, outer, .. } = in_hand.take().expect("whatever is held in there is taken back there");
            if let Some(outer) = outer {
                in_hand.set(Some(*outer));
            }
            (S::taken_back(held), answered)
        })
    }

    /// What of this consumer's records is in hand on this thread.
    fn in_hand(&self) -> Vec<FramePart> {
        // At a thread's very end there is nothing in hand any more, nor a place for it.
        let Ok(all) = IN_HAND.try_with(Cell::take) else { return Vec::new() };
        let each = std::iter::successors(all.as_ref(), |in_hand| in_hand.outer.as_deref());
        let own = each.filter(|in_hand| in_hand.client == self.id).flat_map(|in_hand| in_hand.held.parts()).collect();
        IN_HAND.set(all);
        own
    }

    /// Hands a commit over, and gives what comes of it. It is carried out even if that is dropped.
    pub fn commit(
        &self,
        what: ToCommit<'_>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        guard(|| {
            let consumer = self.open()?;
            let in_hand = if matches!(what, ToCommit::All) { self.in_hand() } else { Vec::new() };
            if !in_hand.is_empty() {
                return Ok(Either::Left(self.driver()?.begin_commit_without(&in_hand, timeout.limit())?));
            }
            let offsets;
            let what = match what {
                ToCommit::All => Commit::All,
                ToCommit::Batch(batch) => Commit::Batch(batch),
                ToCommit::Record(record) => Commit::Record(record),
                ToCommit::Offsets(given) => {
                    offsets = by_partition(given, &consumer.topics())?;
                    Commit::Offsets(&offsets)
                }
            };
            Ok(Either::Right(consumer.begin_commit(what, timeout.limit())?))
        })
    }

    /// A loop's iterator goes: see [`Driver::leave`]. In a child of the process that made it nothing happens.
    pub fn leave(&self, iteration: &Iterating) {
        if let Ok(driver) = self.driver() {
            driver.leave(iteration);
        }
    }

    /// Says that a record is processed.
    pub fn ack(&self, record: &Record) -> Result<()> {
        guard(|| self.open()?.ack(record))
    }

    /// Acknowledges every record of a batch.
    pub fn ack_batch(&self, batch: &Batch) -> Result<()> {
        guard(|| self.open()?.ack_batch(batch))
    }

    /// Redelivers a record and the rest of its batch.
    pub fn nack(&self, record: &Record) -> Result<()> {
        guard(|| self.open()?.nack(record))
    }

    /// Redelivers a whole batch.
    pub fn nack_batch(&self, batch: &Batch) -> Result<()> {
        guard(|| self.open()?.nack_batch(batch))
    }

    /// What of a batch may still be committed.
    pub fn owned(&self, batch: &Batch) -> Result<Batch> {
        guard(|| Ok(self.open()?.owned(batch)))
    }

    /// Moves a partition.
    pub fn seek(&self, partition: Named, offset: u64) -> Result<()> {
        guard(|| self.open()?.seek(&self.name(partition)?, offset))
    }

    /// Moves these partitions, or all assigned ones, to their beginning.
    pub fn seek_to_beginning(
        &self,
        partitions: Option<Vec<Named>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.all(partitions)).transpose()?;
        Ok(async move { consumer.seek_to_beginning(partitions.as_deref(), timeout.limit()).await })
    }

    /// Moves these partitions, or all assigned ones, to their end.
    pub fn seek_to_end(
        &self,
        partitions: Option<Vec<Named>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.all(partitions)).transpose()?;
        Ok(async move { consumer.seek_to_end(partitions.as_deref(), timeout.limit()).await })
    }

    /// Lists the partitions of any topic.
    pub fn partitions_for(
        &self,
        topic: &str,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Vec<TopicPartition>>> + Send + 'static + use<>> {
        let (consumer, topic) = (self.open()?.clone(), Topic::new(topic)?);
        Ok(async move { consumer.partitions_for(&topic, timeout.limit()).await })
    }

    /// Returns nothing of these until they are resumed.
    pub fn pause(&self, partitions: Vec<Named>) -> Result<()> {
        guard(|| self.open()?.pause(&self.all(partitions)?))
    }

    /// Ends a pause.
    pub fn resume(&self, partitions: Vec<Named>) -> Result<()> {
        guard(|| self.open()?.resume(&self.all(partitions)?))
    }

    /// Reads these, without a group.
    pub fn assign(&self, partitions: Vec<(Named, Option<u64>)>) -> Result<()> {
        guard(|| {
            let consumer = self.open()?;
            consumer.assign(by_partition(partitions, &consumer.topics())?)
        })
    }

    /// Reads these topics, in a group, and no others.
    pub fn subscribe(&self, topics: Vec<String>) -> Result<()> {
        guard(|| self.open()?.subscribe(topics))
    }

    /// Reads all topics whose names match.
    pub fn subscribe_pattern(&self, pattern: &str) -> Result<()> {
        guard(|| self.open()?.subscribe_pattern(pattern))
    }

    /// The next offset that poll will return.
    pub fn position(&self, partition: Named) -> Result<Option<u64>> {
        guard(|| Ok(self.open()?.position(&self.name(partition)?)))
    }

    /// Who this consumer is in its group now.
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        guard(|| self.open()?.group_metadata())
    }

    /// Asks what the group has committed.
    pub fn committed(
        &self,
        partition: Named,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Option<u64>>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partition = self.name(partition)?;
        Ok(async move { consumer.committed(&partition, timeout.limit()).await })
    }

    /// Asks where logs begin: those of these partitions, or of all that are assigned.
    pub fn begin_offsets(
        &self,
        partitions: Option<Vec<Named>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = self.these_or_assigned(&consumer, partitions)?;
        Ok(async move { consumer.begin_offsets(&partitions, timeout.limit()).await })
    }

    /// Asks where logs end: those of these partitions, or of all that are assigned.
    pub fn end_offsets(
        &self,
        partitions: Option<Vec<Named>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = self.these_or_assigned(&consumer, partitions)?;
        Ok(async move { consumer.end_offsets(&partitions, timeout.limit()).await })
    }

    /// Asks how far the positions are from the logs' ends.
    pub fn lag(&self, timeout: Timeout) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        Ok(async move { consumer.lag(timeout.limit()).await })
    }

    /// Asks for the group's members, their partitions and how far it is.
    pub fn describe_group(
        &self,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<GroupDescription>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        Ok(async move { consumer.describe_group(timeout.limit()).await })
    }

    fn name(&self, partition: Named) -> Result<TopicPartition> {
        match partition {
            Named::Full(partition) => Ok(partition),
            number => number.of(&self.consumer()?.topics()),
        }
    }

    fn all(&self, partitions: Vec<Named>) -> Result<Vec<TopicPartition>> {
        partitions.into_iter().map(|partition| self.name(partition)).collect()
    }

    fn these_or_assigned(&self, consumer: &Consumer, partitions: Option<Vec<Named>>) -> Result<Vec<TopicPartition>> {
        partitions.map_or_else(|| Ok(consumer.assignment()), |partitions| self.all(partitions))
    }
}

/// Numbers by partition.
pub type Offsets = BTreeMap<TopicPartition, u64>;
