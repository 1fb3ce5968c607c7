//! The responses to a `TopicMember`'s requests, and the events that it sends to the topic's other components.

use std::collections::BTreeSet;

use tokio::time::Instant;

use crate::error::Error;
use crate::group::{Input, lookup::JoinError};
use crate::offsets::{MemberGeneration, ResetError, StartOffsets};
use crate::transport::RequestError;
use crate::types::{OffsetMap, TopicPartition};

/// The result of something that a `TopicMember` has started. A `ticket` is the state machine's number for the request,
/// which identifies outdated responses.
pub(crate) enum Response {
    /// A join, sync, leave or backoff has ended.
    Request {
        ticket: u64,
        result: Result<Input, JoinError>,
    },
    /// The lookup before a join has found a multi-topic group.
    MultiTopic {
        ticket: u64,
    },
    Heartbeat {
        sender: MemberGeneration,
        result: Result<(), RequestError>,
    },
    Starts {
        ticket: u64,
        result: Result<StartOffsets, ResetError>,
    },
    FetchersStopped,
    FinalCommitsEnded,
    /// The check for added partitions has ended, with the fatal error if it found any.
    PartitionsChecked(Option<Error>),
}

/// A notification from a `TopicMember` to the topic's other components, which fetch, commit and look up metadata.
pub(crate) enum Event {
    /// Check that the topic exists, then call [`on_located`](super::TopicMember::on_located) with this ticket.
    Locate(u64),
    /// The coordinator does not know the topic. Find out whether it has been deleted.
    TopicDenied,
    /// Partitions were added to the assignment and can be fetched. The set holds those that have no start offset yet.
    Assigned(BTreeSet<u32>),
    /// Delivery of these partitions has stopped. Commit and release them by the deadline.
    Revoke(BTreeSet<TopicPartition>, Instant),
    /// The assignment has ended. Stop its fetchers and call [`await_fetchers`](super::TopicMember::await_fetchers).
    Lost,
    /// The membership has ended, so any pending revocations must be discarded.
    Evicted,
    /// The membership was resumed after a lost connection, so the committed offsets may have changed.
    Resumed,
    /// These processed offsets can no longer be committed.
    Uncommitted(OffsetMap),
    Failed(Error),
}
