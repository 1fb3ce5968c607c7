//! One end of a simulated connection.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::task::JoinHandle;
use tokio::time::{Instant, Sleep, sleep_until};

use super::{Direction, Processor, SimulatedNetwork, Wires};
use crate::fingerprint;

pub(super) struct SimulatedSocket {
    network: SimulatedNetwork,
    id: u64,
    /// Which way this end writes.
    way: Direction,
    arrival: Option<Pin<Box<Sleep>>>,
    yielded: bool,
    reply: Reply,
}

/// The state of the reply that a broker is writing. A flush ends it.
enum Reply {
    None,
    Building(JoinHandle<()>),
    Built,
}

impl Direction {
    fn back(self) -> Self {
        match self {
            Self::ToBroker => Self::ToMember,
            Self::ToMember => Self::ToBroker,
        }
    }
}

impl SimulatedSocket {
    pub(super) fn new(network: &SimulatedNetwork, id: u64, way: Direction) -> Self {
        Self { network: network.clone(), id, way, arrival: None, yielded: false, reply: Reply::None }
    }

    /// Reads the available bytes, or returns when the next ones arrive.
    fn take(
        &self,
        wires: &mut Wires,
        room: usize,
        context: &Context<'_>,
    ) -> Result<io::Result<Bytes>, Option<Instant>> {
        let most = if wires.draw.one_in(4) { 1 + wires.draw.below(64) as usize } else { usize::MAX };
        let Some(connection) = wires.connections.get_mut(&self.id) else { return Ok(Ok(Bytes::new())) };
        if connection.reset {
            return Ok(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let way = self.way.back();
        let blocked = connection.forgotten || wires.blocked.contains(&(connection.host, connection.port, way));
        let host = connection.host;
        let pipe = connection.pipe(way);
        pipe.reader = Some(context.waker().clone());
        if blocked {
            return Err(None);
        }
        let now = Instant::now();
        let next = pipe.queue.front().map(|(at, _)| *at).or(pipe.ended);
        if next.is_none_or(|at| at > now) {
            return Err(next);
        }
        let Some((_, front)) = pipe.queue.front_mut() else { return Ok(Ok(Bytes::new())) };
        let taken = front.split_to(front.len().min(room).min(most));
        if front.is_empty() {
            pipe.queue.pop_front();
        }
        pipe.queued -= taken.len();
        if let Some(writer) = pipe.writer.take() {
            writer.wake();
        }
        if way == Direction::ToMember {
            wires.taken += taken.len() as u64;
        }
        if let (Direction::ToMember, Some(tap)) = (way, &wires.tap) {
            tap.read(host, self.id, &taken);
        }
        Ok(Ok(taken))
    }
}

impl AsyncRead for SimulatedSocket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let network = this.network.clone();
        let mut wires = network.lock();
        // Yield at random, to vary the order of tasks.
        if !std::mem::replace(&mut this.yielded, true) && wires.draw.one_in(8) {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        this.yielded = false;
        match this.take(&mut wires, buffer.remaining(), context) {
            Ok(Ok(taken)) => {
                this.arrival = None;
                buffer.put_slice(&taken);
                Poll::Ready(Ok(()))
            }
            Ok(Err(error)) => Poll::Ready(Err(error)),
            Err(None) => {
                this.arrival = None;
                Poll::Pending
            }
            Err(Some(at)) => {
                drop(wires);
                let sleep = this.arrival.get_or_insert_with(|| Box::pin(sleep_until(at)));
                sleep.as_mut().reset(at);
                if sleep.as_mut().poll(context).is_ready() {
                    context.waker().wake_by_ref();
                }
                Poll::Pending
            }
        }
    }
}

impl AsyncWrite for SimulatedSocket {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let mut wires = self.network.lock();
        let wires = &mut *wires;
        let sent = Instant::now() + wires.delay();
        let Some(connection) = wires.connections.get_mut(&self.id) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let host = connection.host;
        if connection.reset {
            return Poll::Ready(Err(io::ErrorKind::ConnectionReset.into()));
        }
        let pipe = connection.pipe(self.way);
        if pipe.reader_closed || pipe.ended.is_some() {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        if pipe.queued >= wires.socket_buffer {
            pipe.writer = Some(context.waker().clone());
            return Poll::Pending;
        }
        let count = bytes.len().min(wires.socket_buffer - pipe.queued);
        let last = pipe.queue.back().map_or(sent, |(at, _)| *at);
        let at = last.max(sent);
        let at = if self.way == Direction::ToMember { wires.through(host, at, count) } else { at };
        let Some(connection) = wires.connections.get_mut(&self.id) else {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        };
        let pipe = connection.pipe(self.way);
        pipe.queue.push_back((at, Bytes::copy_from_slice(&bytes[..count])));
        pipe.queued += count;
        fingerprint::add((self.id, self.way, &bytes[..count]));
        if self.way == Direction::ToMember {
            wires.sent += count as u64;
        }
        if let Some(reader) = pipe.reader.take() {
            reader.wake();
        }
        if let (Direction::ToBroker, Some(tap)) = (self.way, &wires.tap) {
            tap.written(host, self.id, &bytes[..count]);
        }
        Poll::Ready(Ok(count))
    }

    /// A broker passes all parts of a reply at once, so its size is known here.
    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.way == Direction::ToMember && matches!(self.reply, Reply::None) {
            let build = |processor: &Processor| processor.build(parts.iter().map(|part| part.len()).sum());
            let work = self.network.lock().processor.as_ref().map(build);
            self.reply = work.map_or(Reply::Built, Reply::Building);
        }
        if let Reply::Building(work) = &mut self.reply {
            ready!(Pin::new(work).poll(context))?;
            self.reply = Reply::Built;
        }
        self.poll_write(context, parts.iter().find(|part| !part.is_empty()).map_or(&[], |part| part))
    }

    fn poll_flush(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.reply = Reply::None;
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.end();
        Poll::Ready(Ok(()))
    }
}

impl SimulatedSocket {
    /// Nothing more is written from this end.
    fn end(&self) {
        let mut wires = self.network.lock();
        let delay = wires.delay();
        if let Some(connection) = wires.connections.get_mut(&self.id) {
            let pipe = connection.pipe(self.way);
            let last = pipe.queue.back().map_or_else(Instant::now, |(at, _)| *at);
            pipe.ended.get_or_insert(last.max(Instant::now() + delay));
            pipe.wake();
        }
    }
}

impl Drop for SimulatedSocket {
    fn drop(&mut self) {
        self.end();
        let mut wires = self.network.lock();
        if let (Direction::ToBroker, Some(tap)) = (self.way, &wires.tap) {
            tap.closed(self.id);
        }
        let Some(connection) = wires.connections.get_mut(&self.id) else { return };
        connection.ends -= 1;
        if connection.ends == 0 {
            wires.connections.remove(&self.id);
            return;
        }
        let pipe = connection.pipe(self.way.back());
        pipe.reader_closed = true;
        pipe.queue.clear();
        pipe.queued = 0;
        pipe.wake();
    }
}
