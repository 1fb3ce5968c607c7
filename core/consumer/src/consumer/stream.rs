//! Records as a `Stream`.

use std::fmt;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};

use super::{Consumer, Records};
use crate::batch::Record;
use crate::error::{Error, ErrorKind, Result};
use crate::settings::CommitMode;

impl Consumer {
    /// Returns the records as a [`Stream`], for the combinators of `futures` and `tokio-stream`. It continues across
    /// rebalances, like [`records`](Self::records).
    ///
    /// Combinators read ahead, so only the records that you [acknowledge](Self::ack) are committed. Acknowledge each
    /// one in the last stage, or in the stage that drops it. If the stream is dropped, the next stream or loop starts
    /// with the unacknowledged records.
    ///
    /// A [stop](Self::stop) ends the stream at once, so that stages such as `chunks` can flush. Then
    /// [close](Self::close) the consumer, to run [`on_revoked`](Self::on_revoked) and wait for the final commit. The
    /// stream also ends after an error that is not [retryable](Error::is_retryable).
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidState`] in a group, unless `commit_mode` is `ack`.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use cursus_consumer::Consumer;
    /// use futures_util::TryStreamExt;
    ///
    /// # async fn save(_: &[u8]) -> anyhow::Result<()> { Ok(()) }
    /// async fn consume(consumer: &Consumer) -> anyhow::Result<()> {
    ///     let records = consumer.stream()?.map_err(anyhow::Error::from);
    ///     let saved = records.try_for_each_concurrent(16, |record| async move {
    ///         save(record.value()).await?;
    ///         Ok(consumer.ack(&record)?)
    ///     });
    ///     let result = saved.await;
    ///     consumer.close(None).await;
    ///     result
    /// }
    /// ```
    pub fn stream(&self) -> Result<RecordStream> {
        let settings = self.settings();
        if settings.group_id().is_some() && settings.effective_commit_mode() != CommitMode::Ack {
            let name = settings.spelled("commit_mode");
            let mode = settings.commit_mode().unwrap_or("not set");
            let message =
                format!("a stream reads ahead of your acknowledgements, but {name} is {mode}: set {name} to ack");
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        self.count_streams(|count| count + 1);
        let records = stream::unfold(Some(self.records().ending_at_stop()), next).fuse().boxed();
        Ok(RecordStream { consumer: self.clone(), records })
    }

    fn count_streams(&self, change: fn(usize) -> usize) {
        let mut count = self.0.streams.lock();
        *count = change(*count);
        // A stage that collects records acknowledges the last ones only when the stream ends.
        self.driver().set_acks_follow_stop(*count > 0);
    }
}

/// Returns the stream's next item, and the iterator unless that item is its last.
async fn next(records: Option<Records>) -> Option<(Result<Record>, Option<Records>)> {
    let mut records = records?;
    let item = records.next().await.transpose()?;
    let continues = match &item {
        Ok(_) => true,
        Err(error) => error.is_retryable(),
    };
    Some((item, continues.then_some(records)))
}

/// A stream of records. See [`Consumer::stream`].
#[must_use = "streams do nothing unless polled"]
pub struct RecordStream {
    consumer: Consumer,
    records: BoxStream<'static, Result<Record>>,
}

impl Stream for RecordStream {
    type Item = Result<Record>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.records.poll_next_unpin(context)
    }
}

impl Drop for RecordStream {
    fn drop(&mut self) {
        self.consumer.count_streams(|count| count - 1);
    }
}

impl fmt::Debug for RecordStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RecordStream(of {:?})", self.consumer)
    }
}
