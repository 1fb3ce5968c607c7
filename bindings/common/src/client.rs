//! The consumer handle that every binding wraps. It adds fork detection, panic guards, callback ordering and the
//! resolution of partition arguments. Polling and iteration are in [`poll`](crate::poll).

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_consumer::driver::{Driver, IteratorState, Runtime};
use cursus_consumer::{
    Batch, Commit, Consumer, Error, ErrorKind, GroupDescription, GroupMetadata, Record, Result, Settings, State, Topic,
    TopicPartition,
};

use crate::callbacks::CallbackDispatcher;
use crate::fork::ForkGuard;
use crate::panic::guard;
use crate::runtime;
use crate::timeout::Timeout;

/// A partition argument, with or without its topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartitionRef {
    /// A topic and a partition number.
    Full(TopicPartition),
    /// A partition number, valid only if the consumer has exactly one topic.
    Number(u32),
}

impl PartitionRef {
    /// Returns the topic and partition. A bare partition number gets the only topic in `topics`, and is an error if
    /// there is not exactly one.
    fn resolve(self, topics: &[Topic]) -> Result<TopicPartition> {
        match (self, topics) {
            (Self::Full(partition), _) => Ok(partition),
            (Self::Number(number), [topic]) => Ok(TopicPartition::new(topic.clone(), number)),
            (Self::Number(number), _) => {
                let topics: Vec<_> = topics.iter().map(Topic::as_str).collect();
                let subscribed = if topics.is_empty() { "none".to_owned() } else { topics.join(", ") };
                let message =
                    format!("partition {number} is ambiguous: specify its topic (subscribed topics: {subscribed})");
                Err(Error::new(ErrorKind::InvalidArgument, message))
            }
        }
    }
}

/// Builds a map from `(partition, value)` arguments, adding the topic to bare partition numbers. Fails if a partition
/// appears twice.
pub fn by_partition<T>(entries: Vec<(PartitionRef, T)>, topics: &[Topic]) -> Result<BTreeMap<TopicPartition, T>> {
    let mut all = BTreeMap::new();
    for (partition, value) in entries {
        let partition = partition.resolve(topics)?;
        if all.contains_key(&partition) {
            return Err(Error::new(ErrorKind::InvalidArgument, format!("{partition} is listed more than once")));
        }
        all.insert(partition, value);
    }
    Ok(all)
}

/// The offsets that a commit covers.
#[derive(Debug)]
pub enum CommitTarget<'a> {
    /// The records that are already finished.
    All,
    /// The records of a batch.
    Batch(&'a Batch),
    /// One record.
    Record(&'a Record),
    /// Explicit offsets: for each partition, the offset of the next record to read.
    Offsets(Vec<(PartitionRef, u64)>),
}

/// A consumer, with the fork guard and the dispatcher of rebalance callbacks that every binding needs.
///
/// In a forked child, fallible methods return [`ErrorKind::Forked`]. After close, methods that need an open consumer
/// return the fatal error if there was one, and [`ErrorKind::Closed`] otherwise.
#[derive(Debug)]
pub struct Client {
    driver: ForkGuard<Driver>,
    dispatcher: CallbackDispatcher,
    /// The `topic` setting, kept for display in a forked child, which cannot ask the consumer for its subscription.
    topic: Option<Topic>,
    group: Option<String>,
    /// Whether the settings have run options, and no poll or loop has yet warned that it ignores them.
    warns_of_run_options: AtomicBool,
}

impl Client {
    /// Creates a consumer on the shared runtime, without connecting. `language` is the runtime of the application's code.
    pub fn new(settings: Settings, language: Runtime) -> Result<Self> {
        guard(|| {
            let topic = settings.topic().cloned();
            let group = settings.group_id().map(str::to_owned);
            let warns_of_run_options = AtomicBool::new(!settings.run_option_names().is_empty());
            let consumer = Consumer::new(settings, runtime::environment()?);
            consumer.driver().declare_runtime(language);
            Ok(Self {
                driver: ForkGuard::new(consumer.driver()),
                dispatcher: CallbackDispatcher::default(),
                topic,
                group,
                warns_of_run_options,
            })
        })
    }

    /// Formats the subscribed topics for display. In a forked child, returns the `topic` setting.
    pub fn topics(&self) -> String {
        let topics = match self.consumer() {
            Ok(consumer) => consumer.subscription(),
            Err(_) => self.topic.iter().map(ToString::to_string).collect(),
        };
        if topics.is_empty() { "nothing".to_owned() } else { topics.join(", ") }
    }

    /// Returns the group id, if set.
    pub fn group(&self) -> Option<&str> {
        self.group.as_deref()
    }

    /// Warns, once, if the settings have run options. Polls and loops call it, because they do not use those.
    pub(crate) fn warn_of_unused_run_options(&self) -> Result<()> {
        // This runs for every poll, and a load is cheaper than a swap.
        if !self.warns_of_run_options.load(Ordering::Relaxed) {
            return Ok(());
        }
        let is_first = self.warns_of_run_options.swap(false, Ordering::Relaxed);
        if is_first {
            let names = self.consumer()?.settings().run_option_names().join(", ");
            tracing::warn!(
                target: "cursus_consumer::handlers",
                "this consumer is read with poll or a loop, so the settings for handlers have no effect ({names}): use \
                 run, or remove them"
            );
        }
        Ok(())
    }

    pub(crate) fn dispatcher(&self) -> &CallbackDispatcher {
        &self.dispatcher
    }

    /// Returns the consumer's low-level, non-blocking interface.
    #[inline]
    pub fn driver(&self) -> Result<&Driver> {
        self.driver.get()
    }

    /// Returns the consumer, even if it is closed.
    pub fn consumer(&self) -> Result<&Consumer> {
        Ok(self.driver()?.consumer())
    }

    /// Returns the consumer, or an error if it is closing or closed.
    pub fn open(&self) -> Result<&Consumer> {
        let consumer = self.consumer()?;
        if !matches!(consumer.state(), State::Closing | State::Closed) {
            return Ok(consumer);
        }
        let closed = || Error::new(ErrorKind::Closed, "the consumer is closed: create a new one");
        Err(consumer.fatal_error().unwrap_or_else(closed))
    }

    /// Like [`open`](Self::open), but the error tells how to commit before a stop closes the consumer.
    fn open_for_commit(&self) -> Result<&Consumer> {
        self.driver()?.check_open_for_commit()?;
        self.consumer()
    }

    /// Waits until the consumer's lifecycle state differs from `known`, and returns the new state. A short-lived state
    /// may be missed. This wait does not suspend the `max_poll_interval_ms` timer.
    pub fn state_after(&self, known: State) -> Result<impl Future<Output = State> + Send + 'static + use<>> {
        let driver = self.driver()?.clone();
        Ok(async move {
            loop {
                let changed = driver.state_changed();
                let state = driver.consumer().state();
                if state != known {
                    return state;
                }
                changed.await;
            }
        })
    }

    /// Joins the group and waits for the first assignment.
    pub fn start(&self, timeout: Timeout) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.consumer()?.clone();
        Ok(async move { consumer.start(timeout.limit()).await })
    }

    /// Closes the consumer. Once the future has been polled, closing continues even if it is dropped. Afterwards, run
    /// the remaining rebalance callbacks with [`Client::next_callback`].
    pub fn close(&self, timeout: Timeout) -> Result<impl Future<Output = ()> + Send + 'static + use<>> {
        let driver = self.driver()?.clone();
        Ok(async move { driver.close_now(Some(timeout.or_forever())).await })
    }

    /// Starts a graceful stop; see [`Consumer::stop`].
    pub fn stop(&self, timeout: Timeout) -> Result<()> {
        guard(|| {
            self.consumer()?.stop(Some(timeout.or_forever()));
            Ok(())
        })
    }

    /// Call this before [`close`](Self::close). If it returns true, follow [`Client::next_callback`] in between.
    ///
    /// If a run is stopping and the caller `may_wait` for it, this limits the stop to `timeout`. A caller inside a run
    /// may not, because it would wait for itself. Otherwise, in a cooperative group with rebalance callbacks, this queues
    /// the revocation of all partitions, so that the callback can still commit their offsets.
    pub fn revoke_before_close(&self, timeout: Timeout, may_wait: bool) -> Result<bool> {
        guard(|| {
            let driver = self.driver()?;
            let timeout = Some(timeout.or_forever());
            if may_wait && driver.is_run_stopping() {
                driver.limit_stop(timeout);
                return Ok(true);
            }
            Ok(driver.revoke_before_close(timeout))
        })
    }

    /// Checks that an iteration may start. Fails like [`open`](Self::open), except after `stop`: an iteration that is
    /// started after `stop` ends normally instead of failing.
    pub fn check_iterable(&self) -> Result<()> {
        let Err(error) = self.open() else { return Ok(()) };
        if self.driver()?.was_stopped() { Ok(()) } else { Err(error) }
    }

    /// Returns true if the application closed the consumer, and false if it is open or a fatal error closed it.
    pub(crate) fn was_closed(&self) -> Result<bool> {
        let consumer = self.consumer()?;
        Ok(consumer.state() == State::Closed && consumer.fatal_error().is_none())
    }

    /// Enables rebalance events, which are delivered as [`Step::Callback`](crate::Step::Callback).
    pub fn listen(&self) -> Result<()> {
        self.open()?;
        self.dispatcher.listen(self.driver()?);
        Ok(())
    }

    /// Like [`listen`](Self::listen), for an assignment callback. Before the first record, it receives the current
    /// assignment too.
    pub fn listen_for_assignments(&self) -> Result<()> {
        self.listen()?;
        self.driver()?.listen();
        Ok(())
    }

    /// Starts a commit and returns its result as a future. Dropping the future does not cancel the commit.
    pub fn commit(
        &self,
        target: CommitTarget<'_>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        self.start_commit(target, |driver, what| driver.commit_in_background(what, timeout.limit()))
    }

    /// Starts a commit, and passes its result to `done`; see [`Driver::commit_with_callback`].
    pub fn commit_with_callback(
        &self,
        target: CommitTarget<'_>,
        timeout: Timeout,
        done: impl FnOnce(Result<()>) + Send + 'static,
    ) -> Result<()> {
        self.start_commit(target, |driver, what| driver.commit_with_callback(what, timeout.limit(), done))
    }

    fn start_commit<T>(
        &self,
        target: CommitTarget<'_>,
        start: impl FnOnce(&Driver, Commit<'_>) -> Result<T>,
    ) -> Result<T> {
        guard(|| {
            let consumer = self.open_for_commit()?;
            let offsets;
            let target = match target {
                CommitTarget::All => Commit::All,
                CommitTarget::Batch(batch) => Commit::Batch(batch),
                CommitTarget::Record(record) => Commit::Record(record),
                CommitTarget::Offsets(entries) => {
                    offsets = by_partition(entries, &consumer.topics())?;
                    Commit::Offsets(&offsets)
                }
            };
            start(self.driver()?, target)
        })
    }

    /// Ends an iteration; see [`Driver::end_iteration`]. Does nothing in a forked child.
    pub fn end_iteration(&self, iteration: &IteratorState) {
        if let Ok(driver) = self.driver() {
            driver.end_iteration(iteration);
        }
    }

    /// Finishes a record.
    pub fn ack(&self, record: &Record) -> Result<()> {
        guard(|| self.consumer()?.ack(record))
    }

    /// Acknowledges every record of a batch.
    pub fn ack_batch(&self, batch: &Batch) -> Result<()> {
        guard(|| self.consumer()?.ack_batch(batch))
    }

    /// Marks a record as failed, so that it and all later records of its batch are delivered again.
    pub fn nack(&self, record: &Record) -> Result<()> {
        // The consumer must see a late call too, because it shows that a job is incomplete.
        guard(|| {
            let result = self.consumer()?.nack(record);
            if result.is_err() {
                self.open()?;
            }
            result
        })
    }

    /// Marks every record of a batch as failed, so that the whole batch is delivered again.
    pub fn nack_batch(&self, batch: &Batch) -> Result<()> {
        guard(|| {
            let result = self.consumer()?.nack_batch(batch);
            if result.is_err() {
                self.open()?;
            }
            result
        })
    }

    /// Returns the records of a batch that can still be committed, because their partitions have not been revoked.
    pub fn owned(&self, batch: &Batch) -> Result<Batch> {
        // After the close, `commit(batch.owned())` fails here, so this call must count as the late commit.
        guard(|| Ok(self.open_for_commit()?.owned(batch)))
    }

    /// Sets the next offset to read from a partition.
    pub fn seek(&self, partition: PartitionRef, offset: u64) -> Result<()> {
        guard(|| self.open()?.seek(&self.resolve(partition)?, offset))
    }

    /// Seeks the given partitions, or all assigned ones, to the start of the log.
    pub fn seek_to_beginning(
        &self,
        partitions: Option<Vec<PartitionRef>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.resolve_all(partitions)).transpose()?;
        Ok(async move { consumer.seek_to_beginning(partitions.as_deref(), timeout.limit()).await })
    }

    /// Seeks the given partitions, or all assigned ones, to the end of the log.
    pub fn seek_to_end(
        &self,
        partitions: Option<Vec<PartitionRef>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<()>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.resolve_all(partitions)).transpose()?;
        Ok(async move { consumer.seek_to_end(partitions.as_deref(), timeout.limit()).await })
    }

    /// Lists the partitions of any topic.
    pub fn partitions_for(
        &self,
        topic: &str,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Vec<TopicPartition>>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let topic = Topic::new(topic)?;
        Ok(async move { consumer.partitions_for(&topic, timeout.limit()).await })
    }

    /// Stops delivering records from the partitions until they are resumed.
    pub fn pause(&self, partitions: Vec<PartitionRef>) -> Result<()> {
        guard(|| self.open()?.pause(&self.resolve_all(partitions)?))
    }

    /// Resumes paused partitions.
    pub fn resume(&self, partitions: Vec<PartitionRef>) -> Result<()> {
        guard(|| self.open()?.resume(&self.resolve_all(partitions)?))
    }

    /// Assigns partitions manually, each with an optional start offset.
    pub fn assign(&self, partitions: Vec<(PartitionRef, Option<u64>)>) -> Result<()> {
        guard(|| {
            let consumer = self.open()?;
            consumer.assign(by_partition(partitions, &consumer.topics())?)
        })
    }

    /// Replaces the subscription with the given topics.
    pub fn subscribe(&self, topics: Vec<String>) -> Result<()> {
        guard(|| self.open()?.subscribe(topics))
    }

    /// Subscribes to all topics that match the pattern.
    pub fn subscribe_pattern(&self, pattern: &str) -> Result<()> {
        guard(|| self.open()?.subscribe_pattern(pattern))
    }

    /// Returns the offset of the next record that poll will return from a partition, or `None` if it is not assigned.
    pub fn position(&self, partition: PartitionRef) -> Result<Option<u64>> {
        guard(|| Ok(self.open()?.position(&self.resolve(partition)?)))
    }

    /// Returns the consumer's current group membership.
    pub fn group_metadata(&self) -> Result<GroupMetadata> {
        guard(|| self.open()?.group_metadata())
    }

    /// Fetches the group's committed offset for a partition.
    pub fn committed(
        &self,
        partition: PartitionRef,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Option<u64>>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partition = self.resolve(partition)?;
        Ok(async move { consumer.committed(&partition, timeout.limit()).await })
    }

    /// Fetches the log start offsets of the given partitions, or of all assigned ones.
    pub fn begin_offsets(
        &self,
        partitions: Option<Vec<PartitionRef>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.resolve_all(partitions)).transpose()?;
        Ok(async move {
            let (partitions, time_left) = given_or_assigned(&consumer, partitions, timeout).await?;
            consumer.begin_offsets(&partitions, time_left).await
        })
    }

    /// Fetches the log end offsets of the given partitions, or of all assigned ones.
    pub fn end_offsets(
        &self,
        partitions: Option<Vec<PartitionRef>>,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        let partitions = partitions.map(|partitions| self.resolve_all(partitions)).transpose()?;
        Ok(async move {
            let (partitions, time_left) = given_or_assigned(&consumer, partitions, timeout).await?;
            consumer.end_offsets(&partitions, time_left).await
        })
    }

    /// Fetches the lag of each assigned partition: the number of offsets between its position and the log end.
    pub fn lag(&self, timeout: Timeout) -> Result<impl Future<Output = Result<Offsets>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        Ok(async move { consumer.lag(timeout.limit()).await })
    }

    /// Fetches the group's members, assignments and committed offsets.
    pub fn describe_group(
        &self,
        timeout: Timeout,
    ) -> Result<impl Future<Output = Result<GroupDescription>> + Send + 'static + use<>> {
        let consumer = self.open()?.clone();
        Ok(async move { consumer.describe_group(timeout.limit()).await })
    }

    fn resolve(&self, partition: PartitionRef) -> Result<TopicPartition> {
        match partition {
            PartitionRef::Full(partition) => Ok(partition),
            number => number.resolve(&self.consumer()?.topics()),
        }
    }

    fn resolve_all(&self, partitions: Vec<PartitionRef>) -> Result<Vec<TopicPartition>> {
        partitions.into_iter().map(|partition| self.resolve(partition)).collect()
    }
}

/// Returns the partitions of a query, and the time that is left for it. By default they are the assigned ones, for which
/// it waits directly after `assign`.
async fn given_or_assigned(
    consumer: &Consumer,
    partitions: Option<Vec<TopicPartition>>,
    timeout: Timeout,
) -> Result<(Vec<TopicPartition>, Option<std::time::Duration>)> {
    if let Some(partitions) = partitions {
        return Ok((partitions, timeout.limit()));
    }
    let time_left = consumer.driver().await_manual_assignment(timeout.limit()).await?;
    Ok((consumer.assignment(), time_left))
}

/// An offset per partition or, as the result of `lag`, the lag per partition.
pub type Offsets = BTreeMap<TopicPartition, u64>;
