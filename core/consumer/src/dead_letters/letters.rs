//! Turns failed records into dead letters.

use std::ops::ControlFlow;
use std::sync::Arc;

use cursus_wire::Topic;
use cursus_wire::publish::NewEvent;

use super::contents::Contents;
use super::envelope::Envelope;
use crate::address::Address;
use crate::batch::{RecordView, Slice, advice_for_incomplete};
use crate::health::Operation;
use crate::logging;
use crate::writer::{MAX_REQUEST_BYTES, Source};
use crate::{context::Context, types::TopicPartition};

/// Records that failed in the same call.
pub(crate) struct FailedRecords {
    pub(crate) slice: Slice,
    pub(crate) attempts: u32,
    pub(crate) cause: Arc<str>,
    /// Where the handler raised its error, such as `service.py:12 in process`.
    pub(crate) location: Option<Arc<str>>,
}

/// The failed records of one partition that are written together.
pub(crate) struct Letters {
    failed: Vec<FailedRecords>,
    written: usize,
    /// The letters after the `written` ones, once they are built. Building a letter may log a warning.
    request: Arc<[NewEvent]>,
}

impl Letters {
    /// `failed` must not be empty. Its records are written in this order, in as many requests as they need.
    pub(crate) fn new(failed: Vec<FailedRecords>) -> Self {
        Self { failed, written: 0, request: Arc::default() }
    }

    fn origin(&self) -> &TopicPartition {
        &self.failed[0].slice.partition
    }

    fn build_request(&self, limit: usize, topic: &Topic, cx: &Context) -> Arc<[NewEvent]> {
        let mut letters = Vec::new();
        let mut bytes = 0;
        let all = self.failed.iter().flat_map(|failed| failed.slice.records.clone().map(move |index| (failed, index)));
        for (failed, index) in all.skip(self.written).take(limit) {
            let record = RecordView::new(&failed.slice, index);
            if bytes + record.value().len() > MAX_REQUEST_BYTES && !letters.is_empty() {
                break;
            }
            let letter = letter(record, failed, topic, cx);
            bytes += letter.size();
            letters.push(letter);
        }
        letters.into()
    }
}

impl Source for Letters {
    fn operation(&self, topic: &Topic) -> Operation {
        Operation::DeadLetters(topic.clone(), Some(self.origin().clone()))
    }

    fn describe(&self) -> String {
        format!("offset {} of {}", self.failed[0].slice.first_offset(), self.origin())
    }

    /// The records of one partition all go to one partition, which keeps them in order.
    fn partition(&mut self, count: u32) -> Option<u32> {
        Some(self.origin().partition % count)
    }

    fn next_request(&mut self, limit: usize, topic: &Topic, _: &Address, cx: &Context) -> Arc<[NewEvent]> {
        if self.request.is_empty() || self.request.len() > limit {
            self.request = self.build_request(limit, topic, cx);
        }
        self.request.clone()
    }

    fn on_written(&mut self) -> ControlFlow<()> {
        self.written += std::mem::take(&mut self.request).len();
        let total: usize = self.failed.iter().map(|failed| failed.slice.records.len()).sum();
        if self.written < total { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    }
}

fn letter(record: RecordView<'_>, failed: &FailedRecords, topic: &Topic, cx: &Context) -> NewEvent {
    let entry = record.entry();
    // A letter that fails again keeps its origin, and the list of its omitted fields.
    let (mut envelope, mut contents) = match Envelope::take_apart(&entry) {
        Some(parts) => parts,
        None => (Envelope::of_origin(record, cx.settings.group_id()), Contents::of(&entry)),
    };
    envelope.set_failure(failed, (cx.environment.wall_clock)());
    let was_complete = contents.omitted_fields().is_empty();

    contents.encode();
    let letter = assemble(record, envelope.clone(), &contents, topic, cx).or_else(|_| {
        contents.omit_value();
        assemble(record, envelope, &contents, topic, cx)
    });

    let omitted = contents.omitted_fields();
    if was_complete && !omitted.is_empty() {
        logging::warn!(
            "the dead letter for offset {} of {} is incomplete, because it has no room for the record's {}, so a \
             redrive cannot process it: {}",
            record.offset(),
            record.partition(),
            omitted.join(" and "),
            advice_for_incomplete(record.partition(), record.offset())
        );
    }
    // If even this letter is too long, the request fails and ends the run.
    letter.unwrap_or_else(|shortest| *shortest)
}

/// Builds a letter with as much of the envelope as `contents` leave room for. If they leave too little, returns the
/// shortest form as the error.
fn assemble(
    record: RecordView<'_>,
    mut envelope: Envelope,
    contents: &Contents<'_>,
    topic: &Topic,
    cx: &Context,
) -> Result<NewEvent, Box<NewEvent>> {
    envelope.describe_contents(contents);
    let entry = contents.entry(0, record.details());
    let event = NewEvent::new(entry.key, entry.value, &entry.details);

    let room = cx.negotiator.protocol().metadata_room(topic, &event);
    if let Ok(metadata) = envelope.encode(room) {
        return Ok(event.with_metadata(metadata));
    }

    let had_details = envelope.reduce();
    let metadata = match envelope.encode(room) {
        Ok(metadata) => metadata,
        Err(shortest) => return Err(Box::new(event.with_metadata(shortest))),
    };
    if had_details {
        logging::warn!(
            "the dead letter for offset {} of {} omits the record's metadata, producer and transaction fields, because it \
             has room for only {room} bytes of JSON: read them from the original record",
            record.offset(),
            record.partition()
        );
    }
    Ok(event.with_metadata(metadata))
}
