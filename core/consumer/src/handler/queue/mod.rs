//! Owns the records that have left the delivery buffer and are not finished yet: their order, their memory, the history of
//! their failures, their dead letters and their outputs.

mod awaited;
mod call_log;
mod consecutive;
mod deduplication;
mod drain;
mod history;
mod lanes;
mod letters;
mod obstacle;
mod outbox;
mod partition;
mod queues;
mod window;
mod window_pool;

pub(super) use awaited::Ticket;
pub(crate) use call_log::{CallLog, TimedCall};
pub(super) use deduplication::PositionSearch;
pub(super) use drain::drain_deadline;
pub(super) use letters::Write;
pub(crate) use obstacle::{FrequentKey, QueueObstacle};
pub(super) use outbox::{Outbox, OutputWrite, Target, Written};
pub(super) use partition::Admitted;
pub(super) use queues::{BatchCut, Queues, Release};
pub(super) use window::WindowLimit;
