//! The rebalance callbacks of a Rust application. The delivery state decides when each may start, as it does for the
//! bindings.

mod call;
mod dispatcher;
mod operations;

use std::sync::Arc;

use futures_util::{FutureExt, TryFutureExt};

use super::Consumer;
use crate::error::{Error, ErrorKind, Result};
use crate::handler::AnyError;
use crate::types::{State, TopicPartition};
pub(super) use call::WaitOut;
use call::{Function, Kind};
pub(super) use dispatcher::{Callbacks, Dispatcher};

impl Consumer {
    /// Calls `callback` with newly assigned partitions, before any of their records is delivered. It replaces an earlier
    /// callback. The first one also receives the current assignment, unless a record has already been delivered.
    ///
    /// These rules also apply to [`on_revoked`](Self::on_revoked) and [`on_lost`](Self::on_lost):
    ///
    /// - Callbacks run one at a time. A poll, an iterator, a stream, a run or [`close`](Self::close) starts them and
    ///   waits for them. A poll does so until both its timeout and `revocation_timeout_ms` have passed, and then warns
    ///   and returns an empty batch. The timeout of a stop or close also ends the wait.
    /// - Do not hold a lock that a callback needs while you poll or iterate, as
    ///   `buffer.lock().await.push(consumer.poll(timeout).await?)` does. The callback then hangs.
    /// - A stream ends as soon as a stop begins. Call `close` afterwards, which runs `on_revoked`, and only logs its
    ///   error.
    /// - A callback may call any method, but may not poll, iterate or run. Use the consumer that it receives, because a
    ///   captured clone would keep the consumer alive.
    /// - A callback's error is logged, and the poll, iterator or run fails with [`ErrorKind::HandlerFailed`], whose
    ///   [`source`](std::error::Error::source) is that error. A [retryable](Error::is_retryable) error of this crate
    ///   is returned unchanged, and a panic propagates. Later events follow.
    /// - No thread receives records while a callback runs.
    ///
    /// After a failed `on_assigned`, the next poll, loop or run repeats it before any record of its partitions is
    /// delivered. In a run, an outage in `on_assigned` waits if it would in a handler, so a run with neither a
    /// dead-letter topic nor a failure callback needs `unavailable_on`. In C, report such an outage with
    /// `cursus_run_repeat_assigned`.
    ///
    /// If a partition is revoked during its `on_assigned`, then `seek`, `pause` and `resume` ignore it.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::Closed`], or
    /// the fatal error that closed the consumer.
    ///
    /// # Cancel safety
    ///
    /// A callback that has to wait continues as a task on the caller's tokio runtime, or else on the consumer's. It
    /// therefore finishes, and releases its locks, even if the poll is dropped. No poll returns records until then, and
    /// the next one returns its error.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn stored_offset(_: &cursus_consumer::TopicPartition) -> std::io::Result<u64> { Ok(0) }
    /// # fn example(consumer: cursus_consumer::Consumer) -> cursus_consumer::Result<()> {
    /// consumer.on_assigned(|consumer, partitions| async move {
    ///     for partition in &partitions {
    ///         consumer.seek(partition, stored_offset(partition).await?)?;
    ///     }
    ///     anyhow::Ok(())
    /// })?;
    /// # Ok(()) }
    /// ```
    pub fn on_assigned<C, F, E>(&self, callback: C) -> Result<()>
    where
        C: Fn(Self, Vec<TopicPartition>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<AnyError> + 'static,
    {
        self.register(Kind::Assigned, erased(callback))
    }

    /// Calls `callback` with the partitions that the consumer gives up, under the rules of
    /// [`on_assigned`](Self::on_assigned).
    ///
    /// It can commit when a cooperative group moves a partition, when the subscription drops a topic, after a
    /// [`stop`](Self::stop), and when a cooperative member closes. If it fails at the end of a job,
    /// [`reached_end`](Self::reached_end) is false.
    ///
    /// In a graceful revocation, you can commit until this callback returns or, without one, until the next poll. After
    /// `revocation_timeout_ms`, the consumer releases the partition anyway, because the broker would wait indefinitely.
    ///
    /// After any rebalance, the consumer still commits the acknowledged records of the partitions that it gets back,
    /// unless the member has expired.
    ///
    /// # Errors
    ///
    /// As for [`on_assigned`](Self::on_assigned).
    ///
    /// # Examples
    ///
    /// This sink flushes its own buffer. If `select!` cancels a poll, the callback continues while the other branches
    /// run. The flush therefore keeps the buffer locked until it has committed, and passes the written records to
    /// `commit`. In [`on_lost`](Self::on_lost), it discards the records that it can no longer commit.
    ///
    /// ```no_run
    #[doc = include_str!("../../../tests/cluster/callbacks/sink_flush.rs")]
    #[doc = include_str!("../../../tests/cluster/callbacks/sink_loop.rs")]
    /// # async fn insert(_: &Batch) -> anyhow::Result<()> { Ok(()) }
    /// ```
    pub fn on_revoked<C, F, E>(&self, callback: C) -> Result<()>
    where
        C: Fn(Self, Vec<TopicPartition>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<AnyError> + 'static,
    {
        self.register(Kind::Revoked, erased(callback))
    }

    /// Calls `callback` instead of [`on_revoked`](Self::on_revoked) for partitions that were taken away without a chance
    /// to commit, as in every rebalance of a classic group.
    ///
    /// # Errors
    ///
    /// As for [`on_assigned`](Self::on_assigned).
    pub fn on_lost<C, F, E>(&self, callback: C) -> Result<()>
    where
        C: Fn(Self, Vec<TopicPartition>) -> F + Send + Sync + 'static,
        F: Future<Output = Result<(), E>> + Send + 'static,
        E: Into<AnyError> + 'static,
    {
        self.register(Kind::Lost, erased(callback))
    }

    fn register(&self, kind: Kind, function: Function) -> Result<()> {
        if matches!(self.state(), State::Closing | State::Closed) {
            return Err(self.ended());
        }
        let notifications = &self.shared().delivery.notifications;
        if notifications.is_listening() && self.dispatcher().is_none() {
            return Err(mixed_use_error());
        }

        // Store the function before events are queued, so that the poll that an event wakes finds it.
        self.0.callbacks.get_or_init(Callbacks::default).set(kind, function);
        match kind {
            Kind::Assigned => notifications.listen_with_assignment(),
            Kind::Revoked | Kind::Lost => notifications.listen(),
        }
        Ok(())
    }

    /// Returns `None` unless the application has registered a callback.
    #[inline]
    pub(super) fn dispatcher(&self) -> Option<Dispatcher<'_>> {
        self.0.callbacks.get().map(|callbacks| Dispatcher::new(self, callbacks))
    }
}

fn erased<C, F, E>(callback: C) -> Function
where
    C: Fn(Consumer, Vec<TopicPartition>) -> F + Send + Sync + 'static,
    F: Future<Output = Result<(), E>> + Send + 'static,
    E: Into<AnyError> + 'static,
{
    Arc::new(move |consumer, partitions| callback(consumer, partitions).err_into().boxed())
}

pub(super) fn mixed_use_error() -> Error {
    let message = "Driver::listen cannot be combined with on_assigned, on_revoked or on_lost, because each rebalance \
                   event is delivered once: remove the call of listen, and handle the events in the callbacks";
    Error::new(ErrorKind::InvalidState, message)
}
