//! Commits the printed records in the background, and repeats the commits that fail.

use std::collections::BTreeMap;
use std::mem;

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Record, Result, TopicPartition};
use futures_util::future::{BoxFuture, FutureExt, Shared, join_all, try_join_all};
use tokio::time::{Duration, Instant, timeout};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

type Outcome = Shared<BoxFuture<'static, Result<()>>>;

/// A partition's last printed record, and the commit that covers it.
struct LastCommit {
    record: Record,
    outcome: Outcome,
}

pub(super) struct Commits<'a> {
    consumer: &'a Consumer,
    timeout: Duration,
    unconfirmed: BTreeMap<TopicPartition, LastCommit>,
    retried: Instant,
}

impl<'a> Commits<'a> {
    pub(super) fn new(consumer: &'a Consumer, timeout: Duration) -> Self {
        Self { consumer, timeout, unconfirmed: BTreeMap::new(), retried: Instant::now() }
    }

    pub(super) fn start(&mut self, printed: &Batch) -> Result<()> {
        // A cooperative rebalance during the write may have revoked some of the partitions.
        let owned = self.consumer.owned(printed);
        if owned.is_empty() {
            return Ok(());
        }
        let outcome = self.send(Commit::Batch(&owned))?;
        for (partition, records) in owned.by_partition() {
            let Some(last) = records.get(records.len() - 1) else { continue };
            self.unconfirmed.insert(partition, LastCommit { record: last.detach(), outcome: outcome.clone() });
        }
        Ok(())
    }

    fn send(&self, what: Commit<'_>) -> Result<Outcome> {
        Ok(self.consumer.commit_async(what, None)?.boxed().shared())
    }

    /// The new owner of a revoked partition reads and commits the records that this command has not.
    pub(super) fn forget(&mut self, revoked: &[TopicPartition]) {
        for partition in revoked {
            self.unconfirmed.remove(partition);
        }
    }

    pub(super) fn retry_if_due(&mut self) {
        if self.retried.elapsed() >= RETRY_INTERVAL {
            self.retry_failed();
        }
    }

    /// Forgets the commits that have succeeded, and sends the failed ones again. It does not wait.
    fn retry_failed(&mut self) {
        self.retried = Instant::now();
        for (partition, mut last) in mem::take(&mut self.unconfirmed) {
            match last.outcome.clone().now_or_never() {
                Some(Ok(())) => continue,
                Some(Err(_)) => last.outcome = self.send(Commit::Record(&last.record)).unwrap_or(last.outcome),
                None => {}
            }
            self.unconfirmed.insert(partition, last);
        }
    }

    /// Waits for the commits that are under way, and sends the failed ones again.
    pub(super) async fn retry_when_answered(&mut self) {
        let outcomes = self.unconfirmed.values().map(|last| last.outcome.clone());
        // `confirm` reports a commit that stays unanswered.
        let _ = timeout(self.timeout, join_all(outcomes)).await;
        self.retry_failed();
    }

    /// Waits for each partition's last commit. A failed one gets one more attempt.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        let unconfirmed = mem::take(&mut self.unconfirmed);
        let all = try_join_all(unconfirmed.into_values().map(|last| self.confirm_partition(last)));
        match timeout(self.timeout, all).await {
            Ok(result) => result.map(drop),
            Err(_) => Err(Error::new(ErrorKind::TimedOut, format!("a commit was not confirmed in {:?}", self.timeout))),
        }
    }

    async fn confirm_partition(&self, last: LastCommit) -> Result<()> {
        let Err(cause) = last.outcome.await else { return Ok(()) };
        let retry = self.consumer.commit(Commit::Record(&last.record), None).await;
        // The first error has the cause. The second may only say that the job has closed.
        if retry.is_ok() || cause.kind() == ErrorKind::Rebalancing { Ok(()) } else { Err(cause) }
    }
}

/// After a signal or a closed pipe, the consumer's close completes these commits.
impl Drop for Commits<'_> {
    fn drop(&mut self) {
        self.retry_failed();
    }
}
