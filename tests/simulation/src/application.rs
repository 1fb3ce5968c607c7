//! Simulated applications, one per [`Style`] of receiving and committing records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, RunError};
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

impl Application {
    /// Runs until the consumer is closed.
    pub(crate) async fn run(self) {
        match self.plan.style {
            Style::Commit => self.poll_and_commit().await,
            Style::Auto => self.poll_only().await,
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
        if let Ok(_outcome) = self.consumer.begin_commit(Commit::Batch(last), None) {
            self.oracle.fail(format_args!("host {} may commit {last:?} from an ended assignment", self.host));
        }
    }

    async fn poll_and_commit(&self) {
        let mut last = Batch::default();
        while let Some(batch) = self.poll(&last).await {
            if !batch.is_empty() {
                self.work().await;
                self.processed(&batch);
                self.commit(&batch).await;
                last = batch;
            } else if self.settling.load(Ordering::Relaxed) {
                self.attempt(Commit::All).await;
            }
        }
    }

    /// Commits a batch through a randomly chosen API.
    async fn commit(&self, batch: &Batch) {
        match self.draw.below(10) {
            0 => {}
            1 => {
                // Commit asynchronously.
                let begun = self.oracle.begins_commit(self.host, Commit::Batch(batch));
                let outcome = self.consumer.begin_commit(Commit::Batch(batch), Some(Duration::from_secs(3)));
                let (host, oracle, cluster) = (self.host, Arc::clone(&self.oracle), self.cluster.clone());
                tokio::spawn(async move {
                    let result = match outcome {
                        Ok(outcome) => outcome.await,
                        Err(refused) => Err(refused),
                    };
                    oracle.ended_commit(host, &cluster, &begun, &result);
                });
            }
            // `Commit::All` excludes records from before a seek.
            2 => self.attempt(Commit::All).await,
            3 => {
                let record = self.draw.below(batch.len() as u64) as usize;
                let Some(record) = batch.get(record) else { return };
                self.attempt(Commit::Record(&record)).await;
            }
            4 => {
                let some: BTreeMap<_, _> = batch.next_offsets().into_iter().filter(|_| self.draw.one_in(2)).collect();
                self.attempt(Commit::Offsets(&some)).await;
            }
            5 => {
                self.simulate_work(4_000).await;
                self.attempt(Commit::Batch(batch)).await;
            }
            _ => self.attempt(Commit::Batch(batch)).await,
        }
    }

    async fn attempt(&self, what: Commit<'_>) {
        let time = Duration::from_millis(self.draw.pick(&[0, 300, 5_000]));
        let begun = self.oracle.begins_commit(self.host, what);
        let commit = self.consumer.commit(what, Some(time));
        let Some(result) = self.oracle.within("commits end by their timeout", self.host, time, commit).await else {
            return;
        };
        fingerprint::add(("commit", self.host, result.is_ok()));
        self.oracle.note(format_args!("host {} commits {what:?}: {result:?}", self.host));
        self.oracle.ended_commit(self.host, &self.cluster, &begun, &result);
    }

    async fn poll_only(&self) {
        let mut last = Batch::default();
        while let Some(batch) = self.poll(&last).await {
            if !batch.is_empty() {
                self.work().await;
                self.processed(&batch);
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
                    self.oracle.processed(self.host, index_of(record.partition()), record.offset());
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
                    self.processed(&batch);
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
                Ok(Err(RunError::Handler { .. })) | Err(_) => self.oracle.handlers_restarted(self.host),
                Ok(Err(RunError::Consumer(error))) => {
                    if !self.can_continue(&error) {
                        return;
                    }
                }
            }
        }
    }

    async fn handle_one(&self, record: &Record) -> Result<(), ()> {
        let partition = index_of(record.partition());
        self.took(record);
        self.oracle.handling(self.host, partition);
        // A rebalance cancels a handler by dropping it.
        let _handled = Handled(self, partition);
        self.work().await;
        if self.draw.one_in(200) {
            return Err(());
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
