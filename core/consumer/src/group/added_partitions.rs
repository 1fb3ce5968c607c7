//! Recognises a cooperative group that the broker has disabled permanently, because partitions were added to its topic.
//! Only brokers from before December 2026 do that.
//!
//! The broker returns the cause only to the first request after that change. All others get `coordinator_not_available`,
//! which is also routine while the coordinator stores a membership change.

use cursus_wire::{BrokerError, Group, Topic};
use tokio::time::{Duration, sleep};

use crate::error::{Error, ErrorKind};
use crate::replay_command::ReplayCommand;
use crate::{offsets::QueryClient, settings::Settings};

/// How long membership requests must fail before the partition counts are compared. Routine failures end sooner.
const CHECK_DELAY: Duration = Duration::from_secs(2);

pub(super) fn is_cause_of(error: &BrokerError) -> bool {
    error.field("reason").is_some_and(|reason| reason.contains("differs from group topology"))
}

/// Waits, and then returns the fatal error if the group is cooperative and has fewer partitions than its topic.
/// `is_cooperative` is false if the caller does not know the kind of group.
pub(super) async fn check(client: QueryClient, is_cooperative: bool) -> Option<Error> {
    sleep(CHECK_DELAY).await;
    let partitions = client.partitions().await.ok()?.len();
    let status = client.coordinator.status().await.ok()?;

    // In any other kind of group, a join raises the generation. A converted group keeps its last one.
    let looks_cooperative = status.generation == 0 && !status.members.is_empty();
    let is_cooperative = is_cooperative || looks_cooperative;
    let has_grown =
        status.topic_name == client.logs.topic.as_str() && (1..partitions).contains(&status.partition_count);
    if !is_cooperative || !has_grown {
        return None;
    }

    let will_grow = client.coordinator.grows_cooperative_groups().await.ok()?;
    (!will_grow).then(|| error(&client.cx.settings, &client.group, &client.logs.topic))
}

pub(super) fn error(settings: &Settings, group: &Group, topic: &Topic) -> Error {
    let steps = ReplayCommand::new(settings, topic).steps(settings, false);
    let message = format!(
        "the broker has permanently disabled cooperative group {:?}, because partitions were added to topic {:?}. Move \
         to a new group: {steps}",
        group.as_str(),
        topic.as_str()
    );
    Error::new(ErrorKind::GroupTopicMismatch, message)
}
