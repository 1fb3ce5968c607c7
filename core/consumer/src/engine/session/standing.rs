//! How a member stands with its coordinator: as whom, for how long it has been denied, and what a refusal means.

use std::time::Duration;

use cursus_wire::{BrokerError, Group, Meaning, Member, Topic};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

use crate::backoff::Backoff;
use crate::brokers::{CallError, is_passing};
use crate::error::{Error, ErrorKind};
use crate::membership::{Event, Failure};

use super::Session;

/// For how long the coordinator may deny the group before it is believed: twice what was seen of one that came back.
const GROUP_DENIED: Duration = Duration::from_secs(30);

/// The same for a coordinator that reports its recovery. Only a request that races with the start of the recovery gets a false denial.
const GROUP_DENIED_BRIEFLY: Duration = Duration::from_secs(3);

pub(crate) struct Standing {
    /// Whose member this is, and at which generation.
    identity: Option<(Member, u64)>,
    /// Cancelled once it is that no longer.
    over: CancellationToken,
    /// The pauses between tries of what the membership needs.
    backoff: Backoff,
    /// Since when the coordinator has denied that there is such a group.
    denied_since: Option<Instant>,
    /// Why the last request of the membership failed.
    pub(super) refusal: Option<String>,
}

impl Standing {
    pub(super) fn new(backoff: Backoff) -> Self {
        Self { identity: None, over: CancellationToken::new(), backoff, denied_since: None, refusal: None }
    }

    /// Who this is now. What was begun in the name of somebody else is over.
    pub(super) fn note_identity(&mut self, identity: Option<(&Member, u64)>) {
        if identity != self.identity.as_ref().map(|(member, generation)| (member, *generation)) {
            self.identity = identity.map(|(member, generation)| (member.clone(), generation));
            self.end();
        }
    }

    /// What was begun until now is over, even where this stays the same member.
    pub(super) fn end(&mut self) {
        self.over.cancel();
        self.over = CancellationToken::new();
    }

    /// Cancelled once this is somebody else.
    pub(super) fn over(&self) -> CancellationToken {
        self.over.clone()
    }

    /// How long to wait before the next try.
    pub(super) fn pause(&mut self) -> Duration {
        self.backoff.next()
    }

    /// The coordinator knows this member: pauses start short again.
    pub(super) fn confirm(&mut self) {
        self.denied_since = None;
        self.backoff.reset();
    }

    /// The coordinator denies that there is such a group. Whether that is to be believed.
    fn believes_denial(&mut self, grace: Duration) -> bool {
        // A coordinator that has just come back denies groups until it has read its log again, which after a long absence
        // takes ten seconds and more. To join afresh there would leave a ghost, and end fences that are still good.
        let since = *self.denied_since.get_or_insert_with(Instant::now);
        if since.elapsed() < grace {
            return false;
        }
        self.denied_since = None;
        true
    }
}

impl Session {
    /// A heartbeat or a commit failed: what it says of the membership.
    pub(super) fn fenced(&mut self, member: Member, generation: u64, error: CallError) {
        let failure = self.failure(error);
        self.feed(Event::Fenced { member, generation, failure });
    }

    /// A refusal that came on one connection after another had taken the same request: where the group has moved on since, that is
    /// no less true. Nothing else is: an old coordinator knows nobody any more, and who joined afresh for that would leave a ghost.
    pub(crate) fn overhear(&mut self, refused: &BrokerError) {
        let Some((member, generation)) = self.machine.identity() else { return };
        if is_behind(&self.group, member, generation, refused) {
            let member = member.clone();
            self.fenced(member, generation, CallError::Refused(refused.clone()));
        }
    }

    /// What an error says of the membership.
    pub(super) fn failure(&mut self, error: CallError) -> Failure {
        let denied = matches!(&error, CallError::Refused(refused) if refused.meaning() == Meaning::GroupNotFound);
        if !matches!(error, CallError::Refused(_)) {
            // Out of reach it may have restarted, and then denies for a while what it will know again.
            self.standing.denied_since = None;
        }
        if !denied {
            return failure(error, &self.group, &self.topic, &self.common.shared.settings.spelled("group_protocol"));
        }
        let reports_recovery = self.common.negotiator.protocol().reports_recovery();
        if !self.standing.believes_denial(if reports_recovery { GROUP_DENIED_BRIEFLY } else { GROUP_DENIED }) {
            return Failure::InTransition;
        }
        // What was committed is gone with it.
        self.handover.forget();
        Failure::UnknownMember
    }
}

/// What a coordinator's answer means for the membership.
fn failure(error: CallError, group: &Group, topic: &Topic, protocol: &str) -> Failure {
    let CallError::Refused(refused) = error else { return Failure::Passing };
    let fatal = |kind, message: String| Failure::Fatal(Error::from_broker(kind, message, refused.clone()));
    match refused.meaning() {
        meaning if is_passing(&meaning) => Failure::InTransition,
        Meaning::GenerationMismatch { current } => Failure::GenerationMismatch { current },
        Meaning::MemberNotFound => Failure::UnknownMember,
        Meaning::OtherTopic { expected } => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} reads topic {expected:?}, not {:?}: a group reads one topic. Use another group",
                group.as_str(),
                topic.as_str()
            ),
        ),
        _ if refused.requires_cooperative_protocol() => fatal(
            ErrorKind::Unsupported,
            format!(
                "group {:?} is a cooperative group, which this client cannot join: use another group ({refused})",
                group.as_str()
            ),
        ),
        _ if refused.is_invalid_request() => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} is registered with other topics or partitions than those of {:?}: use another group ({refused})",
                group.as_str(),
                topic.as_str()
            ),
        ),
        Meaning::OtherProtocol => fatal(
            ErrorKind::GroupTopicMismatch,
            format!(
                "group {:?} is one of several topics, and can't be joined for one alone: subscribe to {topic:?} before reading \
                 begins, set {protocol} to subscription, or use another group ({refused})",
                group.as_str(),
                topic = topic.as_str()
            ),
        ),
        Meaning::Unauthorized if refused.code == "NOT_AUTHORIZED_FOR_TOPIC" => {
            fatal(ErrorKind::Authorization, format!("not allowed to read topic {:?}: {refused}", topic.as_str()))
        }
        Meaning::Unauthorized => {
            fatal(ErrorKind::Authorization, format!("not allowed in group {:?}: {refused}", group.as_str()))
        }
        // Whether anybody believes who we are is judged where connections are made. The topic's absence is judged by METADATA, from all brokers, over a while; a broker that just started says it too. And closing the
        // consumer over a code that nobody foresaw would be worse than trying on, visibly.
        _ => Failure::Passing,
    }
}

/// Whether a refusal says that the group has moved on beyond this member's generation.
fn is_behind(group: &Group, member: &Member, generation: u64, refused: &BrokerError) -> bool {
    let Meaning::GenerationMismatch { current } = refused.meaning() else { return false };
    let (group, member, requested) = (group.as_str(), member.as_str(), generation.to_string());
    let of_whom = [("group", group), ("member", member), ("requested", &requested)];
    current > generation && of_whom.iter().all(|(field, it)| refused.field(field) == Some(it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_later_generation_of_this_member_s_group_ends_its_own() {
        let (group, member) = (Group::new("g").unwrap(), Member::new("m-1").unwrap());
        let ends = |text: &str| {
            let refused = BrokerError::parse(&format!("ERROR: {text}")).unwrap().unwrap();
            is_behind(&group, &member, 4, &refused)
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
