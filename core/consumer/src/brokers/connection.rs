//! One socket and its codec: writes request frames and reads response frames.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use cursus_net::Socket;
use cursus_wire::{BrokerError, Command, ReplyError, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroize;

use super::buffers::Buffers;
use super::call::LinkContext;
use super::codec::{Codec, Correlation, Head, Response, parse};
use super::handshake::{Handshake, Refusal};
use super::liveness::Liveness;
use crate::health::Health;

pub(super) fn describe(error: &io::Error) -> String {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => "the broker closed the connection".to_owned(),
        io::ErrorKind::ConnectionRefused => "connection refused".to_owned(),
        _ => error.to_string(),
    }
}

/// Whether the peer closed the connection. A close with unread data arrives as a reset.
fn is_closed_by_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

/// A connection to a broker. Its read methods are cancel safe: partial frames stay here.
pub(crate) struct Connection {
    pub(super) socket: Box<dyn Socket>,
    codec: Box<dyn Codec>,
    last_request_id: u64,
    /// Bytes read ahead, so that one read can return many small frames.
    staged: BytesMut,
    stage: usize,
    /// The frame being read.
    head: Option<Head>,
    /// Its payload so far. Allocated only when the caller asks for the payload, after it has reserved the memory.
    payload: Option<Vec<u8>>,
    has_received: bool,
    /// When backpressure stopped the reading, and for how long it has done so in total.
    paused_since: Option<Instant>,
    paused_for: Duration,
    /// When bytes last arrived, or reading last resumed.
    heard: Instant,
    liveness: Arc<Liveness>,
    request_timeout: Duration,
    buffers: Arc<Buffers>,
    handshake: Arc<Handshake>,
    health: Arc<Health>,
}

/// The size of the read-ahead buffer. The rest of a larger payload is read directly into its own buffer.
const STAGE: usize = 16 << 10;

/// The same for streams, of which there may be a thousand.
const SMALL_STAGE: usize = 2 << 10;

/// The least backpressure that can explain a disconnect. The broker's write timeout is configurable and unknown to clients.
/// A wrong guess only delays the report of a real failure until the reconnect fails.
const SIGNIFICANT_PAUSE: Duration = Duration::from_millis(100);

impl Connection {
    pub(super) fn new(socket: Box<dyn Socket>, codec: Box<dyn Codec>, context: &LinkContext) -> Self {
        Self {
            socket,
            codec,
            last_request_id: 0,
            staged: BytesMut::with_capacity(STAGE),
            stage: STAGE,
            head: None,
            payload: None,
            has_received: false,
            paused_since: None,
            paused_for: Duration::ZERO,
            heard: Instant::now(),
            liveness: Arc::default(),
            request_timeout: context.request_timeout,
            buffers: Arc::clone(&context.buffers),
            handshake: Arc::clone(&context.handshake),
            health: Arc::clone(&context.health),
        }
    }

    /// Assigns the next request id to a command, and returns the id and the frame.
    pub(super) fn encode(&mut self, command: &Command) -> Result<(u64, Bytes), BrokerError> {
        self.last_request_id += 1;
        Ok((self.last_request_id, self.codec.encode(command, self.last_request_id)?))
    }

    /// Writes a whole frame.
    pub(super) async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        self.socket.write_all(frame).await?;
        // TLS buffers its output.
        self.socket.flush().await
    }

    /// From now on little is read ahead.
    pub(super) fn stage_little(&mut self) {
        self.stage = SMALL_STAGE;
        self.staged = BytesMut::from(&self.staged[..]);
    }

    /// From now on those who wait for this connection hear of what comes.
    pub(super) fn tell(&mut self, liveness: &Arc<Liveness>) {
        self.liveness = Arc::clone(liveness);
        self.hear();
    }

    fn hear(&mut self) {
        self.heard = Instant::now();
        self.liveness.hear(self.heard);
    }

    /// Sends one request of the handshake and waits for its reply.
    pub(crate) async fn request<R: Request>(&mut self, request: R) -> Result<Result<R::Reply, ReplyError>, Refusal> {
        let (_, frame) = self.encode(&request.into()).map_err(|error| error.to_string())?;
        self.exchange(frame).await.map(parse)
    }

    /// Sends one frame of the handshake and waits for the response.
    pub(crate) async fn exchange(&mut self, frame: Bytes) -> Result<Response, Refusal> {
        let written = timeout(self.request_timeout, self.write(&frame)).await;
        // The frame may contain a token.
        if let Ok(mut frame) = frame.try_into_mut() {
            frame.zeroize();
        }
        let response = match written.map_err(|_| "the broker takes no requests".to_owned())? {
            Ok(()) => self.read_frame_within(self.request_timeout).await,
            Err(error) => Some(Err(error)),
        };
        let response = response.ok_or_else(|| Refusal::TimedOut("no answer in time".to_owned()))?;
        response.map_err(|error| match self.handshake.failed_first(&error) {
            Refusal::Passing(why) if is_closed_by_peer(&error) && !self.has_received => Refusal::ClosedSilently(why),
            refusal => refusal,
        })
    }

    /// When a request that was written at `written` times out. `None` while reading is paused.
    pub(super) fn deadline(&self, written: Instant, timeout: Duration) -> Option<Instant> {
        self.paused_since.is_none().then(|| self.heard.max(written) + timeout)
    }

    /// Records that a frame stays in the socket because of backpressure. Timeouts do not run until [`resume`](Self::resume).
    pub(super) fn pause(&mut self) {
        self.paused_since.get_or_insert_with(Instant::now);
        self.liveness.hold_up();
    }

    /// Restarts the timeouts.
    pub(super) fn resume(&mut self) {
        self.paused_for += self.paused_since.take().map_or(Duration::ZERO, |since| since.elapsed());
        self.hear();
    }

    /// Whether the broker probably closed the connection because of our backpressure, which is not a failure.
    pub(super) fn is_dropped_for_backpressure(&self, error: &io::Error) -> bool {
        let paused = self.paused_for + self.paused_since.map_or(Duration::ZERO, |since| since.elapsed());
        self.codec.broker_drops_slow_readers() && paused >= SIGNIFICANT_PAUSE && is_closed_by_peer(error)
    }

    /// Reads the next response. Returns `None` if no byte arrives for `silence`; a slow frame does not time out.
    pub(super) async fn read_frame_within(&mut self, silence: Duration) -> Option<io::Result<Response>> {
        self.resume();
        loop {
            let deadline = self.heard + silence;
            if let Ok(frame) = timeout_at(deadline, self.read_frame()).await {
                return Some(frame);
            }
            if self.heard + silence <= deadline {
                return None;
            }
        }
    }

    /// Waits for the header of the next response. Returns the same header until the response has been read.
    pub(super) async fn next_head(&mut self) -> io::Result<Head> {
        loop {
            match self.head {
                Some(head) if head.correlation == Correlation::Finished => {
                    let skipped = head.length.min(self.staged.len());
                    self.staged.advance(skipped);
                    self.head = (skipped < head.length).then_some(Head { length: head.length - skipped, ..head });
                    if self.head.is_some() {
                        self.stage().await?;
                    }
                }
                Some(head) => return Ok(head),
                None => {
                    self.head = self.codec.decode_head(&self.staged).map_err(|problem| self.corrupt(problem))?;
                    match self.head {
                        Some(head) => self.staged.advance(head.header_length),
                        None => self.stage().await?,
                    }
                }
            }
        }
    }

    /// Skips the rest of the current frame without allocating or decompressing it.
    pub(super) fn discard_frame(&mut self) {
        if let Some(head) = &mut self.head {
            head.correlation = Correlation::Finished;
            head.length -= self.payload.take().map_or(0, |payload| payload.len());
        }
    }

    async fn stage(&mut self) -> io::Result<()> {
        self.staged.reserve(self.stage);
        if self.socket.read_buf(&mut self.staged).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.has_received = true;
        self.hear();
        Ok(())
    }

    /// Reads the next response.
    pub(super) async fn read_frame(&mut self) -> io::Result<Response> {
        let head = self.next_head().await?;
        loop {
            let payload = self.payload.get_or_insert_with(|| {
                let mut payload = self.buffers.take(head.length);
                payload.put((&mut self.staged).take(head.length));
                payload
            });
            let missing = head.length - payload.len();
            if missing == 0 {
                break;
            }
            if self.socket.read_buf(&mut payload.limit(missing)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.hear();
        }
        self.head = None;
        let payload = self.buffers.lend(self.payload.take().unwrap_or_default());
        self.codec.decode_payload(payload, &self.buffers).map_err(|problem| self.corrupt(problem))
    }

    fn corrupt(&self, problem: String) -> io::Error {
        self.health.facts().corrupt_frames += 1;
        io::Error::new(io::ErrorKind::InvalidData, problem)
    }
}
