//! The Wire v2 adapter.

mod codec;
mod group;
mod handshake;
mod log;
mod publish;

use std::collections::BTreeMap;
use std::future::ready;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use cursus_net::BoxFuture;
use cursus_wire::binary::MAX_FETCH_RECORDS;
use cursus_wire::binary::frame::MAX_PAYLOAD;
use cursus_wire::command::{BatchCommit, ExtendGroup, FetchOffsets};
use cursus_wire::publish::{NewEvent, PublishEvents};
use cursus_wire::reply::{Bounds, Offset, StreamClose, TopicDefinition};
use cursus_wire::{Group, Topic};

use super::fencing::Fencing;
use super::interface::{Acks, Call, CommitOutcome, Limits, Protocol, StreamEnd};
use super::prober::{Prober, RangeSearch};
use crate::error::Error;
use crate::settings::Settings;
use crate::transport::{
    Connection, ConnectionPool, Coordinator, Dialer, FramedSocket, HandshakeError, Precondition, RequestError,
};

/// The maximum number of long polls in flight from one consumer to one broker. A broker runs at most 256 requests at
/// once for all its clients. Each long poll takes one of these slots, and heartbeats wait if none is free. Streams take
/// no slot.
const MAX_LONG_POLLS: usize = 2;

pub(super) struct BinaryProtocol {
    settings: Settings,
    /// Set once a FETCH_OFFSET reply lacks `found`, as those of early v2 brokers do. Offset 0 can then mean either
    /// "committed at 0" or "never committed".
    omits_found: AtomicBool,
    /// Set once a broker has rejected a higher partition count for a group, as early v2 brokers do.
    refuses_extension: AtomicBool,
    /// Set once a broker has not understood a FETCH_OFFSET for several partitions, as early v2 brokers do not.
    lacks_offset_lists: AtomicBool,
    browsers: log::Browsers,
}

impl BinaryProtocol {
    pub(super) fn new(settings: &Settings) -> Self {
        Self {
            settings: settings.clone(),
            omits_found: AtomicBool::new(false),
            refuses_extension: AtomicBool::new(false),
            lacks_offset_lists: AtomicBool::new(false),
            browsers: log::Browsers::default(),
        }
    }
}

impl Protocol for BinaryProtocol {
    fn connect<'a>(&'a self, dialer: &'a Dialer<'a>) -> BoxFuture<'a, Result<FramedSocket, HandshakeError>> {
        Box::pin(handshake::connect(&self.settings, dialer))
    }

    fn deletes_empty_groups(&self) -> bool {
        true
    }

    fn commits_store_snapshots(&self) -> bool {
        true
    }

    fn has_group_kinds(&self) -> bool {
        true
    }

    fn extends_groups(&self) -> bool {
        !self.refuses_extension.load(Ordering::Relaxed)
    }

    fn extend_group<'a>(&'a self, coordinator: &'a Coordinator, topic: &'a Topic) -> Call<'a, ()> {
        Box::pin(async move {
            let result =
                coordinator.probe(&ExtendGroup { topic: topic.clone(), group: coordinator.group().clone() }).await;
            if matches!(&result, Err(RequestError::Broker(error)) if error.is_invalid_request()) {
                self.refuses_extension.store(true, Ordering::Relaxed);
            }
            result.map(drop)
        })
    }

    fn limits(&self) -> Limits {
        Limits {
            fetch_records: MAX_FETCH_RECORDS,
            response_bytes: MAX_PAYLOAD,
            long_polls: MAX_LONG_POLLS,
            has_prompt_long_polls: true,
        }
    }

    fn replaces_coordinators(&self) -> bool {
        true
    }

    fn reports_recovery(&self) -> bool {
        true
    }

    fn reads_consult_coordinator(&self) -> bool {
        true
    }

    /// A v2 broker keeps its frames within the size limit, so the close reason `error` does not suggest an oversized
    /// frame. Its usual cause is a failed coordinator lookup.
    fn stream_end(&self, close: &StreamClose) -> StreamEnd {
        StreamEnd::parse(close, StreamEnd::ReadFailed { is_oversized: false })
    }

    fn commit<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: BatchCommit,
        fencing: &'a Fencing,
        precondition: &'a Arc<Precondition>,
    ) -> BoxFuture<'a, CommitOutcome> {
        Box::pin(group::commit(coordinator, request, fencing, precondition))
    }

    fn metadata_room(&self, topic: &Topic, event: &NewEvent) -> usize {
        event.metadata_room(cursus_wire::WireVersion::V2, topic)
    }

    fn publish<'a>(&'a self, leader: &'a Connection, batch: PublishEvents, acks: Acks) -> Call<'a, Acks> {
        Box::pin(publish::publish(leader, batch, acks))
    }

    fn committed(&self, reply: Offset) -> Option<u64> {
        self.omits_found.fetch_or(reply.committed.is_none(), Ordering::Relaxed);
        let is_committed = reply.committed.unwrap_or(reply.offset > 0);
        is_committed.then_some(reply.offset)
    }

    fn list_committed<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        request: FetchOffsets,
    ) -> Call<'a, BTreeMap<u32, u64>> {
        Box::pin(group::list_committed(coordinator, request, &self.lacks_offset_lists))
    }

    /// Completes immediately, because an acknowledged commit is already visible on all brokers: the coordinator updates
    /// its state before it acknowledges a commit, and partition leaders get committed offsets from the coordinator.
    fn commits_visible(&self) -> BoxFuture<'static, ()> {
        Box::pin(ready(()))
    }

    fn missed_commits<'a>(&'a self, prober: Prober<'a>, ends: BTreeMap<u32, u64>) -> Call<'a, Vec<u32>> {
        if self.omits_found.load(Ordering::Relaxed) {
            Box::pin(prober.committed_before(ends))
        } else {
            Box::pin(ready(Ok(Vec::new())))
        }
    }

    fn verify_bounds<'a>(
        &'a self,
        prober: Prober<'a>,
        reported: &'a [Bounds],
    ) -> BoxFuture<'a, Vec<Result<Bounds, RequestError>>> {
        Box::pin(log::verify_bounds(prober, reported))
    }

    fn topic_definition<'a>(&'a self, pool: &'a ConnectionPool, topic: &'a Topic) -> Call<'a, Option<TopicDefinition>> {
        Box::pin(log::topic_definition(pool, topic))
    }

    fn find_empty_ranges<'a>(&'a self, prober: Prober<'a>, search: &'a mut RangeSearch) -> Call<'a, ()> {
        Box::pin(log::find_empty_ranges(prober, search))
    }

    fn gap_end<'a>(&'a self, prober: Prober<'a>, partition: u32, from: u64) -> Call<'a, u64> {
        Box::pin(log::gap_end(prober, &self.browsers, partition, from))
    }

    fn check_empty_assignment<'a>(
        &'a self,
        coordinator: &'a Coordinator,
        group: &'a Group,
    ) -> Call<'a, Result<(), Error>> {
        Box::pin(group::reject_multi_topic_group(coordinator, group))
    }
}
