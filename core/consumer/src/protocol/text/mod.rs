//! The Wire v1 adapter, with the workarounds that v1 brokers need.

mod codec;
mod handshake;

use std::collections::BTreeMap;
use std::future::ready;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use cursus_net::BoxFuture;
use cursus_wire::command::{BatchCommit, FetchOffsets};
use cursus_wire::publish::{NewEvent, PublishEvents};
use cursus_wire::reply::{Bounds, Offset, StreamClose, TopicDefinition};
use cursus_wire::{Group, MAX_BODY, Topic};

use super::fencing::Fencing;
use super::interface::{Acks, Call, CommitOutcome, Limits, Protocol, StreamEnd};
use super::prober::{Prober, RangeSearch};
use crate::error::Error;
use crate::settings::Settings;
use crate::transport::{
    Connection, ConnectionPool, Coordinator, Dialer, FramedSocket, HandshakeError, Precondition, RequestError,
};

/// How long to wait for a commit to become visible on all brokers. It is twice the time for which a broker was observed
/// to return the previous offset after a commit was acknowledged.
const FOLLOWER_LAG: Duration = Duration::from_millis(200);

pub(super) struct TextProtocol {
    settings: Settings,
}

impl TextProtocol {
    pub(super) fn new(settings: &Settings) -> Self {
        Self { settings: settings.clone() }
    }
}

impl Protocol for TextProtocol {
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<FramedSocket, HandshakeError>> {
        Box::pin(handshake::connect(&self.settings, dialer))
    }

    fn deletes_empty_groups(&self) -> bool {
        false
    }

    fn commits_store_snapshots(&self) -> bool {
        false
    }

    fn has_group_kinds(&self) -> bool {
        false
    }

    fn extends_groups(&self) -> bool {
        false
    }

    fn extend_group<'a>(&'a self, _: &'a Coordinator, _: &'a Topic) -> Call<'a, ()> {
        Box::pin(ready(Err(RequestError::Withdrawn("Wire v1 brokers cannot extend a group".to_owned()))))
    }

    fn limits(&self) -> Limits {
        Limits {
            fetch_records: u32::MAX,
            response_bytes: MAX_BODY,
            long_polls: usize::MAX,
            has_prompt_long_polls: false,
        }
    }

    fn replaces_coordinators(&self) -> bool {
        false
    }

    fn reports_recovery(&self) -> bool {
        false
    }

    fn reads_consult_coordinator(&self) -> bool {
        false
    }

    fn stream_end(&self, close: &StreamClose) -> StreamEnd {
        StreamEnd::parse(close, StreamEnd::ReadFailed { is_oversized: true })
    }

    fn commit<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: BatchCommit,
        _: &'a Fencing,
        precondition: &'a Arc<Precondition>,
    ) -> BoxFuture<'a, CommitOutcome> {
        Box::pin(async move {
            let result = coordinator.call_if(&request, Arc::clone(precondition)).await;
            CommitOutcome { result, may_be_stored: false }
        })
    }

    fn metadata_room(&self, topic: &Topic, event: &NewEvent) -> usize {
        event.metadata_room(cursus_wire::WireVersion::V1, topic)
    }

    fn publish<'a>(&'a self, leader: &'a Connection, batch: PublishEvents, _: Acks) -> Call<'a, Acks> {
        Box::pin(async move { leader.call_for_writes(&batch).await.map(|_| Acks::All) })
    }

    /// Treats offset 0 as no commit, because v1 brokers also reply with 0 if the group has never committed.
    fn committed(&self, reply: Offset) -> Option<u64> {
        (reply.offset > 0).then_some(reply.offset)
    }

    fn list_committed<'a>(&'a self, _: &'a Coordinator, _: FetchOffsets) -> Call<'a, BTreeMap<u32, u64>> {
        Box::pin(ready(Ok(BTreeMap::new())))
    }

    fn commits_visible(&self) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep(FOLLOWER_LAG))
    }

    fn missed_commits<'a>(&'a self, prober: Prober<'a>, ends: BTreeMap<u32, u64>) -> Call<'a, Vec<u32>> {
        Box::pin(prober.committed_before(ends))
    }

    fn verify_bounds<'a>(
        &'a self,
        _: Prober<'a>,
        reported: &'a [Bounds],
    ) -> BoxFuture<'a, Vec<Result<Bounds, RequestError>>> {
        Box::pin(ready(reported.iter().copied().map(Ok).collect()))
    }

    fn topic_definition<'a>(&'a self, _: &'a ConnectionPool, _: &'a Topic) -> Call<'a, Option<TopicDefinition>> {
        Box::pin(ready(Ok(None)))
    }

    /// Checks each offset range for visible records with one single-record fetch. That is conclusive, because a v1
    /// fetch skips any number of aborted and control records.
    fn find_empty_ranges<'a>(&'a self, prober: Prober<'a>, search: &'a mut RangeSearch) -> Call<'a, ()> {
        Box::pin(async move {
            let connection = &prober.connect(&search.partitions()).await?;
            let is_empty = |partition, range: Range<u64>| async move {
                let probe = prober.fetch(connection, partition, range.start).await?;
                Ok(!probe.is_before(range.end))
            };
            search.run(is_empty).await
        })
    }

    fn gap_end<'a>(&'a self, _: Prober<'a>, _: u32, from: u64) -> Call<'a, u64> {
        Box::pin(ready(Ok(from)))
    }

    /// Accepts every empty assignment as genuine, because a v1 broker rejects the join if the group uses another group
    /// protocol.
    fn check_empty_assignment<'a>(&'a self, _: &'a Coordinator, _: &'a Group) -> Call<'a, Result<(), Error>> {
        Box::pin(ready(Ok(Ok(()))))
    }
}
