//! A stream: a connection on which the broker pushes the records of one partition.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use cursus_wire::ReplyError;
use cursus_wire::command::Fenced;
use cursus_wire::command::Stream as Open;
use cursus_wire::reply::{StreamClose, StreamFrame};
use tokio::time::{Instant, sleep, timeout};

use crate::address::Address;
use crate::transport::dial::{TransportContext, connect};
use crate::transport::error::{RequestError, describe};
use crate::transport::socket::{FramedSocket, Head, parse};

/// A stream fails after three missed keep-alives, which the broker sends every 5 seconds.
const IDLE_TIMEOUT: Duration = Duration::from_secs(15);

/// After this much silence a second connection is opened. If that succeeds, the stream's connection is considered dead.
pub(crate) const MAX_STREAM_SILENCE: Duration = Duration::from_millis(7_500);

/// Checks for a broker's silent streams whether it accepts new connections. Concurrent checks share one connection.
#[derive(Clone, Default)]
pub(in crate::transport) struct Reachability {
    last: Arc<tokio::sync::Mutex<Option<Check>>>,
}

#[derive(Clone, Copy)]
struct Check {
    ended: Instant,
    is_reachable: bool,
}

impl Reachability {
    async fn check(&self, address: &Address, context: &TransportContext) -> bool {
        let requested = Instant::now();
        let mut last = self.last.lock().await;
        if let Some(check) = *last
            && check.ended >= requested
        {
            return check.is_reachable;
        }

        let is_reachable = connect(address, context).await.is_ok();
        *last = Some(Check { ended: Instant::now(), is_reachable });
        is_reachable
    }
}

pub(crate) struct StreamPermit {
    address: Address,
    context: Arc<TransportContext>,
    /// The connection went silent although the broker is reachable.
    blackholed: Arc<AtomicBool>,
    /// The number of keep-alives since the last record.
    pub(crate) idle: Arc<AtomicU32>,
    /// While this reference exists, the stream counts towards `max_streams_per_broker`.
    token: Arc<Reachability>,
}

impl StreamPermit {
    pub(in crate::transport) fn new(
        address: Address,
        context: Arc<TransportContext>,
        token: &Arc<Reachability>,
    ) -> Self {
        Self { address, context, blackholed: Arc::default(), idle: Arc::default(), token: Arc::clone(token) }
    }

    /// Whether the stream ended because its connection went silent while the broker was reachable.
    pub(crate) fn is_blackholed(&self) -> bool {
        self.blackholed.load(Ordering::Relaxed)
    }

    /// Connects and sends the STREAM request. A rejection arrives as the first frame.
    pub(crate) async fn open(&self, request: &Fenced<Open>) -> Result<Stream, RequestError> {
        let started = Instant::now();
        let lost = |reason: String| {
            let reason = format!("{}: {reason}", self.address);
            self.context.health.broker_outage.record_failure(started, reason.clone());
            RequestError::Lost(reason)
        };

        let mut connection = connect(&self.address, &self.context).await.map_err(lost)?;
        let (_, frame) = connection.encode(&request.clone().into()).map_err(RequestError::Broker)?;
        match timeout(self.context.request_timeout, connection.write(&frame)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(lost(describe(&error))),
            Err(_) => return Err(lost("timed out writing the request".to_owned())),
        }
        connection.reduce_read_ahead();

        Ok(Stream {
            address: self.address.clone(),
            context: Arc::clone(&self.context),
            connection,
            reachability: Reachability::clone(&self.token),
            blackholed: Arc::clone(&self.blackholed),
        })
    }
}

/// An open stream. It ends when this is dropped.
pub(crate) struct Stream {
    address: Address,
    context: Arc<TransportContext>,
    connection: FramedSocket,
    reachability: Reachability,
    blackholed: Arc<AtomicBool>,
}

impl Stream {
    /// Waits for the header of the next frame. Its payload stays in the socket until [`next`](Self::next) is called.
    pub(crate) async fn next_head(&mut self) -> Result<Head, RequestError> {
        let probe = async {
            sleep(MAX_STREAM_SILENCE).await;
            self.reachability.check(&self.address, &self.context).await
        };
        let head = tokio::select! {
            biased;
            head = timeout(IDLE_TIMEOUT, self.connection.next_head()) => head,
            true = probe => {
                self.blackholed.store(true, Ordering::Relaxed);
                return Err(self.lost("the stream went silent although the broker accepts new connections"));
            }
        };
        match head {
            Ok(Ok(head)) => {
                self.connection.pause();
                Ok(head)
            }
            Ok(Err(error)) => Err(self.failed(&error)),
            Err(_) => Err(self.lost(&format!("no keep-alive for {IDLE_TIMEOUT:?}"))),
        }
    }

    /// Reads the frame whose header [`next_head`](Self::next_head) returned.
    pub(crate) async fn next(&mut self) -> Result<StreamFrame, RequestError> {
        let response = match self.connection.read_frame_within(self.context.request_timeout).await {
            Some(Ok(response)) => response,
            Some(Err(error)) => return Err(self.failed(&error)),
            None => return Err(self.lost("timed out in the middle of a frame")),
        };
        let frame = parse::<StreamFrame>(response).map_err(|error| match error {
            ReplyError::Broker(error) => self.context.on_error(&self.address, error),
            invalid => self.context.corrupt(self.poison(), invalid),
        })?;
        Ok(match frame {
            StreamFrame::Close(close) => {
                StreamFrame::Close(StreamClose { reason: self.context.handshake.redact(&close.reason), ..close })
            }
            other => {
                self.context.health.broker_outage.record_progress();
                other
            }
        })
    }

    /// Counts a malformed frame in the statistics. Returns the broker's address, for the caller's error message.
    pub(crate) fn poison(&self) -> &Address {
        self.context.health.corrupt_frame();
        &self.address
    }

    fn failed(&self, error: &io::Error) -> RequestError {
        if self.connection.is_dropped_for_backpressure(error) {
            return RequestError::Withdrawn(format!(
                "{}: the broker closed the stream after this consumer had paused reading from it (backpressure)",
                self.address
            ));
        }
        self.lost(&describe(error))
    }

    fn lost(&self, reason: &str) -> RequestError {
        self.context.health.reconnect();
        RequestError::Lost(format!("{}: {reason}", self.address))
    }
}
