//! Owns the prefetch buffer and the progress of the assigned partitions. This is the only state that the engine shares with
//! application threads.
//!
//! The data lives in the components of `state`, under one lock that is never held across a wait. Each field of [`Delivery`]
//! is the interface for one kind of caller, and each of its methods is one critical section. When that ends, the lock's
//! guard distributes free memory, logs and wakes the waiters, as the changes require.
//!
//! Fetches, records and commits carry counters that identify stale work:
//! - The *assignment epoch* is unique to one assignment of one partition. No record or offset from an earlier
//!   assignment is delivered or committed.
//! - The *fetch epoch* increases when buffered records are discarded. The response to an earlier fetch is then dropped.
//! - The *seek epoch* increases on a seek, a rewind or a backwards reset. Records fetched before that cannot be put
//!   back into the buffer.

mod assignment;
mod checkpoints;
mod end_status;
mod flow;
mod gaps;
mod handlers;
mod intake;
#[cfg(test)]
mod interleavings;
mod lifecycle;
mod notifications;
mod observation;
mod offsets;
mod poll_timer;
mod polls;
mod redelivery;
mod state;
mod statistics;
mod stop;
mod subscription;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use cursus_wire::Topic;

pub(crate) use assignment::LossCause;
pub(crate) use end_status::EndStatus;
pub(crate) use flow::Refetch;
pub(crate) use handlers::{EngineRequests, HandlerView, HeldPartition, Scope, Version};
pub(crate) use intake::Reservation;
pub use notifications::{CallbackOutcome, RebalanceEvent, WakeUp};
pub(crate) use observation::{Observation, PartitionObservation, PollObservation};
pub use poll_timer::{PollTimer, PollTimerPause};
pub(crate) use polls::PollGuard;
pub(crate) use redelivery::Resumption;
pub(crate) use state::{
    Activity, Calls, Config, Demand, OldestWait, OutputWait, PartitionSnapshot, Progress, RunOrder, Stale, Start,
    SubscribedPattern,
};
pub use state::{Changed, IteratorState, Lease};
pub(crate) use state::{CheckpointStage, LostCall, Nacks, OpenTransaction};
pub(crate) use stop::stop_work_at;

pub(crate) struct Delivery {
    /// Records carry this id, so that those of another consumer are recognised.
    pub(crate) consumer_id: u64,
    pub(crate) lifecycle: lifecycle::Lifecycle,
    pub(crate) subscription: subscription::Subscription,
    pub(crate) assignment: assignment::Assignment,
    pub(crate) intake: intake::Intake,
    pub(crate) flow: flow::Flow,
    pub(crate) polls: polls::Polls,
    pub(crate) handlers: handlers::Handlers,
    pub(crate) checkpoints: checkpoints::Checkpoints,
    pub(crate) offsets: offsets::Offsets,
    pub(crate) gaps: gaps::Gaps,
    pub(crate) statistics: statistics::Statistics,
    pub(crate) observer: observation::Observer,
    pub(crate) redelivery: redelivery::Redelivery,
    pub(crate) stop: stop::Stop,
    pub(crate) end: end_status::End,
    pub(crate) notifications: notifications::Notifications,
}

impl Delivery {
    pub(crate) fn new(config: Config, topic: Option<Topic>) -> Self {
        let consumer_id = config.consumer_id;
        let monitor = Arc::new(state::Monitor::new(config, topic));
        Self {
            consumer_id,
            lifecycle: lifecycle::Lifecycle(monitor.clone()),
            subscription: subscription::Subscription(monitor.clone()),
            assignment: assignment::Assignment(monitor.clone()),
            intake: intake::Intake(monitor.clone()),
            flow: flow::Flow(monitor.clone()),
            polls: polls::Polls(monitor.clone()),
            handlers: handlers::Handlers(monitor.clone()),
            checkpoints: checkpoints::Checkpoints(monitor.clone()),
            offsets: offsets::Offsets(monitor.clone()),
            gaps: gaps::Gaps(monitor.clone()),
            statistics: statistics::Statistics(monitor.clone()),
            observer: observation::Observer(monitor.clone()),
            redelivery: redelivery::Redelivery(monitor.clone()),
            stop: stop::Stop(monitor.clone()),
            end: end_status::End(monitor.clone()),
            notifications: notifications::Notifications(monitor),
        }
    }
}
