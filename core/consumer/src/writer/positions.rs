//! Finds out which outputs of an input partition an output partition already has, for a run with `exactly_once`.
//!
//! A *probe* asks the broker for the producer's epoch. If that shows that the outputs to write may be stored, the
//! partition's [tail](super::tail) is read, because only a stored record proves that.

use std::sync::Arc;

use cursus_wire::command::{Message, Publish};
use cursus_wire::name::Text;
use cursus_wire::{BrokerError, Group, Meaning};
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use super::destination::{Destination, UNSUITABLE};
use super::requests::Writer;
use super::stamps::{Stamp, StoredOutputs, producer_id};
use super::tail::{SharedTail, TailSearch};
use crate::address::Address;
use crate::context::Context;
use crate::error::Result;
use crate::health::Operation;
use crate::log_identity::LogIdentity;
use crate::transport::{Connection, ConnectionWatch, Purpose, RequestError};
use crate::types::TopicPartition;

/// The errors that a broker calls permanent, although it gives them while leaders change.
const PASSING_ERRORS: [&str; 4] =
    ["broker_error", "partition_not_found", "PARTITION_LEADER_FENCED", "principal_quota_exceeded"];

/// The writer of one assignment of an input partition.
pub(crate) struct Producer {
    group: Group,
    input: TopicPartition,
    id: OnceCell<Arc<str>>,
}

impl Producer {
    pub(crate) fn new(group: Group, input: TopicPartition) -> Self {
        Self { group, input, id: OnceCell::new() }
    }

    async fn id(&self, cx: &Context) -> Result<&Arc<str>, RequestError> {
        let look_up = || async {
            let definition = cx.negotiator.protocol().topic_definition(&cx.pool, &self.input.topic).await;
            // The error concerns the input topic, so it must not count as a denial of the output topic.
            let definition = definition.map_err(|error| RequestError::Unsent(error.to_string()))?;
            Ok(producer_id(&self.group, &self.input, definition.as_ref().map(LogIdentity::of)).into())
        };
        self.id.get_or_try_init(look_up).await
    }
}

pub(crate) struct PositionRequest {
    pub(crate) producer: Arc<Producer>,
    pub(crate) partition: u32,
    /// The offset of the first input whose outputs the run has to write.
    pub(crate) from: u64,
    pub(crate) tail: Arc<SharedTail>,
}

/// A producer's state in one output partition.
pub(crate) struct Position {
    pub(crate) producer_id: Arc<str>,
    /// The epoch of its last output, unless the producer is new there.
    pub(crate) epoch: Option<i64>,
    /// The outputs that were found in the log, of the requested input and later ones.
    pub(crate) stored: StoredOutputs,
    pub(crate) probed_on: ConnectionWatch,
}

impl Writer {
    pub(crate) async fn find_position(
        cx: Arc<Context>,
        destination: Destination,
        request: PositionRequest,
    ) -> Result<Position> {
        let operation = Operation::Outputs(destination.topic.clone(), Some(request.partition));
        let writer = Self { cx, destination, operation };
        let mut retries = writer.retries();
        loop {
            let requested = Instant::now();
            match writer.try_position(&request).await {
                Ok(position) => return Ok(position),
                Err(error) => writer.on_error(&error, requested, &mut retries, None)?,
            }
            sleep(retries.backoff.next()).await;
        }
    }

    async fn try_position(&self, request: &PositionRequest) -> Result<Position, RequestError> {
        let producer_id = request.producer.id(&self.cx).await?.clone();
        let route = self.find_route().await?;
        let ask = async |leader: &Address| {
            let turn = self.cx.write_routes.take_probe_turn(leader).await;
            let connection = self.cx.pool.control(leader, Purpose::Positions);
            let epoch = self.probe(&connection, request.partition, &producer_id).await?;
            drop(turn);

            let mut stored = StoredOutputs::new();
            if let Some(epoch) = epoch
                && epoch >= Stamp::before(request.from).epoch
            {
                let partition = TopicPartition::new(self.destination.topic.clone(), request.partition);
                let search = TailSearch { cx: &self.cx, leader, partition, group: &request.producer.group };
                stored = search.find(&request.tail, &producer_id, request.from, epoch).await?;
            }
            Ok(Position { producer_id: producer_id.clone(), epoch, stored, probed_on: connection.watch() })
        };

        let result = match self.leader(&route, request.partition) {
            Ok(leader) => self.unless_replaced(request.partition, leader, ask(leader)).await,
            Err(error) => Err(error),
        };
        if result.is_err() {
            route.doubt();
        }
        result
    }

    /// Sends a record that no state of the producer accepts, so that the error tells the state.
    async fn probe(&self, leader: &Connection, partition: u32, producer_id: &str) -> Result<Option<i64>, RequestError> {
        let text = |word| Text::new(word).expect("a word without spaces");
        let request = Publish {
            topic: self.destination.topic.clone(),
            acks: Some(text("all")),
            producer_id: text(producer_id),
            partition: Some(partition),
            key: None,
            sequence: Some(2),
            epoch: Some(-1),
            is_idempotent: Some(text("true")),
            message: Message("probe".to_owned()),
        };
        let answer = match leader.call_for_writes(&request).await {
            Ok(_) => "OK".to_owned(),
            Err(RequestError::Broker(error)) => match read_answer(&error) {
                Answer::Position(epoch) => return Ok(epoch),
                Answer::Temporary => return Err(self.verify(RequestError::Broker(error), leader.address()).await),
                Answer::Unknown => error.to_string(),
            },
            Err(error) => return Err(error),
        };
        let reason = format!(
            "{} cannot tell which outputs it has, because the broker's answer to a probe is unknown ({answer}): upgrade \
             this library, or turn that option off",
            self.cx.settings.spelled("exactly_once")
        );
        Err(RequestError::Broker(BrokerError::new(UNSUITABLE).with("reason", reason)))
    }
}

#[derive(Debug, PartialEq, Eq)]
enum Answer {
    Position(Option<i64>),
    /// The request did not reach the producer's state. The writer's usual rules decide whether to retry it.
    Temporary,
    Unknown,
}

fn read_answer(error: &BrokerError) -> Answer {
    let reason = error.field("reason").unwrap_or_default();
    if let Some((_, rest)) = reason.split_once("stale_producer_epoch ") {
        let current = rest.split(' ').find_map(|word| word.strip_prefix("current=")?.parse().ok());
        return current.map_or(Answer::Unknown, |epoch| Answer::Position(Some(epoch)));
    }
    if reason.contains("idempotency error: first message for producer") {
        return Answer::Position(None);
    }

    let concerns_producer = ["idempoten", "producer"].iter().any(|word| reason.contains(word));
    match error.meaning() {
        _ if concerns_producer => Answer::Unknown,
        Meaning::Transient | Meaning::NotLeader(_) | Meaning::TopicNotFound => Answer::Temporary,
        Meaning::Unauthorized | Meaning::Unauthenticated => Answer::Temporary,
        _ if PASSING_ERRORS.contains(&error.code.as_str()) => Answer::Temporary,
        _ => Answer::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_two_known_answers_are_positions() {
        for (text, expected) in [
            (
                r#"broker_error reason="acks=1 publish failed: stale_producer_epoch producer=p current=9 got=-1""#,
                Answer::Position(Some(9)),
            ),
            (
                r#"broker_error reason="idempotency error: first message for producer p must have seqNum 1, got 2""#,
                Answer::Position(None),
            ),
            (r#"broker_error reason="stale_producer_epoch producer=p now=9""#, Answer::Unknown),
            (r#"broker_error reason="idempotency gap for producer p: expected 1, got 2""#, Answer::Unknown),
            ("invalid_epoch", Answer::Unknown),
            (r#"broker_error reason="partition metadata not found""#, Answer::Temporary),
            ("insufficient_in_sync_replicas current=1 required=2", Answer::Temporary),
            ("NOT_PARTITION_LEADER outcome=not_accepted", Answer::Temporary),
        ] {
            let error = BrokerError::parse(&format!("ERROR: {text}")).unwrap().unwrap();
            assert_eq!(read_answer(&error), expected, "{text}");
        }
    }
}
