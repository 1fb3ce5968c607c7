//! Lets consecutive small polls share a chunk, because creating its buffers costs several times as much as a poll.
//!
//! The TypeScript layer holds the chunk, and takes each poll's records from it in order. No record is taken twice, so a
//! redelivery gets a new copy. Reading ahead starts only when two polls in a row come from one partition, and then
//! doubles for as long as all of it is used. At most half of the copying is therefore wasted.

use std::collections::VecDeque;

use cursus_consumer::driver::{self, FramePart, Origin};
use cursus_consumer::{Batch, GroupMetadata};
use napi::Env;
use napi::bindgen_prelude::BufferSlice;

use crate::records::{self, READ_AHEAD};

/// The chunk of the last poll, if its records came from one fetch response.
#[derive(Default)]
pub(crate) struct PollChunks(Option<LastChunk>);

struct LastChunk {
    origin: Origin,
    member: Option<GroupMetadata>,
    /// The offsets of the records that were copied, but not yet polled.
    unpolled: VecDeque<u64>,
    /// For how many polls the chunk was meant to last.
    polls: usize,
}

impl PollChunks {
    /// Takes the batch's records from the last chunk, if they are its next ones. Returns whether it did.
    pub(crate) fn take(&mut self, batch: &Batch) -> bool {
        let Some(last) = &mut self.0 else { return false };
        let Some(part) = only_part(batch) else { return false };
        let is_next = last.origin == part.origin()
            && last.member.as_ref() == driver::topic_metadata(batch, &part.partition().topic)
            && last.unpolled.iter().copied().take(part.len()).eq(part.records().map(|record| record.offset()));
        if is_next {
            last.unpolled.drain(..part.len());
        }
        is_next
    }

    /// Copies a batch to chunks, like [`records::buffers`]. If there is only one, further records may follow the batch's.
    pub(crate) fn copy<'env>(&mut self, env: &'env Env, batch: &Batch) -> napi::Result<Vec<BufferSlice<'env>>> {
        let previous = self.0.take();
        let Some(part) = only_part(batch) else { return records::buffers(env, batch) };
        let Some(first) = batch.get(0) else { return records::buffers(env, batch) };

        let used_up = previous.filter(|last| last.origin == part.origin() && last.unpolled.is_empty());
        let polls = used_up.map_or(1, |last| 2 * last.polls).min(READ_AHEAD / batch.len()).max(1);
        let rest = FramePart::from_on(&first);
        let Some((buffers, count)) = records::chunk_with_more(env, batch, &rest, polls * batch.len())? else {
            return records::buffers(env, batch);
        };

        let unpolled = (batch.len()..count).map(|i| rest.view(i).offset()).collect();
        let member = driver::topic_metadata(batch, &part.partition().topic).cloned();
        self.0 = Some(LastChunk { origin: part.origin(), member, unpolled, polls });
        Ok(buffers)
    }
}

fn only_part(batch: &Batch) -> Option<FramePart> {
    let mut parts = driver::parts(batch);
    if parts.len() == 1 { parts.next() } else { None }
}
