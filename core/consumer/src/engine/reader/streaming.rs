//! Reading by a stream: the broker sends what there is, as long as there is room for it here.

use std::sync::atomic::Ordering;
use std::time::Duration;

use cursus_wire::command::Stream as Request;
use cursus_wire::reply::StreamFrame;
use tokio::time::timeout;

use crate::brokers::{CallError, StreamAt};

use super::{End, Reader, foreign};

/// How many full frames in a row are a backlog: brokers send half as fast as they answer. Of large records any frame is full soon, and
/// neither way is faster.
const BACKLOG: u32 = 8;
const MANY: usize = 1_000;

/// The batch size of a stream is fixed. After a frame of this size, the stream is reopened with a smaller one.
const OVERSIZED_FRAME: usize = 16 << 20;

impl Reader {
    pub(super) async fn stream(&mut self, at: &StreamAt) -> End {
        let records = self.sizing.records();
        let request = Request {
            topic: self.topic(),
            partition: self.partition.partition,
            member: self.member.clone(),
            group: self.group.clone(),
            generation: Some(self.generation),
            isolation: Some(self.isolation),
            batch: Some(records),
            offset: Some(self.position),
        };
        // Nobody reads meanwhile, and a broker that has no room for more connections says nothing at all.
        let time = if self.kept.is_some() { self.soon } else { Duration::MAX };
        let mut stream = match timeout(time, at.open(&request)).await {
            Ok(Ok(stream)) => stream,
            Ok(Err(error)) => return self.stream_end(error),
            Err(_) => return self.unstreamed(format!("no connection for a stream within {time:?}")),
        };
        let mut full = 0;
        loop {
            let head = match stream.next_head().await {
                Ok(head) => head,
                Err(error) => return self.stream_end(error),
            };
            if head.is_empty() {
                at.idle.fetch_add(1, Ordering::Relaxed);
            } else {
                at.idle.store(0, Ordering::Relaxed);
            }
            if self.sizing.rejects_first_frame(head.memory() as u64) {
                return End::Moved;
            }
            // What is on its way stays in the socket until there is room: the broker feels it and waits.
            let room = self.delivery.reserve(&self.partition, self.fence, self.turn, head.memory() as u64).await;
            let Ok(room) = room else { return End::Stale };
            match stream.next().await {
                Ok(StreamFrame::KeepAlive) => self.answered(),
                Ok(StreamFrame::Records(batch)) => {
                    if let Some(problem) = foreign(&self.partition, &batch) {
                        return End::Lost(format!("{}: {problem}", stream.condemn()));
                    }
                    self.answered();
                    full = if batch.len() >= MANY.max(records as usize) { full + 1 } else { 0 };
                    if self.push(batch, room).is_err() {
                        return End::Stale;
                    }
                    if full == BACKLOG && self.may_change() {
                        return End::Behind;
                    }
                    if self.sizing.outgrew(records)
                        || head.memory() > OVERSIZED_FRAME && self.sizing.records() < records
                    {
                        return End::Moved;
                    }
                }
                Ok(StreamFrame::Close(close)) => return End::Closed { close, records },
                Err(error) => return self.stream_end(error),
            }
        }
    }

    fn stream_end(&mut self, error: CallError) -> End {
        match error {
            CallError::Refused(error) => End::Refused(error),
            CallError::Withdrawn(_) => End::Moved,
            CallError::Unsent(why) | CallError::Lost(why) | CallError::Corrupt(why) => End::Lost(why),
        }
    }
}
