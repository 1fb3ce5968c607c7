//! The application's requests to the engine, and their fan-out to the per-topic `Session`s.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cursus_wire::Topic;
use futures_util::future::{BoxFuture, TryFuture, TryJoinAll, join_all, try_join_all};
use tokio::{sync::oneshot, time::Instant};

use super::{session::Session, sessions::Sessions};
use crate::batch::{AssignmentEpoch, FencedOffsets};
use crate::error::{Error, ErrorKind, Result};
use crate::group::{TopicMember, member::Identity};
use crate::offsets::{CommitResponder, Exhausted, MayLag, Peers, Position, QueryClient, commit_channel};
use crate::types::{GroupDescription, LogBounds, OffsetMap, TopicPartition, take_topic};
use crate::writer::{Destination, Position as OutputPosition, PositionRequest, Source, TopicFacts, Writer};
use crate::{address::Address, context::Context, health::Operation};

pub(crate) type Responder<T> = oneshot::Sender<Result<T>>;

/// A request from the application to the engine. While closing, the engine drops every message except `Close`, and a
/// caller that waits for a response gets `ErrorKind::Closed`.
pub(crate) enum Message {
    Start,
    Commit(CommitRequest),
    /// A run has given up on records, which should not wait for the commit interval.
    CommitSoon,
    Query(Query),
    /// A manual assignment, with optional start offsets.
    Assign(BTreeMap<TopicPartition, Option<u64>>),
    /// A partition's position has changed, so its fetcher must restart.
    Moved(TopicPartition, AssignmentEpoch),
    /// A broker has reported that a log ends at this offset, before the position.
    ShortLog(TopicPartition, Address, u64),
    /// The application has changed the subscription. The engine reads the new one from the delivery state.
    Subscribed,
    /// The application polls again after a poll timeout.
    Rejoin,
    /// A run has found a fatal error.
    Fail(Error),
    Close(Instant),
}

pub(crate) struct CommitRequest {
    pub(crate) offsets: FencedOffsets,
    pub(crate) may_lag: MayLag,
    /// No higher offset had been submitted when the application made this commit.
    pub(crate) was_in_order: bool,
    pub(crate) deadline: Option<Instant>,
    pub(crate) responder: CommitResponder,
}

pub(crate) enum Query {
    Committed(TopicPartition, Responder<Option<u64>>),
    Bounds(BTreeSet<TopicPartition>, Responder<BTreeMap<TopicPartition, LogBounds>>),
    /// The lag from these positions, for a caller with this deadline.
    Lag(BTreeMap<TopicPartition, Position>, Option<Instant>, Responder<OffsetMap>),
    Partitions(Topic, Responder<Vec<TopicPartition>>),
    Group(Option<Instant>, Responder<GroupDescription>),
    /// The partitions that have no record after these fetch positions, as far as probes show by the deadline.
    Exhausted(OffsetMap, Instant, Responder<BTreeMap<TopicPartition, Exhausted>>),
    /// The unfinished partitions of the consumer's groups that it does not have.
    Peers(Responder<Peers>),
    /// Whether any commit is queued or in flight.
    HasPendingCommits(Responder<bool>),
    /// Checks that a run can write to a topic.
    CheckDestination(Destination, Responder<TopicFacts>),
    /// Finds out which outputs of an input partition an output partition has.
    OutputPosition(Destination, PositionRequest, Responder<OutputPosition>),
    /// Writes dead letters or outputs.
    Write(Destination, Box<dyn Source>, Responder<()>),
}

impl CommitRequest {
    /// Queues one commit per topic. If there are several, the returned future combines their results.
    pub(super) fn fan_out(mut self, cx: &Arc<Context>, sessions: &mut Sessions) -> Option<BoxFuture<'static, ()>> {
        if let Err(stale) = cx.delivery.offsets.check_and_mark_submitted(&self.offsets) {
            (self.responder)(Err(stale));
            return None;
        }

        let mut results = Vec::new();
        for id in sessions.ids() {
            let offsets = take_topic(&mut self.offsets, sessions.topic(id));
            let is_only_topic = self.offsets.is_empty() && results.is_empty();
            if is_only_topic {
                sessions.update(id, |session| {
                    session.committer.commit(offsets, self.may_lag, self.was_in_order, self.deadline, self.responder);
                });
                return None;
            }
            if !offsets.is_empty() {
                let (responder, result) = commit_channel();
                sessions.update(id, |session| {
                    session.committer.commit(
                        offsets,
                        self.may_lag.clone(),
                        self.was_in_order,
                        self.deadline,
                        responder,
                    );
                });
                results.push(result);
            }
        }

        let cx = cx.clone();
        Some(Box::pin(async move {
            let closed = |_| Err(cx.delivery.lifecycle.closed_error());
            let results: Vec<_> =
                join_all(results).await.into_iter().map(|result| result.unwrap_or_else(closed)).collect();
            (self.responder)(combine(&results));
        }))
    }
}

/// Combines the results of several topics' commits into the first error, if any. `TimedOut` promises that nothing was
/// sent, so it is returned only if every topic timed out. A mix of timeouts and successes becomes
/// `CommitOutcomeUnknown`.
fn combine(results: &[Result<()>]) -> Result<()> {
    let errors: Vec<_> = results.iter().filter_map(|result| result.as_ref().err()).collect();
    if let Some(error) = errors.iter().find(|error| error.kind() != ErrorKind::TimedOut) {
        return Err(Error::clone(error));
    }
    let Some(timed_out) = errors.first() else { return Ok(()) };

    let late = errors.len();
    let all = results.len();
    if late == all {
        return Err(Error::clone(timed_out));
    }
    let message = format!(
        "the commit was applied in part: the offsets of {late} of its {all} topics could not be sent in time. Commit again"
    );
    Err(Error::new(ErrorKind::CommitOutcomeUnknown, message))
}

impl Query {
    /// Returns the future that answers the query. The future does not borrow `sessions`, and may outlive them.
    pub(super) fn run(self, cx: &Arc<Context>, sessions: &Sessions, describable: Result<()>) -> BoxFuture<'static, ()> {
        let members: BTreeMap<_, _> = sessions.values().map(|Session { member, .. }| (&member.topic, member)).collect();
        let client = |partition: &TopicPartition| -> Result<QueryClient> {
            members.get(&partition.topic).map(|member| member.queries()).ok_or_else(|| {
                let message = format!("{partition} belongs to a topic that was unsubscribed: subscribe to it first");
                Error::new(ErrorKind::InvalidArgument, message)
            })
        };
        match self {
            Self::Committed(partition, responder) => {
                let client = client(&partition);
                respond(cx, responder, async move {
                    let client = client?;
                    client.retry("the committed offsets", || client.committed(partition.partition)).await
                })
            }
            Self::Bounds(partitions, responder) => {
                let partitions = Vec::from_iter(partitions);
                let queries = partitions.chunk_by(|a, b| a.topic == b.topic).map(|chunk| {
                    let client = client(&chunk[0])?;
                    let partitions = chunk.iter().cloned().collect();
                    Ok(async move { client.retry("the watermarks", || client.bounds(&partitions)).await })
                });
                let queries: Result<Vec<_>> = queries.collect();
                respond(cx, responder, async { Ok(try_join_all(queries?).await?.into_iter().flatten().collect()) })
            }
            Self::Lag(positions, deadline, responder) => {
                let queries = query_topics(&members, positions, |client, positions| async move {
                    client.retry("the lag", || client.lag(&positions, deadline)).await
                });
                respond(cx, responder, async { Ok(queries.await?.into_iter().flatten().collect()) })
            }
            Self::Partitions(topic, responder) => {
                // Use a temporary client, because the application may ask about a topic that it has not subscribed to.
                let client = Identity::new(cx, None).queries(cx, &topic);
                respond(cx, responder, async move { client.retry("the partitions", || client.partitions()).await })
            }
            Self::CheckDestination(destination, responder) => {
                respond(cx, responder, Writer::check(cx.clone(), destination))
            }
            Self::OutputPosition(destination, request, responder) => {
                respond(cx, responder, Writer::find_position(cx.clone(), destination, request))
            }
            Self::Write(destination, source, responder) => {
                respond(cx, responder, Writer::write(cx.clone(), destination, source))
            }
            Self::Exhausted(positions, deadline, responder) => {
                let queries = query_topics(&members, positions, |client, positions| async move {
                    client.retry("the watermarks", || client.exhausted(&positions, deadline)).await
                });
                respond(cx, responder, async { Ok(queries.await?.into_iter().flatten().collect()) })
            }
            Self::Peers(responder) => {
                let queries = try_join_all(sessions.values().filter_map(Session::check_peers));
                respond(cx, responder, async { Ok(queries.await?.into_iter().flatten().collect()) })
            }
            Self::HasPendingCommits(responder) => {
                let is_pending =
                    sessions.values().any(|session| !session.is_flushed() && !session.metadata.is_skipped());
                respond(cx, responder, std::future::ready(Ok(is_pending)))
            }
            Self::Group(deadline, responder) => {
                let clients: Vec<_> = sessions.values().map(|session| session.member.queries()).collect();
                respond(cx, responder, async move {
                    describable?;
                    describe_group(&clients, deadline).await
                })
            }
        }
    }
}

/// Starts a query for each topic that has any of the `positions`, and joins them.
fn query_topics<P, F: TryFuture>(
    members: &BTreeMap<&Topic, &TopicMember>,
    mut positions: BTreeMap<TopicPartition, P>,
    query: impl Fn(QueryClient, BTreeMap<TopicPartition, P>) -> F,
) -> TryJoinAll<F> {
    try_join_all(members.iter().filter_map(|(topic, member)| {
        let positions = take_topic(&mut positions, topic);
        if positions.is_empty() { None } else { Some(query(member.queries(), positions)) }
    }))
}

/// Describes the group of `clients`, or fails unless they are all in the same one.
async fn describe_group(clients: &[QueryClient], deadline: Option<Instant>) -> Result<GroupDescription> {
    if let Some(first) = clients.first()
        && clients.iter().all(|client| client.group == first.group)
    {
        return first.retry("the group description", || first.describe(clients, deadline)).await;
    }

    let groups: Vec<_> = clients.iter().map(|client| client.group.as_str()).collect();
    let problem = match groups.len() {
        0 => "this consumer is in no group, because it has no topic yet".to_owned(),
        count => format!("this consumer is in {count} groups, {}", groups.join(", ")),
    };
    let message = format!("{problem}: a group description needs exactly one");
    Err(Error::new(ErrorKind::InvalidState, message))
}

fn respond<T: Send + 'static>(
    cx: &Context,
    mut responder: Responder<T>,
    query: impl Future<Output = Result<T>> + Send + 'static,
) -> BoxFuture<'static, ()> {
    let health = Arc::clone(&cx.health);
    Box::pin(async move {
        tokio::select! {
            biased;
            // Dropping the query withdraws its unsent requests.
            () = responder.closed() => {}
            result = query => drop(responder.send(result)),
        }
        health.cancelled(&Operation::Query);
    })
}

#[cfg(test)]
mod tests {
    use super::ErrorKind::{CommitOutcomeUnknown as Unknown, Rebalancing, TimedOut};
    use super::*;

    #[test]
    fn a_commit_of_several_topics_times_out_only_if_all_of_them_do() {
        let failed = |kind| Err(Error::new(kind, ""));
        for (other, expected) in [
            (Ok(()), Unknown),
            (failed(Unknown), Unknown),
            (failed(Rebalancing), Rebalancing),
            (failed(TimedOut), TimedOut),
        ] {
            assert_eq!(combine(&[failed(TimedOut), other]).unwrap_err().kind(), expected);
        }
    }
}
