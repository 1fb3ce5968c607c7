//! The checks before a cooperative join, which creates a missing group and converts an empty one.
//!
//! [`RequestError::Withdrawn`] means that the member has no session to end and must not start one.

use cursus_wire::{Meaning, Member, cooperative::FEATURE, extended::Help};

use crate::context::Context;
use crate::group::lookup::{JoinError, Purpose, check_not_closing, lookup, unsupported};
use crate::group::member::Kind;
use crate::transport::{Coordinator, RequestError, is_retryable};

/// Checks a join that starts a session.
pub(super) async fn may_join(cx: &Context, coordinator: &Coordinator, may_convert: bool) -> Result<(), JoinError> {
    // Even if one of these requests was lost, the join was not sent.
    is_enabled(cx, coordinator).await.map_err(|error| match error {
        JoinError::Request(error) if !error.means(&Meaning::Unauthorized) => {
            RequestError::Unsent(error.to_string()).into()
        }
        fatal => fatal,
    })?;
    if !may_convert {
        group_exists(coordinator).await?;
    }
    Ok(check_not_closing(cx)?)
}

/// A broker without the feature would ignore `protocol=cooperative` and add a classic member.
async fn is_enabled(cx: &Context, coordinator: &Coordinator) -> Result<(), JoinError> {
    let is_possible = cx.negotiator.protocol().has_group_kinds();
    if !is_possible || !coordinator.call(&Help {}).await?.features.iter().any(|feature| feature == FEATURE) {
        return Err(JoinError::Fatal(unsupported(cx, Kind::Cooperative)));
    }
    if cx.settings.require_existing_group() {
        lookup(cx, coordinator, Purpose::SingleTopic).await?;
    }
    Ok(())
}

/// A group that cannot be described is assumed to exist, because it has rejected a classic join.
async fn group_exists(coordinator: &Coordinator) -> Result<(), RequestError> {
    match coordinator.status().await {
        Err(error) if error.means(&Meaning::GroupNotFound) => Err(error),
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => Ok(()),
        result => result.map(drop).map_err(|error| RequestError::Unsent(error.to_string())),
    }
}

/// A join changes nothing only if the member is in the group already. If that is unknown, its session is left to expire.
pub(super) async fn is_member(coordinator: &Coordinator, id: &Member) -> Result<(), RequestError> {
    let is_listed = match coordinator.status().await {
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => false,
        result => result?.members.iter().any(|member| member.member_id == id.as_str()),
    };
    if is_listed { Ok(()) } else { Err(RequestError::Withdrawn(format!("the group does not list member {id}"))) }
}
