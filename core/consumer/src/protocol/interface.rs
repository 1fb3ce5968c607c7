//! The operations that each wire version implements in its own way.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_net::BoxFuture;
use cursus_wire::command::{BatchCommit, FetchOffsets};
use cursus_wire::publish::{NewEvent, PublishEvents};
use cursus_wire::reply::{BatchCommitted, Bounds, Offset, StreamClose, TopicDefinition};
use cursus_wire::{Group, Topic};

use super::fencing::Fencing;
use super::prober::{Prober, RangeSearch};
use crate::error::Error;
use crate::transport::{
    Connection, ConnectionPool, Coordinator, Dialer, FramedSocket, HandshakeError, Precondition, RequestError,
};

/// The future that a `Protocol` method returns if it may send requests to a broker.
pub(super) type Call<'a, T> = BoxFuture<'a, Result<T, RequestError>>;

/// The adapter for one wire version. It is called per request or per fetcher, never per record.
pub(crate) trait Protocol: Send + Sync {
    /// Dials, and performs the handshake: negotiation, authentication and the check of `required_features`.
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<FramedSocket, HandshakeError>>;

    fn limits(&self) -> Limits;

    /// Whether a restarted coordinator reports that it is recovering, instead of reporting its groups as missing.
    fn reports_recovery(&self) -> bool;

    /// Whether another broker takes over the groups of a coordinator that is down.
    fn replaces_coordinators(&self) -> bool;

    /// Whether deleting or truncating a topic deletes its groups that have no members. A consumer whose membership has
    /// ended must then discard its uncommitted offsets, because they may refer to a deleted log.
    fn deletes_empty_groups(&self) -> bool;

    /// Whether brokers may have cooperative and multi-topic groups.
    fn has_group_kinds(&self) -> bool;

    /// Whether a classic group without members can take on added partitions, as far as is known.
    fn extends_groups(&self) -> bool;

    /// Gives an existing classic group without members the partitions that its topic has gained.
    fn extend_group<'a>(&'a self, coordinator: &'a Coordinator, topic: &'a Topic) -> Call<'a, ()>;

    /// Whether the leader asks the coordinator of the named group before every read. A read under the consumer's real
    /// group would then jump ahead to a higher committed offset, and fail while a transaction commits offsets.
    /// Otherwise the committed offset only overrides the first requested offset on a connection.
    fn reads_consult_coordinator(&self) -> bool;

    /// Whether the broker stores all of a group's offsets again for each commit request, however few it changes.
    fn commits_store_snapshots(&self) -> bool;

    /// Classifies the frame that closed a stream.
    fn stream_end(&self, close: &StreamClose) -> StreamEnd;

    /// Commits any number of partitions. `precondition` is checked just before each request is written.
    fn commit<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: BatchCommit,
        fencing: &'a Fencing,
        precondition: &'a Arc<Precondition>,
    ) -> BoxFuture<'a, CommitOutcome>;

    /// How long the metadata of `event` may be, for it to be published.
    fn metadata_room(&self, topic: &Topic, event: &NewEvent) -> usize;

    /// Appends a batch, and returns once it is as durable as the brokers can make it. It tries `acks` first, and returns
    /// the level that the broker has accepted.
    fn publish<'a>(&'a self, leader: &'a Connection, batch: PublishEvents, acks: Acks) -> Call<'a, Acks>;

    /// Returns the committed offset in a FETCH_OFFSET reply. `None` can be wrong, because some brokers report "never
    /// committed" as offset 0. Confirm it with [`missed_commits`](Self::missed_commits) before skipping records because
    /// of it.
    fn committed(&self, reply: Offset) -> Option<u64>;

    /// Fetches the committed offsets of any number of partitions together, where 0 can also mean "never committed". It
    /// leaves out the partitions that the caller must ask for one by one, which may be all.
    fn list_committed<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: FetchOffsets,
    ) -> Call<'a, BTreeMap<u32, u64>>;

    /// Waits until every broker reflects the commits that have been acknowledged so far.
    fn commits_visible(&self) -> BoxFuture<'static, ()>;

    /// Returns the partitions in which the group that `prober` fetches under has a committed offset, although
    /// [`committed`](Self::committed) returned `None`. `ends` has the end offset of each partition to check.
    fn missed_commits<'a>(&'a self, prober: Prober<'a>, ends: BTreeMap<u32, u64>) -> Call<'a, Vec<u32>>;

    /// Returns, for each partition in a LIST_OFFSETS reply, bounds that are safe to start from or to commit. With
    /// `read_committed`, `latest` is never inside an open transaction.
    fn verify_bounds<'a>(
        &'a self,
        prober: Prober<'a>,
        reported: &'a [Bounds],
    ) -> BoxFuture<'a, Vec<Result<Bounds, RequestError>>>;

    /// Returns what identifies a topic's logs, or `None` if the brokers do not report it.
    fn topic_definition<'a>(&'a self, pool: &'a ConnectionPool, topic: &'a Topic) -> Call<'a, Option<TopicDefinition>>;

    /// Finds the partitions whose offset ranges hold no record that a fetch would deliver, so that their lag is zero.
    fn find_empty_ranges<'a>(&'a self, prober: Prober<'a>, search: &'a mut RangeSearch) -> Call<'a, ()>;

    /// Returns the offset up to which a partition is proven to hold nothing for the application, from `from` on. That is
    /// `from` itself if there is no proof.
    fn gap_end<'a>(&'a self, prober: Prober<'a>, partition: u32, from: u64) -> Call<'a, u64>;

    /// Checks that a member with an empty assignment really owns no partitions. The outer error is a failed request;
    /// the inner error is fatal to the consumer.
    fn check_empty_assignment<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        group: &'a Group,
    ) -> Call<'a, Result<(), Error>>;
}

/// The limits of a wire version. Settings that exceed them are lowered to fit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) fetch_records: u32,
    pub(crate) response_bytes: usize,
    /// The maximum number of long polls in flight from one consumer to one broker.
    pub(crate) long_polls: usize,
    /// Whether a long poll returns as soon as a record is written. Otherwise the broker looks for one every 100 ms.
    pub(crate) has_prompt_long_polls: bool,
}

/// The replicas that must have a batch before it is acknowledged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Acks {
    All,
    /// Only for a standalone broker that refuses `All`.
    Leader,
}

pub(crate) struct CommitOutcome {
    pub(crate) result: Result<BatchCommitted, RequestError>,
    /// True if the broker may have stored some offsets although `result` is an error that normally means nothing was
    /// stored.
    pub(crate) may_be_stored: bool,
}

/// Why the broker closed a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StreamEnd {
    /// Another stream was opened for the same partition and group.
    Replaced,
    OutOfRange,
    /// The broker could not produce the next frame, probably because of its size if `is_oversized`.
    ReadFailed {
        is_oversized: bool,
    },
    /// The stream had no records for too long.
    Idle,
    Stopped,
}

impl StreamEnd {
    /// Classifies the reason in a stream's close frame. Both wire versions use the same reasons, but the reason `error`
    /// has different likely causes, so the caller gives its meaning in `on_error`.
    pub(super) fn parse(close: &StreamClose, on_error: Self) -> Self {
        match close.reason.as_str() {
            "replaced" => Self::Replaced,
            "offset_out_of_range" => Self::OutOfRange,
            "error" => on_error,
            "timeout" => Self::Idle,
            _ => Self::Stopped,
        }
    }
}
