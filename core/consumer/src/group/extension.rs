//! Extends a classic group to the partitions that its topic has gained. Brokers do that only for a group without members.
//!
//! A member that is about to join an empty group extends it first. A running member *steps aside*: it commits, leaves,
//! and waits for the group to empty. Its leave is a rebalance, after which the others notice the new count and do the
//! same. Members that never do, such as those of other clients, end the wait by its timeout.

use cursus_wire::{Meaning, Topic, reply::GroupStatus};
use tokio::time::{Duration, Instant, sleep};

use super::lookup::check_not_closing;
use crate::logging;
use crate::transport::{Coordinator, RequestError};
use crate::{context::Context, metadata::GroupSize};

/// How often a member that has stepped aside looks at its group.
const STATUS_INTERVAL: Duration = Duration::from_millis(200);

/// The time that a member may need to leave, once a heartbeat has told it of a rebalance.
const TIME_TO_LEAVE: Duration = Duration::from_secs(2);

/// One member's attempts to extend its group.
#[derive(Clone, Default)]
pub(super) struct Extension {
    /// The topic's partition count, as last seen.
    pub(super) count: usize,
    last: Option<Attempt>,
    is_postponed: bool,
}

/// An occasion on which the member stepped aside.
#[derive(Clone, Copy)]
struct Attempt {
    count: usize,
    was_alone: bool,
    deadline: Instant,
}

impl Extension {
    /// Whether to step aside. A member does so once for each count, and once more when the members that stayed are gone.
    pub(super) fn is_due(&self, size: GroupSize) -> bool {
        self.last.is_none_or(|last| last.count != self.count || (size.members == 1 && !last.was_alone))
    }

    /// Whether to follow a rebalance first, which would make the last commit fail. Once is enough, because commits are
    /// frequent after a rebalance, and a large group has one for each member that leaves.
    pub(super) fn postpone(&mut self, size: GroupSize, own_generation: u64) -> bool {
        self.is_postponed = !self.is_postponed && size.generation != own_generation;
        self.is_postponed
    }

    pub(super) fn begin(&mut self, cx: &Context, size: GroupSize) {
        let deadline = Instant::now() + patience(cx);
        self.last = Some(Attempt { count: self.count, was_alone: size.members == 1, deadline });
    }

    /// Extends the group before a join, if `status` shows that it is too small. A refusal is no error, because the
    /// member can still read the partitions that the group has.
    pub(super) async fn run(
        &self,
        cx: &Context,
        coordinator: &Coordinator,
        topic: &Topic,
        mut status: GroupStatus,
    ) -> Result<(), RequestError> {
        let protocol = cx.negotiator.protocol();
        let mut deadline = self.last.map_or_else(Instant::now, |last| last.deadline);
        let mut fewest_members = status.members.len();
        while protocol.extends_groups() && self.is_too_small(&status, topic) {
            if status.members.is_empty() {
                let group = coordinator.group();
                match protocol.extend_group(coordinator, topic).await {
                    Ok(()) => {
                        logging::info!(target: "cursus_consumer::group", %group, "extended the group to all partitions of {topic}");
                        break;
                    }
                    // Another member may have joined, or a transaction is still committing offsets.
                    Err(error) if error.means(&Meaning::Transient) => {}
                    Err(error) => {
                        logging::debug!(target: "cursus_consumer::group", %group, %error, "could not extend the group");
                        break;
                    }
                }
            }
            if Instant::now() >= deadline {
                break;
            }

            sleep(STATUS_INTERVAL).await;
            check_not_closing(cx)?;
            status = coordinator.status().await?;
            // A large group needs several rebalances to empty, so wait for as long as it keeps shrinking.
            if status.members.len() < fewest_members {
                fewest_members = status.members.len();
                deadline = Instant::now() + patience(cx);
            }
        }
        check_not_closing(cx)
    }

    fn is_too_small(&self, status: &GroupStatus, topic: &Topic) -> bool {
        status.topic_name == topic.as_str() && (1..self.count).contains(&status.partition_count)
    }
}

/// How long to wait for the next member to leave. It allows for one lost heartbeat.
fn patience(cx: &Context) -> Duration {
    2 * Duration::from_millis(cx.settings.heartbeat_interval_ms()) + TIME_TO_LEAVE
}
