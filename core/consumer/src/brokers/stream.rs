//! A stream: a connection on which the broker pushes the records of one partition.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use cursus_wire::ReplyError;
use cursus_wire::command::Stream as Open;
use cursus_wire::reply::{StreamClose, StreamFrame};
use tokio::time::{Instant, sleep, timeout};

use super::address::Address;
use super::call::{CallError, LinkContext};
use super::codec::{Head, parse};
use super::connection::{Connection, describe};
use super::dialer::connect;

/// How long a stream may be silent. The broker gives a sign of life every 5 seconds, so this is three of them lost.
const SILENCE: Duration = Duration::from_secs(15);

/// After how long a stream is doubted: another connection is tried, and where the broker answers there, it is this one that is
/// dead. Half a sign of life late, so that there is time left in a session.
const DOUBTED: Duration = Duration::from_millis(7_500);

pub(crate) struct StreamAt {
    address: Address,
    context: Arc<LinkContext>,
    /// The connection died, and the broker is well.
    forgotten: Arc<AtomicBool>,
    /// The last one was given up before it had said anything: perhaps streams are slow to begin, and the next ones aren't doubted
    /// until one speaks.
    patient: Arc<AtomicBool>,
    /// How many signs of life have come since the last record began to.
    pub(crate) idle: Arc<AtomicU32>,
    /// One for each stream from that broker.
    _token: Arc<()>,
}

impl StreamAt {
    pub(super) fn new(address: Address, context: Arc<LinkContext>, patient: Arc<AtomicBool>, token: &Arc<()>) -> Self {
        let (forgotten, idle) = (Arc::default(), Arc::default());
        Self { address, context, forgotten, patient, idle, _token: Arc::clone(token) }
    }

    /// Whether the stream ended only because nothing came through its connection any more, while another one works.
    pub(crate) fn is_forgotten(&self) -> bool {
        self.forgotten.load(Ordering::Relaxed)
    }

    /// Connects and asks for the stream. Whether the broker agrees is told by the first frame.
    pub(crate) async fn open(&self, request: &Open) -> Result<Stream, CallError> {
        let started = Instant::now();
        let lost = |why: String| {
            let why = format!("{}: {why}", self.address);
            self.context.health.outage.record_failure(started, why.clone());
            CallError::Lost(why)
        };
        let mut connection = connect(&self.address, &self.context).await.map_err(lost)?;
        let (_, frame) = connection.encode(&request.clone().into()).map_err(CallError::Refused)?;
        match timeout(self.context.request_timeout, connection.write(&frame)).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return Err(lost(describe(&error))),
            Err(_) => return Err(lost("the broker takes no requests".to_owned())),
        }
        connection.stage_little();
        let (address, context) = (self.address.clone(), Arc::clone(&self.context));
        let (forgotten, patient) = (Arc::clone(&self.forgotten), Arc::clone(&self.patient));
        let doubted = !patient.load(Ordering::Relaxed);
        Ok(Stream { address, context, connection, spoken: false, doubted, forgotten, patient })
    }
}

/// An open stream. It ends when this is dropped.
pub(crate) struct Stream {
    address: Address,
    context: Arc<LinkContext>,
    connection: Connection,
    spoken: bool,
    doubted: bool,
    forgotten: Arc<AtomicBool>,
    patient: Arc<AtomicBool>,
}

impl Stream {
    /// Waits for the header of the next frame. Its payload stays in the socket until [`next`](Self::next) is called.
    pub(crate) async fn next_head(&mut self) -> Result<Head, CallError> {
        let (address, context) = (&self.address, &self.context);
        let another = async {
            sleep(DOUBTED).await;
            connect(address, context).await
        };
        let head = tokio::select! {
            biased;
            head = timeout(SILENCE, self.connection.next_head()) => head,
            Ok(_) = another, if self.doubted => {
                self.patient.store(!self.spoken, Ordering::Relaxed);
                self.forgotten.store(true, Ordering::Relaxed);
                return Err(self.lost("nothing comes through any more, and another connection works"));
            }
        };
        match head {
            Ok(Ok(head)) => {
                (self.spoken, self.doubted) = (true, true);
                self.patient.store(false, Ordering::Relaxed);
                self.connection.pause();
                Ok(head)
            }
            Ok(Err(error)) => Err(self.failed(&error)),
            Err(_) => Err(self.lost(&format!("no sign of life for {SILENCE:?}"))),
        }
    }

    /// The frame whose beginning was waited for.
    pub(crate) async fn next(&mut self) -> Result<StreamFrame, CallError> {
        let response = match self.connection.read_frame_within(self.context.request_timeout).await {
            Some(Ok(response)) => response,
            Some(Err(error)) => return Err(self.failed(&error)),
            None => return Err(self.lost("a frame never ended")),
        };
        let frame = parse::<StreamFrame>(response).map_err(|error| match error {
            ReplyError::Broker(error) => self.context.refused(&self.address, error),
            nonsense => self.context.corrupt(self.condemn(), nonsense),
        })?;
        Ok(match frame {
            StreamFrame::Close(close) => {
                StreamFrame::Close(StreamClose { reason: self.context.handshake.hide(&close.reason), ..close })
            }
            other => {
                self.context.health.outage.record_progress();
                other
            }
        })
    }

    /// Counts a frame that makes no sense. Returns who sent it.
    pub(crate) fn condemn(&self) -> &Address {
        self.context.health.corrupt_frame();
        &self.address
    }

    fn failed(&self, error: &io::Error) -> CallError {
        if self.connection.is_dropped_for_backpressure(error) {
            return CallError::Withdrawn(format!("{}: the broker closed the stream during backpressure", self.address));
        }
        self.lost(&describe(error))
    }

    fn lost(&self, why: &str) -> CallError {
        self.context.health.reconnect();
        CallError::Lost(format!("{}: {why}", self.address))
    }
}
