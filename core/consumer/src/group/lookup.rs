//! Looks a group up before a join, because the join would create a missing group or take partitions of a multi-topic one.

use cursus_wire::{Meaning, reply::GroupStatus};
use tokio::time::{Duration, Instant, sleep};

use crate::error::{Error, ErrorKind};
pub(super) use crate::offsets::ResetError as JoinError;
use crate::transport::{Coordinator, RequestError, is_retryable};
use crate::{context::Context, types::State};

/// Returns `None` if the group does not exist. With `require_existing_group` that is fatal, once it has lasted for as long as
/// a restarted broker may need to recover.
pub(super) async fn lookup(cx: &Context, coordinator: &Coordinator) -> Result<Option<GroupStatus>, JoinError> {
    let (started, mut backoff) = (Instant::now(), cx.backoff());
    let timeout = Duration::from_millis(cx.settings.topic_missing_timeout_ms());
    let (group, setting) = (coordinator.group().as_str(), cx.settings.spelled("require_existing_group"));
    loop {
        let result = coordinator.status().await;
        if cx.delivery.lifecycle.state() == State::Closing {
            return Err(RequestError::Withdrawn("the consumer is closing".to_owned()).into());
        }
        let error = match result {
            Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => error,
            result => return Ok(Some(result?)),
        };
        let (kind, message) = match error.meaning() {
            // Otherwise the member would register a group that it cannot verify or join.
            Meaning::Unauthorized if cx.settings.group_protocol() == "multi_topic" => (
                ErrorKind::Authorization,
                format!("not allowed to describe multi-topic group {group:?}: grant that permission ({error})"),
            ),
            // A classic member checks the group's kind again if its assignment is empty.
            _ if cx.settings.group_protocol() == "classic" && !cx.settings.require_existing_group() => return Ok(None),
            // Joining must also work with credentials that may not describe the group.
            Meaning::GroupNotFound | Meaning::Unauthorized | Meaning::Unsupported
                if !cx.settings.require_existing_group() =>
            {
                return Ok(None);
            }
            Meaning::GroupNotFound if started.elapsed() < timeout => {
                sleep(backoff.next().min(timeout)).await;
                continue;
            }
            Meaning::GroupNotFound => (
                ErrorKind::GroupTopicMismatch,
                format!(
                    "group {group:?} does not exist, and {setting} is set: correct its name, or unset {setting} to create it"
                ),
            ),
            Meaning::Unauthorized => (
                ErrorKind::Authorization,
                format!("not allowed to describe group {group:?}, which {setting} requires: {error}"),
            ),
            _ => return Err(RequestError::Broker(error).into()),
        };
        return Err(JoinError::Fatal(Error::from_broker(kind, message, error)));
    }
}

/// The error for a `group_protocol` that the brokers lack.
pub(super) fn unsupported(cx: &Context, remedy: &str) -> Error {
    let (name, value) = (cx.settings.spelled("group_protocol"), cx.settings.group_protocol());
    let message = format!("the brokers do not offer {name}={value}: {remedy}, or set {name} to classic");
    Error::new(ErrorKind::Unsupported, message)
}
