//! Commits the printed records in the background.

use cursus_consumer::{Batch, Commit, Consumer, Error, ErrorKind, Result};
use futures_util::future::{BoxFuture, FutureExt};
use tokio::time::{Duration, timeout};

pub(super) struct Commits<'a> {
    consumer: &'a Consumer,
    timeout: Duration,
    last: Option<BoxFuture<'static, Result<()>>>,
}

impl<'a> Commits<'a> {
    pub(super) fn new(consumer: &'a Consumer, timeout: Duration) -> Self {
        Self { consumer, timeout, last: None }
    }

    pub(super) fn start(&mut self, printed: &Batch) -> Result<()> {
        // A cooperative rebalance during the write may have revoked some of the partitions.
        let owned = self.consumer.owned(printed);
        if !owned.is_empty() {
            self.last = Some(self.consumer.commit_async(Commit::Batch(&owned), None)?.boxed());
        }
        Ok(())
    }

    /// Waits for the last commit.
    pub(super) async fn confirm(&mut self) -> Result<()> {
        let Some(outcome) = self.last.take() else { return Ok(()) };
        match timeout(self.timeout, outcome).await {
            Ok(Err(error)) if error.kind() == ErrorKind::Rebalancing => Ok(()),
            Ok(result) => result,
            Err(_) => Err(Error::new(ErrorKind::TimedOut, format!("a commit was not confirmed in {:?}", self.timeout))),
        }
    }
}
