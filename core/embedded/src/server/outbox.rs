//! Writes a connection's replies, applying any injected delay.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use cursus_net::Socket;
use tokio::io::{AsyncWriteExt, WriteHalf};
use tokio::sync::Mutex;
use tokio_util::sync::CancellationToken;

use crate::watch;
use tokio::time::Instant;

use crate::shared::Shared;

/// The maximum number of delayed replies before `write` applies backpressure.
const MAX_DELAYED: usize = 10_000;

/// A reply that is waiting for its delay to pass.
struct DelayedReply {
    due: Instant,
    frame: Vec<Bytes>,
}

/// The write half of a connection. Delayed replies are sent only while [`Outbox::deliver`] is running, so run it
/// concurrently with any code that writes.
pub(crate) struct Outbox {
    shared: Arc<Shared>,
    delay: watch::Receiver<Duration>,
    cut: CancellationToken,
    half: Mutex<WriteHalf<Box<dyn Socket>>>,
    /// Delayed replies in order. Each stays queued until it is completely written.
    delayed: watch::Sender<VecDeque<DelayedReply>>,
}

impl Outbox {
    pub(crate) fn new(
        shared: Arc<Shared>,
        delay: watch::Receiver<Duration>,
        cut: CancellationToken,
        half: WriteHalf<Box<dyn Socket>>,
    ) -> Self {
        Self { shared, delay, cut, half: Mutex::new(half), delayed: watch::Sender::default() }
    }

    /// Writes a frame, given as a list of buffers, or queues it if replies are being delayed.
    pub(crate) async fn write(&self, frame: Vec<Bytes>) -> io::Result<()> {
        let delay = *self.delay.borrow();
        if delay.is_zero() && self.delayed.borrow().is_empty() {
            return self.write_now(&frame).await;
        }
        // This cannot fail, because `self` owns the sender.
        drop(self.delayed.subscribe().wait_for(|delayed| delayed.len() < MAX_DELAYED).await);
        let due = self.shared.clock.now() + delay;
        self.delayed.send_modify(|delayed| {
            let due = delayed.back().map_or(due, |before| due.max(before.due));
            delayed.push_back(DelayedReply { due, frame });
        });
        Ok(())
    }

    /// Writes delayed replies as they become due. Returns only on an error.
    pub(crate) async fn deliver(&self) -> io::Result<Infallible> {
        let mut delayed = self.delayed.subscribe();
        loop {
            let next = |delayed: &VecDeque<DelayedReply>| delayed.front().map(|it| (it.due, it.frame.clone()));
            let next = delayed.wait_for(|delayed| !delayed.is_empty()).await.ok().and_then(|delayed| next(&delayed));
            let Some((due, frame)) = next else { continue };
            self.shared.clock.sleep_until(due).await;
            self.write_now(&frame).await?;
            self.delayed.send_modify(|delayed| drop(delayed.pop_front()));
        }
    }

    /// Waits until all delayed replies are written.
    pub(crate) async fn delivered(&self) {
        drop(self.delayed.subscribe().wait_for(VecDeque::is_empty).await);
    }

    /// Writes a frame without delay. On Wire v2 it fails, which closes the connection, if the write blocks for the
    /// request timeout.
    async fn write_now(&self, frame: &[Bytes]) -> io::Result<()> {
        let Shared { options, clock, .. } = &*self.shared;
        let timed_out = async { clock.sleep_until(clock.now() + options.request_timeout).await };
        tokio::select! {
            biased;
            written = self.write_all(frame) => written,
            () = timed_out, if options.is_v2() => Err(io::ErrorKind::TimedOut.into()),
        }
    }

    async fn write_all(&self, frame: &[Bytes]) -> io::Result<()> {
        let mut half = self.half.lock().await;
        // A cut ends the connection's task only when the task next yields. Until then it could send what it read after
        // the cut, such as the records that replace a lost tail.
        if self.cut.is_cancelled() {
            return Err(io::ErrorKind::ConnectionAborted.into());
        }
        let mut parts: Vec<_> = frame.iter().map(|bytes| IoSlice::new(bytes)).collect();
        let mut parts = &mut parts[..];
        // Advancing by 0 skips leading empty parts. Otherwise a write could return 0, which looks like a closed
        // connection.
        IoSlice::advance_slices(&mut parts, 0);
        while !parts.is_empty() {
            let written = half.write_vectored(parts).await?;
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            IoSlice::advance_slices(&mut parts, written);
        }
        half.flush().await
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncReadExt;

    use super::*;
    use crate::{Cluster, Options};

    #[tokio::test]
    async fn nothing_is_written_after_a_cut() {
        let cluster = Cluster::start(Options::default()).await.unwrap();
        let (mut client, server) = tokio::io::duplex(64);
        let (_, half) = tokio::io::split(Box::new(server) as Box<dyn Socket>);
        let (_sender, delay) = watch::channel(Duration::ZERO);
        let cut = CancellationToken::new();
        let outbox = Outbox::new(cluster.shared().clone(), delay, cut.clone(), half);

        outbox.write(vec![Bytes::from("before")]).await.unwrap();
        cut.cancel();
        let error = outbox.write(vec![Bytes::from("after")]).await.unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);

        drop(outbox);
        let mut received = String::new();
        client.read_to_string(&mut received).await.unwrap();
        assert_eq!(received, "before");
        cluster.stop().await;
    }
}
