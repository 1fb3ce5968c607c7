//! Looks a group up with GROUP_STATUS before a join. An unchecked single-topic join would create a missing group, or
//! take partitions away from the members of a multi-topic group.

use cursus_wire::{Meaning, reply::GroupStatus};
use tokio::time::{Instant, sleep};

use crate::error::{Error, ErrorKind};
pub(super) use crate::offsets::ResetError as JoinError;
use crate::transport::{Coordinator, RequestError, is_retryable};
use crate::{absence::Absence, sightings::Subject};
use crate::{context::Context, health::Operation, types::State};

/// The maximum number of GROUP_STATUS attempts before a single-topic join that does not need the result, if the
/// coordinator rejects them with an error that this client has no specific handling for.
const MAX_OPTIONAL_ATTEMPTS: u32 = 5;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LookupPurpose {
    /// The lookup precedes a single-topic join, which goes ahead even without a result unless `require_existing_group`
    /// is set.
    SingleTopic,
    /// The lookup precedes a multi-topic join, which needs the group's registered topics from the result.
    MultiTopic,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Cooperative,
    MultiTopic,
}

/// Returns the group's status. Returns `None` if the group does not exist, or if the lookup fails permanently before a
/// single-topic join, which can do without it. With `require_existing_group` a missing group is fatal, once it has been
/// missing for as long as a restarted broker may need to recover.
pub(super) async fn lookup(
    cx: &Context,
    coordinator: &Coordinator,
    purpose: LookupPurpose,
) -> Result<Option<GroupStatus>, JoinError> {
    let mut backoff = cx.backoff();
    let mut attempts = 0;
    let mut absence = Absence::of(Subject::Group(coordinator.group().clone()));
    let group = coordinator.group().as_str();
    let setting = cx.settings.spelled("require_existing_group");
    let must_exist = cx.settings.require_existing_group();
    let is_optional = purpose == LookupPurpose::SingleTopic && !must_exist;

    loop {
        let requested = Instant::now();
        let result = coordinator.status().await;
        attempts += 1;
        check_not_closing(cx)?;
        let error = match result {
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => error,
            result => return Ok(Some(result?)),
        };

        let meaning = error.meaning();
        if meaning == Meaning::Permanent && is_optional && attempts < MAX_OPTIONAL_ATTEMPTS {
            sleep(backoff.next()).await;
            continue;
        }
        if matches!(meaning, Meaning::GroupNotFound | Meaning::Unsupported) && !must_exist {
            return Ok(None);
        }
        if is_optional && !is_multi_topic(cx, coordinator).await? {
            check_not_closing(cx)?;
            return Ok(None);
        }
        if meaning == Meaning::GroupNotFound {
            let has_lasted = absence.on_denial(cx, requested);
            if !has_lasted {
                cx.health.failed(Operation::Membership(coordinator.group().clone()), &error.to_string());
                coordinator.doubt();
                sleep(absence.limit_delay(cx, backoff.next())).await;
                continue;
            }
        }

        let (kind, message) = match meaning {
            Meaning::GroupNotFound => (
                ErrorKind::GroupTopicMismatch,
                format!(
                    "group {group:?} does not exist, and {setting} is set: correct its name, or unset {setting} to create it"
                ),
            ),
            Meaning::Unauthorized => {
                let feature =
                    if purpose == LookupPurpose::SingleTopic && must_exist { &*setting } else { "a multi-topic group" };
                let problem = format!("not allowed to describe group {group:?}, which {feature} requires");
                (ErrorKind::Authorization, format!("{problem}: grant that permission ({error})"))
            }
            _ => return Err(RequestError::Broker(error).into()),
        };
        return Err(JoinError::Fatal(Error::from_broker(kind, message, error)));
    }
}

/// Finds out without GROUP_STATUS whether the group is a multi-topic group.
async fn is_multi_topic(cx: &Context, coordinator: &Coordinator) -> Result<bool, RequestError> {
    if !cx.negotiator.protocol().has_group_kinds() {
        return Ok(false);
    }
    coordinator.is_multi_topic().await
}

/// Fails if the consumer is closing. A join at that point would only make the group rebalance twice, and could create
/// the group or convert it into a cooperative one.
pub(super) fn check_not_closing(cx: &Context) -> Result<(), RequestError> {
    match cx.delivery.lifecycle.state() {
        State::Closing => Err(RequestError::Withdrawn("the consumer is closing".to_owned())),
        _ => Ok(()),
    }
}

/// Returns the error for a kind of group (cooperative or multi-topic) that the brokers do not support.
pub(super) fn unsupported(cx: &Context, kind: Kind) -> Error {
    let protocol = cx.settings.spelled("group_protocol");
    let template = cx.settings.spelled("group_template");
    let problem = match kind {
        Kind::MultiTopic => "multi-topic groups need Wire v2, but the connection uses Wire v1: use Wire v2 brokers",
        Kind::Cooperative if cx.negotiator.protocol().has_group_kinds() => {
            "cooperative groups are disabled on the brokers: enable consumer_cooperative_enabled there"
        }
        Kind::Cooperative => "cooperative groups need Wire v2, but the connection uses Wire v1: use Wire v2 brokers",
    };
    let alternative = match kind {
        _ if cx.settings.group_protocol() == "auto" => "use another group, because this one is not classic".to_owned(),
        Kind::Cooperative => format!("set {protocol} to classic"),
        Kind::MultiTopic => format!("set {protocol} to classic and set {template}"),
    };
    Error::new(ErrorKind::Unsupported, format!("{problem}, or {alternative}"))
}
