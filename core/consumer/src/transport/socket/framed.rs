//! One socket and its codec: writes request frames and reads response frames.

use std::future::poll_fn;
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use cursus_net::Socket;
use cursus_wire::{BrokerError, Command, Meaning, ReplyError, Request};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{Instant, timeout, timeout_at};
use zeroize::Zeroize;

use super::buffer_pool::BufferPool;
use super::codec::{Codec, Correlation, Head, Response, parse};
use super::liveness::Liveness;
use super::outbox::Outbox;
use crate::health::Health;
use crate::transport::handshake::{Handshake, HandshakeError};

/// Whether the peer closed the connection. A close with unread data arrives as a reset.
fn is_closed_by_peer(error: &io::Error) -> bool {
    use io::ErrorKind::{BrokenPipe, ConnectionAborted, ConnectionReset, UnexpectedEof};
    matches!(error.kind(), UnexpectedEof | ConnectionReset | ConnectionAborted | BrokenPipe)
}

/// Waits for bytes, and writes the outbox meanwhile.
async fn read(socket: &mut Box<dyn Socket>, outbox: &mut Outbox, buffer: &mut impl BufMut) -> io::Result<usize> {
    poll_fn(|context| {
        outbox.send(socket, context)?;
        pin!(socket.read_buf(buffer)).poll(context)
    })
    .await
}

/// A connection to a broker. Its read methods are cancel safe: a partly read frame is kept in this struct for the next
/// call.
pub(crate) struct FramedSocket {
    pub(super) socket: Box<dyn Socket>,
    codec: Box<dyn Codec>,
    last_request_id: u64,
    outbox: Outbox,
    /// Bytes read ahead, so that one read can return many small frames.
    read_ahead: BytesMut,
    stage: usize,
    /// The frame being read.
    head: Option<Head>,
    /// The part of the current frame's payload that has been read. Allocated only when the caller asks for the payload,
    /// after it has reserved the memory.
    payload: Option<Vec<u8>>,
    has_received: bool,
    /// When reading stopped because the consumer's buffer is full (backpressure). `paused_for` is the total time of
    /// earlier pauses.
    paused_since: Option<Instant>,
    paused_for: Duration,
    /// When bytes last arrived, or reading last resumed.
    last_activity: Instant,
    liveness: Arc<Liveness>,
    request_timeout: Duration,
    buffers: Arc<BufferPool>,
    handshake: Arc<Handshake>,
    health: Arc<Health>,
}

/// The size of the read-ahead buffer. The rest of a larger payload is read directly into its own buffer.
const READ_AHEAD: usize = 16 << 10;

/// The read-ahead size for streams. It is small because a consumer may have a thousand streams.
const STREAM_READ_AHEAD: usize = 2 << 10;

/// If reading was paused for at least this long, a disconnect is attributed to the broker's write timeout instead of
/// counting as a failure. The value is a guess, because that timeout is configurable and unknown to clients. A wrong
/// guess only delays the report of a real failure until the reconnect fails.
const SIGNIFICANT_PAUSE: Duration = Duration::from_millis(100);

impl FramedSocket {
    pub(in crate::transport) fn new(
        socket: Box<dyn Socket>,
        codec: Box<dyn Codec>,
        request_timeout: Duration,
        buffers: Arc<BufferPool>,
        handshake: Arc<Handshake>,
        health: Arc<Health>,
    ) -> Self {
        Self {
            socket,
            codec,
            last_request_id: 0,
            outbox: Outbox::default(),
            read_ahead: BytesMut::with_capacity(READ_AHEAD),
            stage: READ_AHEAD,
            head: None,
            payload: None,
            has_received: false,
            paused_since: None,
            paused_for: Duration::ZERO,
            last_activity: Instant::now(),
            liveness: Arc::default(),
            request_timeout,
            buffers,
            handshake,
            health,
        }
    }

    /// Assigns the next request id to a command, and returns the id and the frame.
    pub(in crate::transport) fn encode(&mut self, command: &Command) -> Result<(u64, Bytes), BrokerError> {
        self.last_request_id += 1;
        let frame = self.codec.encode(command, self.last_request_id)?;
        Ok((self.last_request_id, frame))
    }

    /// Writes a whole frame.
    pub(in crate::transport) async fn write(&mut self, frame: &[u8]) -> io::Result<()> {
        self.socket.write_all(frame).await?;
        // Flush, because a TLS stream buffers what is written to it.
        self.socket.flush().await
    }

    /// Writes as much of a frame as the socket accepts at once. The rest is written while responses are read.
    pub(in crate::transport) async fn enqueue(&mut self, frame: Bytes) -> io::Result<()> {
        self.outbox.push(frame);
        poll_fn(|context| Poll::Ready(self.outbox.send(&mut self.socket, context))).await
    }

    /// Ends the connection in an orderly way, unless that would wait for a broker that is not reading.
    pub(in crate::transport) async fn shut_down(&mut self) {
        if !self.outbox.is_blocked() {
            let _ = timeout(self.request_timeout, self.socket.shutdown()).await;
        }
    }

    pub(in crate::transport) fn reduce_read_ahead(&mut self) {
        self.stage = STREAM_READ_AHEAD;
        self.read_ahead = BytesMut::from(&self.read_ahead[..]);
    }

    /// Reports all further activity on the socket to `liveness`.
    pub(in crate::transport) fn report_to(&mut self, liveness: &Arc<Liveness>) {
        self.liveness = Arc::clone(liveness);
        self.record_activity();
    }

    fn record_activity(&mut self) {
        self.last_activity = Instant::now();
        self.liveness.record_activity(self.last_activity);
    }

    /// Sends AUTH if credentials are configured. If the broker rejects it, `diagnose` can return another cause than
    /// wrong credentials, such as a compression mismatch.
    pub(crate) async fn authenticate(
        &mut self,
        diagnose: impl Fn(&BrokerError) -> Option<HandshakeError>,
    ) -> Result<(), HandshakeError> {
        let Some(request) = self.handshake.auth_request().await else { return Ok(()) };
        match self.request(request?).await? {
            Ok(_) => Ok(()),
            Err(ReplyError::Broker(error)) if error.meaning() != Meaning::Transient => {
                Err(diagnose(&error).unwrap_or_else(|| HandshakeError::Settings(self.handshake.unauthenticated(error))))
            }
            Err(error) => Err(HandshakeError::Retryable(self.handshake.describe_reply(error))),
        }
    }

    /// Sends one request of the handshake and waits for its reply.
    pub(crate) async fn request<R: Request>(
        &mut self,
        request: R,
    ) -> Result<Result<R::Reply, ReplyError>, HandshakeError> {
        let (_, frame) = self.encode(&request.into()).map_err(|error| error.to_string())?;
        self.exchange(frame).await.map(parse)
    }

    /// Sends one frame of the handshake and waits for the response.
    pub(crate) async fn exchange(&mut self, frame: Bytes) -> Result<Response, HandshakeError> {
        let written = timeout(self.request_timeout, self.write(&frame)).await;
        // Zeroize the frame, because it may contain an authentication token.
        if let Ok(mut frame) = frame.try_into_mut() {
            frame.zeroize();
        }

        let response = match written.map_err(|_| "timed out writing the request".to_owned())? {
            Ok(()) => self.read_frame_within(self.request_timeout).await,
            Err(error) => Some(Err(error)),
        };
        let response =
            response.ok_or_else(|| HandshakeError::TimedOut("timed out waiting for a response".to_owned()))?;
        response.map_err(|error| match self.handshake.diagnose(&error) {
            HandshakeError::Retryable(reason) if is_closed_by_peer(&error) && !self.has_received => {
                HandshakeError::ClosedSilently(reason)
            }
            other => other,
        })
    }

    /// When a request that was written at `written` times out: `timeout` after the write or the connection's last
    /// activity, whichever is later. `None` while reading is paused.
    pub(in crate::transport) fn deadline(&self, written: Instant, timeout: Duration) -> Option<Instant> {
        let written = written.max(self.outbox.last_progress.unwrap_or(written));
        self.paused_since.is_none().then(|| self.last_activity.max(written) + timeout)
    }

    /// Records that a frame stays in the socket because of backpressure. Timeouts do not run until [`resume`](Self::resume).
    pub(in crate::transport) fn pause(&mut self) {
        self.paused_since.get_or_insert_with(Instant::now);
        self.liveness.pause();
    }

    /// Records that reading has resumed after backpressure, and restarts the response timeouts.
    pub(in crate::transport) fn resume(&mut self) {
        if let Some(since) = self.paused_since.take() {
            self.paused_for += since.elapsed();
        }
        self.record_activity();
    }

    /// Whether the broker probably closed the connection because of our backpressure, which is not a failure.
    pub(in crate::transport) fn is_dropped_for_backpressure(&self, error: &io::Error) -> bool {
        let paused = self.paused_for + self.paused_since.map_or(Duration::ZERO, |since| since.elapsed());
        self.codec.broker_drops_slow_readers() && paused >= SIGNIFICANT_PAUSE && is_closed_by_peer(error)
    }

    /// Reads the next response. Returns `None` if no byte arrives for `silence`; a slow frame does not time out.
    pub(in crate::transport) async fn read_frame_within(&mut self, silence: Duration) -> Option<io::Result<Response>> {
        self.resume();
        loop {
            let deadline = self.last_activity + silence;
            if let Ok(frame) = timeout_at(deadline, self.read_frame()).await {
                return Some(frame);
            }
            if self.last_activity + silence <= deadline {
                return None;
            }
        }
    }

    /// Waits for the header of the next response. Returns the same header until the response has been read.
    pub(in crate::transport) async fn next_head(&mut self) -> io::Result<Head> {
        loop {
            match self.head {
                Some(head) if head.correlation == Correlation::Finished => {
                    let skipped = head.length.min(self.read_ahead.len());
                    self.read_ahead.advance(skipped);
                    if skipped < head.length {
                        self.head = Some(Head { length: head.length - skipped, ..head });
                        self.stage().await?;
                    } else {
                        self.head = None;
                    }
                }
                Some(head) => return Ok(head),
                None => {
                    self.head = self.codec.decode_head(&self.read_ahead).map_err(|problem| self.corrupt(problem))?;
                    match self.head {
                        Some(head) => self.read_ahead.advance(head.header_length),
                        None => self.stage().await?,
                    }
                }
            }
        }
    }

    /// Skips the rest of the current frame without allocating or decompressing it.
    pub(in crate::transport) fn discard_frame(&mut self) {
        if let Some(head) = &mut self.head {
            head.correlation = Correlation::Finished;
            if let Some(payload) = self.payload.take() {
                head.length -= payload.len();
            }
        }
    }

    async fn stage(&mut self) -> io::Result<()> {
        self.read_ahead.reserve(self.stage);
        if read(&mut self.socket, &mut self.outbox, &mut self.read_ahead).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.has_received = true;
        self.record_activity();
        Ok(())
    }

    /// Reads the next response.
    pub(in crate::transport) async fn read_frame(&mut self) -> io::Result<Response> {
        let head = self.next_head().await?;
        loop {
            let payload = self.payload.get_or_insert_with(|| {
                let mut payload = self.buffers.take(head.length);
                payload.put((&mut self.read_ahead).take(head.length));
                payload
            });
            let missing = head.length - payload.len();
            if missing == 0 {
                break;
            }
            if read(&mut self.socket, &mut self.outbox, &mut payload.limit(missing)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.record_activity();
        }

        self.head = None;
        let payload = self.buffers.lend(self.payload.take().unwrap_or_default());
        self.codec.decode_payload(payload, &self.buffers).map_err(|problem| self.corrupt(problem))
    }

    fn corrupt(&self, problem: String) -> io::Error {
        self.health.status().corrupt_frames += 1;
        io::Error::new(io::ErrorKind::InvalidData, problem)
    }
}
