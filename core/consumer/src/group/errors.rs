//! Decides what an error from the group coordinator means for a member: retry, rejoin or fail.

use cursus_wire::{BrokerError, Group, Meaning, Member, Topic};
use tokio::time::{Duration, Instant};

use super::membership::MembershipFailure;
use crate::error::{Error, ErrorKind};
use crate::settings::Settings;
use crate::transport::{RequestError, is_retryable};

/// How long "group not found" is retried before the consumer joins as a new member. A restarted coordinator reports
/// that error while it replays its log, and joining then would end a valid assignment and leave the old member id in
/// the group. The value is twice the longest replay observed.
pub(super) const GROUP_MISSING_GRACE: Duration = Duration::from_secs(30);

/// How long "group not found" is retried if the coordinator has a distinct error for its recovery. Such a coordinator
/// wrongly reports a missing group only to a request that races with its startup.
pub(super) const SHORT_GROUP_MISSING_GRACE: Duration = Duration::from_secs(3);

/// Tracks since when the coordinator has answered "group not found".
#[derive(Default)]
pub(super) struct MissingGroup {
    since: Option<Instant>,
}

impl MissingGroup {
    /// Records such an answer, and returns how long ago the first one came.
    pub(super) fn on_denial(&mut self) -> Duration {
        self.since.get_or_insert_with(Instant::now).elapsed()
    }

    pub(super) fn clear(&mut self) {
        self.since = None;
    }
}

/// Classifies an error from the coordinator.
pub(super) fn classify(error: RequestError, group: &Group, topic: &Topic, protocol: &str) -> MembershipFailure {
    let RequestError::Broker(error) = error else { return MembershipFailure::Retryable };
    let fatal = |kind, message: String| MembershipFailure::Fatal(Error::from_broker(kind, message, error.clone()));
    match error.meaning() {
        meaning if is_retryable(&meaning) => MembershipFailure::InTransition,
        Meaning::GenerationMismatch { current } => MembershipFailure::GenerationMismatch { current },
        Meaning::MemberNotFound => MembershipFailure::UnknownMember,
        Meaning::OtherTopic { expected } => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} reads topic {expected:?}, not {:?}: a group reads one topic. Use another group",
                group.as_str(),
                topic.as_str()
            ),
        ),
        _ if error.requires_cooperative_protocol() => fatal(
            ErrorKind::Unsupported,
            format!(
                "group {:?} is a cooperative group, so it cannot be joined as a classic one: set {protocol} to auto or cooperative ({error})",
                group.as_str()
            ),
        ),
        _ if error.is_invalid_request() => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} is registered with other topics or partitions than those of {:?}: use another group ({error})",
                group.as_str(),
                topic.as_str()
            ),
        ),
        Meaning::OtherProtocol => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} is a subscription group and can't be joined as a classic group: subscribe to {topic:?} before \
                 starting, set {protocol} to subscription, or use another group ({error})",
                group.as_str(),
                topic = topic.as_str()
            ),
        ),
        Meaning::Unauthorized if error.code == "NOT_AUTHORIZED_FOR_TOPIC" => {
            fatal(ErrorKind::Authorization, format!("not allowed to read topic {:?}: {error}", topic.as_str()))
        }
        Meaning::Unauthorized => {
            fatal(ErrorKind::Authorization, format!("not allowed to use group {:?}: {error}", group.as_str()))
        }
        // Retry all other errors. If an authentication error or a missing topic persists, the handshake or the metadata
        // component closes the consumer. An unknown code is only logged.
        _ => MembershipFailure::Retryable,
    }
}

/// Returns the fatal error for an attempt to join a multi-topic group with the classic protocol.
pub(super) fn multi_topic(settings: &Settings, group: &Group) -> MembershipFailure {
    let protocol = settings.spelled("group_protocol");
    let template = settings.spelled("group_template");
    let message = format!(
        "group {:?} is a multi-topic group: set {protocol} to auto without {template}, or use another group",
        group.as_str()
    );
    MembershipFailure::Fatal(Error::new(ErrorKind::Unsupported, message))
}

/// Whether an error says that the group has a later generation than this member.
pub(super) fn is_superseded(group: &Group, member: &Member, generation: u64, error: &BrokerError) -> bool {
    let Meaning::GenerationMismatch { current } = error.meaning() else { return false };
    let requested = generation.to_string();
    let expected = [("group", group.as_str()), ("member", member.as_str()), ("requested", &requested)];
    current > generation && expected.iter().all(|(field, value)| error.field(field) == Some(value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_generation_for_this_member_and_group_fences_it() {
        let (group, member) = (Group::new("g").unwrap(), Member::new("m-1").unwrap());
        let ends = |text: &str| {
            let error = BrokerError::parse(&format!("ERROR: {text}")).unwrap().unwrap();
            is_superseded(&group, &member, 4, &error)
        };
        assert!(ends("GEN_MISMATCH current=5 requested=4 group=g member=m-1"));
        for other in [
            "GEN_MISMATCH current=4 requested=4 group=g member=m-1",
            "GEN_MISMATCH current=3 requested=4 group=g member=m-1",
            "GEN_MISMATCH current=5 requested=3 group=g member=m-1",
            "GEN_MISMATCH current=5 requested=4 group=h member=m-1",
            "GEN_MISMATCH current=5 requested=4 group=g member=m-2",
            "member_not_found requested=4 group=g member=m-1",
        ] {
            assert!(!ends(other), "{other}");
        }
    }
}
