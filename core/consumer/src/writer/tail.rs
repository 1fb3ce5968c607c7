//! Reads an output partition backwards from its end, to find the stamps of the outputs that it has.
//!
//! It fetches with `read_uncommitted`, because another producer's open transaction would otherwise hide the tail. That
//! level also returns unreplicated records, so only those below the high watermark count.

use std::collections::BTreeMap;
use std::ops::Range;

use cursus_wire::command::{Consume, Isolation, ListOffsets};
use cursus_wire::reply::Bounds;
use cursus_wire::{Group, Meaning, Member};
use tokio::sync::Mutex;
use tokio::time::{Duration, sleep};

use super::stamps::{Contents, ID_PREFIX, Stamp, StoredOutputs};
use crate::address::Address;
use crate::context::Context;
use crate::transport::{Connection, ProbeKind, RequestError};
use crate::types::TopicPartition;

/// How far back a tail is read. Outputs that lie further back are written again.
const MAX_TAIL_RECORDS: u64 = 1_000_000;
const MAX_TAIL_BYTES: usize = 512 << 20;

const PAGE_RECORDS: u32 = 1_024;

/// How often, and how far apart, a search looks for the producer's last output. A broker that has just lost the partition
/// forwards a probe, but reports its own high watermark, which lags.
const MAX_LOOKS: u32 = 10;
const LOOK_INTERVAL: Duration = Duration::from_millis(200);

/// The part of an output partition that has been read. All input partitions share it.
#[derive(Default)]
pub(crate) struct SharedTail(Mutex<Tail>);

#[derive(Default)]
struct Tail {
    offsets: Range<u64>,
    bytes: usize,
    stamps: BTreeMap<Box<[u8]>, StoredOutputs>,
}

impl Tail {
    fn of(&self, producer_id: &str) -> &StoredOutputs {
        static NONE: StoredOutputs = StoredOutputs::new();
        self.stamps.get(producer_id.as_bytes()).unwrap_or(&NONE)
    }

    fn has_epoch(&self, producer_id: &str, epoch: i64) -> bool {
        let next = self.of(producer_id).range(Stamp { epoch, sequence: 0 }..).next();
        next.is_some_and(|(stamp, _)| stamp.epoch == epoch)
    }

    /// Whether the log can have no earlier output of this input or a later one. A producer's stamps only rise.
    fn reaches(&self, producer_id: &str, input_offset: u64) -> bool {
        let first = self.of(producer_id).keys().next();
        first.is_some_and(|first| (first.input_offset(), first.sequence) <= (input_offset, 1))
    }

    fn len(&self) -> u64 {
        self.offsets.end - self.offsets.start
    }

    fn is_full(&self) -> bool {
        self.len() >= MAX_TAIL_RECORDS || self.bytes >= MAX_TAIL_BYTES
    }
}

pub(super) struct TailSearch<'a> {
    pub(super) cx: &'a Context,
    pub(super) leader: &'a Address,
    pub(super) partition: TopicPartition,
    pub(super) group: &'a Group,
}

impl TailSearch<'_> {
    /// Returns a producer's stored outputs from the input at `from` on. The broker has just reported `last_epoch` for it.
    pub(super) async fn find(
        &self,
        shared: &SharedTail,
        producer_id: &str,
        from: u64,
        last_epoch: i64,
    ) -> Result<StoredOutputs, RequestError> {
        let mut looks = 1;
        loop {
            let mut tail = shared.0.lock().await;
            if !tail.has_epoch(producer_id, last_epoch) || !tail.reaches(producer_id, from) {
                self.extend(&mut tail, producer_id, from, last_epoch).await?;
            }
            if tail.has_epoch(producer_id, last_epoch) || tail.is_full() || looks == MAX_LOOKS {
                let found = tail.of(producer_id).range(Stamp::before(from)..);
                return Ok(found.map(|(stamp, contents)| (*stamp, *contents)).collect());
            }
            drop(tail);
            looks += 1;
            sleep(LOOK_INTERVAL).await;
        }
    }

    async fn extend(&self, tail: &mut Tail, producer_id: &str, from: u64, last_epoch: i64) -> Result<(), RequestError> {
        let partitions = std::slice::from_ref(&self.partition);
        let connection = self.cx.pool.probe(self.leader, ProbeKind::Record, partitions).await?;
        let Bounds { earliest, high_watermark: end, .. } = self.bounds(&connection).await?;

        if !tail.has_epoch(producer_id, last_epoch) {
            // Starting again is cheaper than catching up with a partition that has grown by more than was read.
            if end < tail.offsets.end || end - tail.offsets.end > tail.len() {
                *tail = Tail { offsets: end..end, ..Tail::default() };
            }
            self.read(&connection, tail.offsets.end..end, tail).await?;
            tail.offsets.end = end;
        }
        while tail.offsets.start > earliest && !tail.reaches(producer_id, from) && !tail.is_full() {
            let start = tail.offsets.start.saturating_sub(PAGE_RECORDS.into()).max(earliest);
            self.read(&connection, start..tail.offsets.start, tail).await?;
            tail.offsets.start = start;
        }
        Ok(())
    }

    async fn bounds(&self, connection: &Connection) -> Result<Bounds, RequestError> {
        let TopicPartition { topic, partition } = &self.partition;
        let request = ListOffsets { topic: topic.clone(), partition: Some(*partition) };
        let reply = connection.call_for_writes(&request).await?;
        let bounds = reply.partitions.into_iter().find(|bounds| bounds.partition == *partition);
        bounds.ok_or_else(|| RequestError::Unsent(format!("the offsets of {} are not available yet", self.partition)))
    }

    /// Adds the stamps of these offsets to the tail.
    async fn read(
        &self,
        connection: &Connection,
        mut offsets: Range<u64>,
        tail: &mut Tail,
    ) -> Result<(), RequestError> {
        let mut page = PAGE_RECORDS;
        while !offsets.is_empty() {
            // A broker keeps a read position for each member, which would override the offset.
            let member = format!("tail-{:016x}", self.cx.environment.randomness.next_u64());
            let member = Member::new(member).expect("a valid member id");
            let group = self.cx.scratch_groups.get(&self.cx.pool, self.leader, self.group, &member).await;
            let request = Consume {
                topic: self.partition.topic.clone(),
                partition: self.partition.partition,
                offset: offsets.start,
                member,
                group: Some(group.clone()),
                generation: None,
                isolation: Some(Isolation::ReadUncommitted),
                batch: Some((offsets.end - offsets.start).min(page.into()) as u32),
                wait_ms: None,
            };
            let batch = match connection.call_for_writes(&request).await {
                Ok(records) => records.0,
                Err(error) if error.means(&Meaning::ReplyTooLarge) && page > 1 => {
                    page /= 2;
                    continue;
                }
                Err(error) => {
                    self.cx.scratch_groups.discard(self.leader, &group);
                    return Err(error);
                }
            };

            tail.bytes += batch.frame().len();
            for index in (0..batch.len()).filter(|index| offsets.contains(&batch.offset(*index))) {
                let details = batch.details(index);
                let Some(id) = details.producer_id.filter(|id| id.starts_with(ID_PREFIX.as_bytes())) else { continue };
                let epoch = details.producer_epoch.unwrap_or_default();
                let stamp = Stamp { epoch, sequence: details.sequence.unwrap_or_default() };
                let [event_type, metadata] = [details.event_type, details.metadata].map(Option::unwrap_or_default);
                let contents = Contents::of([batch.payload(index).value, event_type, metadata]);
                tail.stamps.entry(id.into()).or_default().insert(stamp, contents);
            }
            // Compaction can leave a range without records.
            let Some((_, last)) = batch.bounds().filter(|(_, last)| *last >= offsets.start) else { break };
            offsets.start = last + 1;
        }
        Ok(())
    }
}
