//! The request frames that a socket has not accepted yet.
//!
//! A broker reads no further request while it cannot write a response. A connection that waited for a write without reading
//! would therefore deadlock once both directions are full, as when hundreds of partitions fetch at once.

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Buf as _, Bytes};
use cursus_net::Socket;
use tokio::io::AsyncWrite as _;
use tokio::time::Instant;

#[derive(Default)]
pub(super) struct Outbox {
    frames: VecDeque<Bytes>,
    /// A TLS stream buffers what is written to it.
    needs_flush: bool,
    is_blocked: bool,
    /// When a write that had been blocked last continued, which shows that the peer is receiving.
    pub(super) last_progress: Option<Instant>,
}

impl Outbox {
    pub(super) fn is_blocked(&self) -> bool {
        self.is_blocked
    }

    pub(super) fn push(&mut self, frame: Bytes) {
        self.frames.push_back(frame);
        self.needs_flush = true;
    }

    /// Writes what the socket accepts without waiting. If anything is left, the task is woken when it can continue.
    pub(super) fn send(&mut self, socket: &mut Box<dyn Socket>, context: &mut Context<'_>) -> io::Result<()> {
        if self.needs_flush {
            self.is_blocked = self.poll_send(Pin::new(socket), context)?.is_pending();
            self.needs_flush = self.is_blocked;
        }
        Ok(())
    }

    fn poll_send(&mut self, mut socket: Pin<&mut Box<dyn Socket>>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while let Some(frame) = self.frames.front_mut() {
            match ready!(socket.as_mut().poll_write(context, frame))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => frame.advance(written),
            }
            if frame.is_empty() {
                self.frames.pop_front();
            }
            if self.is_blocked {
                self.last_progress = Some(Instant::now());
            }
        }
        socket.poll_flush(context)
    }
}
