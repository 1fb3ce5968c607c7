//! Simulated applications, one per [`Style`] of receiving and committing records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, HandlerError, Record, TopicPartition};
use cursus_embedded::Cluster;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use crate::draw::Draw;
use crate::fingerprint;
use crate::oracle::Oracle;
use crate::plan::{MemberPlan, Style};
use crate::topics::index_of;

#[derive(Clone)]
pub(crate) struct Application {
    pub(crate) host: usize,
    pub(crate) plan: MemberPlan,
    pub(crate) consumer: Arc<Consumer>,
    pub(crate) cluster: Cluster,
    pub(crate) oracle: Arc<Oracle>,
    pub(crate) draw: Draw,
    /// Set when fault injection ends. From then on, every processed record is committed.
    pub(crate) settling: Arc<AtomicBool>,
}

/// The state that an application in the manual mode keeps for its next commits.
#[derive(Default)]
struct Backlog {
    /// The processed records that it has not passed to a commit.
    unnamed: Vec<Record>,
    /// The last processed record of each partition, whose commit may have failed.
    last: BTreeMap<TopicPartition, Record>,
}

fn records_of(batch: &Batch) -> impl Iterator<Item = Record> {
    (0..batch.len()).filter_map(|index| batch.get(index))
}

impl Application {
    /// Runs until the consumer is closed.
    pub(crate) async fn run(self) {
        match self.plan.style {
            Style::Commit if self.is_default_mode() => self.poll_and_finish().await,
            Style::Commit => self.poll_and_commit().await,
            Style::Polls => self.poll_only().await,
            Style::Records => self.iterate_records().await,
            Style::Batches => self.iterate_batches().await,
            Style::Handlers => self.handle().await,
            Style::Acks => self.poll_and_acknowledge().await,
        }
    }

    async fn work(&self) {
        self.simulate_work(self.plan.work_ms).await;
    }

    /// Simulates processing time. It is minimal during recovery, whose deadline does not allow for slow applications.
    async fn simulate_work(&self, ms: u64) {
        let ms = if self.settling.load(Ordering::Relaxed) { ms.min(5) } else { ms };
        if ms > 0 {
            sleep(Duration::from_millis(self.draw.below(ms + 1))).await;
        }
    }

    fn processed(&self, batch: &Batch) {
        for record in batch.iter() {
            self.oracle.processed(self.host, index_of(record.partition()), record.offset());
        }
    }

    fn is_default_mode(&self) -> bool {
        self.consumer.settings().commit_mode().is_none()
    }

    /// Finishes processed records, unless the next poll or loop step does.
    fn ack(&self, records: impl IntoIterator<Item = Record>) {
        if !self.is_default_mode() {
            return;
        }
        for record in records {
            self.oracle.acknowledged(self.host, &record);
            if let Err(error) = self.consumer.ack(&record) {
                self.oracle.fail(format_args!("host {} got {error:?} for an ack", self.host));
            }
        }
    }

    /// Leaves records unprocessed after an error or at the end of a loop, where the consumer must deliver them again.
    fn abandon(&self, batch: &Batch) {
        for part in batch.by_partition().values() {
            if !self.oracle.abandoned(self.host, part) {
                self.processed(part);
                self.ack(records_of(part));
            }
        }
    }

    fn leaves_loop(&self) -> bool {
        self.is_default_mode() && !self.settling.load(Ordering::Relaxed) && self.draw.one_in(30)
    }

    /// Returns whether the application can continue after an error. An unexpected error is a violation.
    fn can_continue(&self, error: &Error) -> bool {
        match error.kind() {
            ErrorKind::Rebalancing => true,
            ErrorKind::MaxPollInterval => {
                self.oracle.poll_timed_out(self.host);
                true
            }
            ErrorKind::Closed => false,
            ErrorKind::UnknownTopic if self.oracle.may_miss_topic() => {
                self.oracle.misses_topic(self.host);
                false
            }
            _ => {
                self.oracle.fail(format_args!("host {} got the unexpected error {error:?}", self.host));
                false
            }
        }
    }

    /// Polls once. Returns `None` if the consumer is closed.
    async fn poll(&self, last: &Batch) -> Option<Batch> {
        loop {
            self.oracle.observe(self.host);
            let time = Duration::from_millis(self.draw.pick(&[0, 10, 300, 2_000]));
            // Cancel some polls, which must not lose records.
            let cancel_after =
                if self.draw.one_in(5) { Duration::from_millis(self.draw.below(50)) } else { Duration::MAX };
            let poll = timeout(cancel_after, self.consumer.poll(Some(time)));
            let polled =
                self.oracle.within("polls end by their timeout", self.host, time.min(cancel_after), poll).await?;
            let Ok(polled) = polled else { continue };
            match polled {
                Ok(batch) => {
                    self.oracle.delivered(self.host, &self.consumer, &self.cluster, &batch);
                    if batch.is_empty() && time.is_zero() {
                        // Avoid a busy loop of zero-timeout polls.
                        sleep(Duration::from_millis(10)).await;
                    }
                    return Some(batch);
                }
                Err(error) => {
                    self.oracle.note(format_args!("host {} got the error {error}", self.host));
                    if !self.can_continue(&error) {
                        return None;
                    }
                    self.refused(last, &error);
                }
            }
        }
    }

    /// Checks that a batch from before a rebalance cannot be committed.
    fn refused(&self, last: &Batch, error: &Error) {
        self.oracle.check("batches from before a rebalance cannot be committed");
        let owned = self.consumer.owned(last);
        if last.is_empty() || !owned.is_empty() {
            // Only subscription and cooperative groups revoke individual partitions.
            if error.kind() == ErrorKind::Rebalancing && !owned.is_empty() && !self.oracle.is_incremental() {
                self.oracle.fail(format_args!("host {} got {error}, but still owns {owned:?}", self.host));
            }
            return;
        }
        if let Ok(_outcome) = self.consumer.commit_async(Commit::Batch(last), None) {
            self.oracle.fail(format_args!("host {} may commit {last:?} from an ended assignment", self.host));
        }
    }

    /// The manual mode, in which records may wait for a later commit.
    async fn poll_and_commit(&self) {
        let (mut last, mut backlog) = (Batch::default(), Backlog::default());
        while let Some(batch) = self.poll(&last).await {
            // A rebalance can still follow, so some commits include revoked records.
            backlog.last.retain(|_, record| self.is_owned(record));
            if !batch.is_empty() {
                self.work().await;
                self.processed(&batch);
                for record in records_of(&batch) {
                    let is_replaced =
                        |old: &Record| old.partition() == record.partition() && old.offset() >= record.offset();
                    backlog.unnamed.retain(|old| !is_replaced(old));
                    backlog.last.insert(record.partition().clone(), record);
                }
                self.commit(&batch, &mut backlog).await;
                last = batch;
            } else if self.settling.load(Ordering::Relaxed) {
                self.commit_backlog(&mut backlog).await;
            }
        }
    }

    /// Commits a batch, or a part of it, through a randomly chosen API.
    async fn commit(&self, batch: &Batch, backlog: &mut Backlog) {
        backlog.unnamed.retain(|record| self.is_owned(record) && !self.is_rewound(record));
        backlog.unnamed.extend(records_of(batch));
        let ends = batch.next_offsets();
        let mut take_before = |ends: &BTreeMap<TopicPartition, u64>| -> Vec<Record> {
            backlog.unnamed.extract_if(.., |record| ends.get(record.partition()) > Some(&record.offset())).collect()
        };
        match self.draw.below(10) {
            0 => {}
            1 => self.commit_in_background(Commit::Records(&take_before(&ends))),
            2 => self.commit_backlog(backlog).await,
            3 => {
                let record = self.draw.below(batch.len() as u64) as usize;
                let Some(record) = batch.get(record) else { return };
                let end = BTreeMap::from([(record.partition().clone(), record.offset() + 1)]);
                self.attempt(Commit::Records(&take_before(&end))).await;
            }
            4 => {
                let some: BTreeMap<_, _> = ends.into_iter().filter(|_| self.draw.one_in(2)).collect();
                // A seek can make these offsets invalid, and the commit then finishes no record.
                if self.attempt(Commit::Offsets(&some)).await.is_none() {
                    take_before(&some);
                }
            }
            5 => {
                self.simulate_work(4_000).await;
                self.attempt(Commit::Records(&take_before(&ends))).await;
            }
            _ => _ = self.attempt(Commit::Records(&take_before(&ends))).await,
        }
    }

    async fn commit_backlog(&self, backlog: &mut Backlog) {
        let mut records = std::mem::take(&mut backlog.unnamed);
        records.extend(backlog.last.values().cloned());
        records.retain(|record| !self.is_rewound(record));
        self.attempt(Commit::Records(&records)).await;
    }

    fn is_owned(&self, record: &Record) -> bool {
        Batch::from_records([record]).is_ok_and(|batch| !self.consumer.owned(&batch).is_empty())
    }

    /// Whether the consumer has gone back to this record or an earlier one.
    fn is_rewound(&self, record: &Record) -> bool {
        self.consumer.position(record.partition()).is_some_and(|position| position <= record.offset())
    }

    /// The default mode, in which every record must be finished before the next poll.
    async fn poll_and_finish(&self) {
        let mut last = Batch::default();
        while let Some(batch) = self.poll(&last).await {
            if !batch.is_empty() {
                self.work().await;
                self.finish(&batch).await;
                last = batch;
            } else if self.settling.load(Ordering::Relaxed) {
                // This covers the records of failed commits.
                self.attempt(Commit::All).await;
            }
        }
    }

    /// Processes a batch, and finishes it through a randomly chosen API.
    async fn finish(&self, batch: &Batch) {
        let way = self.draw.below(10);
        if way == 0 {
            return self.commit_in_parts(batch.by_partition().into_values().collect()).await;
        }
        if way == 1 && batch.len() <= 7 {
            return self.commit_in_parts((0..batch.len()).map(|index| batch.select([index])).collect()).await;
        }

        self.processed(batch);
        match way {
            2 => self.ack(records_of(batch)),
            3 => {
                self.ack(records_of(batch));
                self.attempt(Commit::All).await;
            }
            4 => self.commit_in_background(Commit::Batch(batch)),
            5 => {
                // A seek can make these offsets invalid, and the commit then finishes no record.
                if self.attempt(Commit::Offsets(&batch.next_offsets())).await == Some(ErrorKind::InvalidArgument) {
                    self.ack(records_of(batch));
                }
            }
            _ => _ = self.attempt(Commit::Batch(batch)).await,
        }
    }

    /// Processes and commits one part after another. After an error, the application polls again.
    async fn commit_in_parts(&self, parts: Vec<Batch>) {
        let mut parts = parts.into_iter();
        for part in parts.by_ref() {
            self.processed(&part);
            if self.attempt(Commit::Batch(&part)).await.is_some() {
                break;
            }
        }
        let rest: Vec<_> = parts.flat_map(|part| Vec::from_iter(records_of(&part))).collect();
        self.abandon(&Batch::from_records(&rest).unwrap_or_default());
    }

    fn commit_in_background(&self, what: Commit<'_>) {
        let begun = self.oracle.begins_commit(self.host, what);
        let outcome = self.consumer.commit_async(what, Some(Duration::from_secs(3)));
        let (host, oracle, cluster) = (self.host, Arc::clone(&self.oracle), self.cluster.clone());
        tokio::spawn(async move {
            let result = match outcome {
                Ok(outcome) => outcome.await,
                Err(refused) => Err(refused),
            };
            oracle.ended_commit(host, &cluster, &begun, &result);
        });
    }

    /// Makes a commit, and returns the kind of its error if it fails.
    async fn attempt(&self, what: Commit<'_>) -> Option<ErrorKind> {
        let time = Duration::from_millis(self.draw.pick(&[0, 300, 5_000]));
        let begun = self.oracle.begins_commit(self.host, what);
        let commit = self.consumer.commit(what, Some(time));
        let result = self.oracle.within("commits end by their timeout", self.host, time, commit).await?;
        fingerprint::add(("commit", self.host, result.is_ok()));
        self.oracle.note(format_args!("host {} commits {what:?}: {result:?}", self.host));
        self.oracle.ended_commit(self.host, &self.cluster, &begun, &result);
        result.err().map(|error| error.kind())
    }

    async fn poll_only(&self) {
        let mut last = Batch::default();
        while let Some(batch) = self.poll(&last).await {
            if !batch.is_empty() {
                self.work().await;
                self.processed(&batch);
                self.ack(records_of(&batch));
                last = batch;
            }
        }
    }

    async fn poll_and_acknowledge(&self) {
        let mut workers = JoinSet::new();
        let mut last = Batch::default();
        while let Some(batch) = self.poll(&last).await {
            for i in 0..batch.len() {
                let (Some(record), this) = (batch.get(i), self.clone()) else { continue };
                workers.spawn(async move {
                    this.work().await;
                    this.oracle.processed(this.host, index_of(record.partition()), record.offset());
                    if let Err(error) = this.consumer.ack(&record) {
                        this.can_continue(&error);
                    }
                });
            }
            while workers.len() > 100 {
                workers.join_next().await;
            }
            while workers.try_join_next().is_some() {}
            if !batch.is_empty() {
                last = batch;
            }
        }
    }

    async fn iterate_records(&self) {
        let mut records = self.consumer.records();
        loop {
            match records.next().await {
                Ok(Some(record)) => {
                    self.took(&record);
                    self.work().await;
                    if self.leaves_loop() {
                        self.abandon(&Batch::from_records([&record]).unwrap_or_default());
                        records = self.consumer.records();
                        continue;
                    }
                    self.oracle.processed(self.host, index_of(record.partition()), record.offset());
                    self.ack([record]);
                }
                Ok(None) => return,
                Err(error) => {
                    if !self.can_continue(&error) {
                        return;
                    }
                }
            }
        }
    }

    fn took(&self, record: &Record) {
        self.oracle.delivered_record(self.host, &self.consumer, &self.cluster, record);
    }

    async fn iterate_batches(&self) {
        let mut batches = self.consumer.batches();
        loop {
            match batches.next().await {
                Ok(Some(batch)) => {
                    self.oracle.delivered(self.host, &self.consumer, &self.cluster, &batch);
                    self.work().await;
                    if self.leaves_loop() {
                        self.abandon(&batch);
                        batches = self.consumer.batches();
                        continue;
                    }
                    self.processed(&batch);
                    self.ack(records_of(&batch));
                }
                Ok(None) => return,
                Err(error) => {
                    if !self.can_continue(&error) {
                        return;
                    }
                }
            }
        }
    }

    async fn handle(&self) {
        loop {
            let this = self.clone();
            let handler = move |record: Record| {
                let this = this.clone();
                async move { this.handle_one(&record).await }
            };
            // Cancel some runs.
            let cancel_after =
                if self.draw.one_in(4) { Duration::from_millis(self.draw.below(10_000)) } else { Duration::MAX };
            match timeout(cancel_after, self.consumer.run(handler)).await {
                Ok(Ok(())) => return,
                // The next run resumes at the failed or interrupted record.
                Ok(Err(HandlerError::Failed { .. })) | Err(_) => self.oracle.handlers_restarted(self.host),
                Ok(Err(HandlerError::Consumer(error))) => {
                    if !self.can_continue(&error) {
                        return;
                    }
                }
            }
        }
    }

    async fn handle_one(&self, record: &Record) -> Result<(), &'static str> {
        let partition = index_of(record.partition());
        self.took(record);
        self.oracle.handling(self.host, partition);
        // A rebalance cancels a handler by dropping it.
        let _handled = Handled(self, partition);
        self.work().await;
        if self.draw.one_in(200) {
            return Err("failed");
        }
        self.oracle.processed(self.host, partition, record.offset());
        Ok(())
    }
}

struct Handled<'a>(&'a Application, u32);

impl Drop for Handled<'_> {
    fn drop(&mut self) {
        self.0.oracle.handled(self.0.host, self.1);
    }
}
