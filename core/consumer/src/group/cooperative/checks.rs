//! The checks that precede a cooperative join. They are needed because that join creates the group if it is missing,
//! and converts an empty classic group into a cooperative one.
//!
//! A check that fails with [`RequestError::Withdrawn`] cancels the join: the member is not in the group, so it has
//! nothing to leave, and it must not enter the group.

use cursus_wire::{Meaning, Member, command::Help, cooperative::FEATURE};
use tokio::time::Instant;

use crate::group::lookup::{JoinError, Kind, LookupPurpose, check_not_closing, lookup, unsupported};
use crate::transport::{Coordinator, RequestError, is_retryable};
use crate::{context::Context, error::Error, sightings::Subject};

/// Checks whether a member that is outside the group may send a join. Without `may_convert` (permission to create or
/// convert the group), the group must exist.
pub(super) async fn may_join(cx: &Context, coordinator: &Coordinator, may_convert: bool) -> Result<(), JoinError> {
    // Report a failed check as `Unsent`. The join itself has not been sent, so the caller must not conclude from a lost
    // response that the member may have joined.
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

/// Fails unless the coordinator supports cooperative groups, because a broker without them would ignore
/// `protocol=cooperative` and add a classic member. With `require_existing_group`, also checks that the group exists.
async fn is_enabled(cx: &Context, coordinator: &Coordinator) -> Result<(), JoinError> {
    if !cx.negotiator.protocol().has_group_kinds() {
        return Err(JoinError::Fatal(unsupported(cx, Kind::Cooperative)));
    }

    let features = coordinator.call(&Help {}).await?.features;
    if !features.iter().any(|feature| feature == FEATURE) {
        on_disabled(cx).map_err(JoinError::Fatal)?;
        return Err(RequestError::Unsent("the coordinator has not enabled cooperative groups".to_owned()).into());
    }

    if cx.settings.require_existing_group() {
        lookup(cx, coordinator, LookupPurpose::SingleTopic).await?;
    }
    Ok(())
}

/// Records that the coordinator denies cooperative groups, and fails if that has lasted. A cluster activates them some
/// time after its brokers have started.
pub(super) fn on_disabled(cx: &Context) -> Result<(), Error> {
    let mut absence = cx.cooperative_support.lock();
    if absence.on_denial(cx, Instant::now()) { Err(unsupported(cx, Kind::Cooperative)) } else { Ok(()) }
}

pub(super) fn on_enabled(cx: &Context) {
    cx.cooperative_support.lock().clear();
    cx.health.sightings.on_seen(Subject::CooperativeGroups);
}

/// Fails if the coordinator does not know the group. If GROUP_STATUS is rejected permanently for another reason, the
/// group is assumed to exist, because it has already rejected this member's classic join.
async fn group_exists(coordinator: &Coordinator) -> Result<(), RequestError> {
    match coordinator.status().await {
        Ok(_) => Ok(()),
        Err(error) if error.means(&Meaning::GroupNotFound) => Err(error),
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => Ok(()),
        Err(error) => Err(RequestError::Unsent(error.to_string())),
    }
}

/// Checks that the group lists this member, because only then is it harmless to repeat a join whose response was lost.
/// If GROUP_STATUS is rejected permanently, the join is not repeated, and any session of the member is left to expire.
pub(super) async fn is_member(coordinator: &Coordinator, id: &Member) -> Result<(), RequestError> {
    let is_listed = match coordinator.status().await {
        Err(RequestError::Broker(error)) if !is_retryable(&error.meaning()) => false,
        result => result?.members.iter().any(|member| member.member_id == id.as_str()),
    };
    if is_listed { Ok(()) } else { Err(RequestError::Withdrawn(format!("the group does not list member {id}"))) }
}
