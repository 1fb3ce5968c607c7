//! Checks a multi-topic group's registration against the subscription, and registers the group if the settings allow that.

use std::collections::BTreeSet;

use cursus_wire::command::{FetchRegistrationEpoch, RegisterGroup};
use cursus_wire::reply::{GroupStatus, RegistrationEpoch};
use cursus_wire::{Group, Meaning, Topic};
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind};
use crate::group::interface::Registration;
use crate::group::lookup::{JoinError, Kind, LookupPurpose, check_not_closing, lookup, unsupported};
use crate::transport::{Coordinator, RequestError};
use crate::{absence::Absence, sightings::Subject};
use crate::{context::Context, settings::GroupKind};

/// How many partitions of each topic `fetch_epoch` tries at most, to find one for which FETCH_OFFSET succeeds.
const MAX_EPOCH_PARTITIONS: u32 = 64;

/// Returns the group's registered topics and epoch, after checking them against the subscription. Runs before every
/// join as a new member. Its GROUP_STATUS request also finds the current coordinator, which the join cannot do: a
/// former coordinator rejects a join with `missing_topic` instead of a redirect.
pub(super) async fn verify(cx: &Context, coordinator: &Coordinator) -> Result<Registration, JoinError> {
    let mut status = match lookup(cx, coordinator, LookupPurpose::MultiTopic).await {
        // Check for Wire v2 after the lookup, because the wire version is known only once a broker has responded.
        Ok(_) | Err(JoinError::Fatal(_)) if !cx.negotiator.protocol().has_group_kinds() => {
            return Err(JoinError::Fatal(unsupported(cx, Kind::MultiTopic)));
        }
        result => result?,
    };

    let group = coordinator.group();
    if cx.delivery.subscription.pattern().is_some() {
        let glob_setting = cx.settings.spelled("topic_glob");
        let problem = format!(
            "has a fixed list of topics, so a pattern subscription cannot be used: subscribe to its topics by name, or set {glob_setting}"
        );
        return Err(mismatch(group, &problem));
    }

    if status.is_none() && may_register(cx) {
        status = Some(register_and_look_up(cx, coordinator).await?);
    }
    let status = status.ok_or_else(|| RequestError::Unsent(format!("the coordinator does not know group {group}")))?;
    let topics = check_topics(cx, group, &status)?;

    let epoch = fetch_epoch(coordinator, &topics).await?;
    check_not_closing(cx)?;
    Ok(Registration { topics, epoch })
}

fn may_register(cx: &Context) -> bool {
    cx.settings.protocol() == GroupKind::MultiTopic
}

fn mismatch(group: &Group, problem: &str) -> JoinError {
    JoinError::Fatal(Error::new(ErrorKind::GroupTopicMismatch, format!("group {:?} {problem}", group.as_str())))
}

async fn register_and_look_up(cx: &Context, coordinator: &Coordinator) -> Result<GroupStatus, JoinError> {
    match register(cx, coordinator).await {
        Ok(()) => Ok(coordinator.status().await?),
        // The registration conflicts with an existing one. Another member may have registered the same topics first,
        // when the topics had fewer partitions, so look the group up and let the caller check its topics.
        Err(JoinError::Fatal(error)) if error.kind() == ErrorKind::GroupTopicMismatch => {
            lookup(cx, coordinator, LookupPurpose::MultiTopic).await?.ok_or(JoinError::Fatal(error))
        }
        Err(error) => Err(error),
    }
}

/// Returns the group's registered topics, if they are those of the subscription or the glob.
fn check_topics(cx: &Context, group: &Group, status: &GroupStatus) -> Result<BTreeSet<Topic>, JoinError> {
    let topics: BTreeSet<_> = status.topics.iter().filter_map(|name| Topic::new(name).ok()).collect();
    if topics.is_empty() {
        let problem = if may_register(cx) {
            let protocol = cx.settings.spelled("group_protocol");
            format!("is a single-topic group: set {protocol} to auto for its topic, or use another group")
        } else {
            "has been recreated as a single-topic group: restart the consumer".to_owned()
        };
        return Err(mismatch(group, &problem));
    }

    match cx.settings.topic_glob() {
        Some(glob) if glob != status.topic_pattern => {
            let has_glob = !status.topic_pattern.is_empty();
            let registered = if has_glob { status.topic_pattern.clone() } else { status.topics.join(", ") };
            let registered = crate::settings::cut(&registered);
            let glob_setting = cx.settings.spelled("topic_glob");
            let problem =
                format!("is registered for {registered:?}, not for {glob_setting}={glob:?}: use another group");
            return Err(mismatch(group, &problem));
        }
        Some(_) => {}
        None => cx.check_registered(&topics, Some(&cx.delivery.subscription.topics())).map_err(JoinError::Fatal)?,
    }
    Ok(topics)
}

/// Returns the group's registration epoch, which only FETCH_OFFSET reports. That request fails for a partition whose
/// offset a transaction is committing, so partitions are tried in turn.
async fn fetch_epoch(coordinator: &Coordinator, topics: &BTreeSet<Topic>) -> Result<Option<u64>, RequestError> {
    let group = coordinator.group();
    for topic in topics {
        for partition in 0..MAX_EPOCH_PARTITIONS {
            let request = FetchRegistrationEpoch { topic: topic.clone(), partition, group: group.clone() };
            match coordinator.call(&request).await {
                Err(RequestError::Broker(error)) if error.is_unstable_offset() => {}
                // The partition number may be past the topic's last partition, so try the next topic.
                Err(error) if partition > 0 && error.means(&Meaning::Permanent) => break,
                Ok(RegistrationEpoch(Some(0))) => {
                    return Err(RequestError::Unsent(format!("the coordinator is still recovering group {group}")));
                }
                result => return result.map(|epoch| epoch.0),
            }
        }
    }
    Err(RequestError::Unsent(format!(
        "cannot read the registration epoch of group {group} yet: transactions are committing its offsets"
    )))
}

/// Registers the group with the subscribed topics or the glob. The coordinator learns of a new topic with a delay, so
/// missing topics are fatal only after `topic_missing_timeout_ms`.
async fn register(cx: &Context, coordinator: &Coordinator) -> Result<(), JoinError> {
    let group = coordinator.group();
    let pattern = cx.settings.wire_glob();
    let mut backoff = cx.backoff();
    let mut absence = Absence::of(Subject::TopicsOf(group.clone()));
    loop {
        check_not_closing(cx)?;
        // Read the subscription again for each attempt: it may have changed, and a registration cannot be corrected
        // later.
        let topics = pattern.is_none().then(|| Vec::from_iter(cx.delivery.subscription.topics()));
        if topics.as_ref().is_some_and(Vec::is_empty) {
            return Err(RequestError::Unsent("the subscription has no topics".to_owned()).into());
        }

        let request = RegisterGroup { group: group.clone(), topics, pattern: pattern.cloned() };
        let requested = Instant::now();
        let error = match coordinator.call(&request).await {
            Ok(_) => return Ok(()),
            Err(RequestError::Broker(error)) => error,
            Err(error) => return Err(error.into()),
        };

        let is_missing = error.meaning() == Meaning::TopicNotFound || error.code == "invalid_subscription";
        if is_missing {
            let has_lasted = absence.on_denial(cx, requested);
            if !has_lasted {
                sleep(absence.limit_delay(cx, backoff.next())).await;
                continue;
            }
        }

        let kind = match error.meaning() {
            _ if is_missing => ErrorKind::UnknownTopic,
            Meaning::Unauthorized => ErrorKind::Authorization,
            _ if error.is_invalid_request() || error.code == "missing_topic" => ErrorKind::GroupTopicMismatch,
            _ => return Err(RequestError::Broker(error).into()),
        };
        let message = format!(
            "cannot register multi-topic group {:?}: {error}. Its topics must exist, and its name must be unused",
            group.as_str()
        );
        return Err(JoinError::Fatal(Error::from_broker(kind, message, error)));
    }
}
