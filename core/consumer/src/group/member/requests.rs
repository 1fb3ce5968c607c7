//! The requests with which a classic member joins its group, stays in it and leaves it.

use std::sync::Arc;

use cursus_wire::command::{Heartbeat, JoinGroup, LeaveGroup, SyncGroup};
use cursus_wire::{Group, Member, Topic};
use futures_util::future::BoxFuture;

use super::{Response, TopicMember};
use crate::group::lookup::{JoinError, LookupPurpose, lookup};
use crate::group::{Input, expiry::SessionExpiry, extension::Extension};
use crate::offsets::{GroupOrigin, MemberGeneration};
use crate::transport::{Coordinator, RequestError};
use crate::{context::Context, settings::Reset};

/// Sends one request. It borrows nothing, so that the request can run while the `TopicMember` handles other events.
pub(super) struct ClassicRequest {
    cx: Arc<Context>,
    topic: Topic,
    group: Group,
    coordinator: Arc<Coordinator>,
    expiry: SessionExpiry,
    origin: Arc<GroupOrigin>,
    extension: Extension,
    ticket: u64,
}

impl ClassicRequest {
    pub(super) fn new(member: &TopicMember) -> Self {
        let TopicMember { cx, topic, identity, origin, extension, .. } = member;
        Self {
            cx: Arc::clone(cx),
            topic: topic.clone(),
            group: identity.group.clone(),
            coordinator: Arc::clone(&identity.coordinator),
            expiry: identity.expiry.clone(),
            origin: Arc::clone(origin),
            extension: extension.clone(),
            ticket: identity.machine.ticket(),
        }
    }

    /// Resumes the membership of `generation`, or joins as a new member if that is `None`.
    pub(super) fn join(self, member: Member, generation: Option<u64>) -> impl Future<Output = Response> {
        let Self { cx, topic, group, coordinator, expiry, origin, extension, ticket } = self;
        let request = JoinGroup { topic, group, member, generation };
        let is_new_member = generation.is_none();
        let has_group_kinds = cx.negotiator.protocol().has_group_kinds();
        let needs_lookup = has_group_kinds || cx.settings.require_existing_group();

        async move {
            if is_new_member && has_group_kinds && cx.settings.reset() != Reset::Earliest {
                match origin.has_begun(&coordinator, &request.topic).await {
                    // The join explains a refusal better.
                    Ok(_) | Err(RequestError::Broker(_)) => {}
                    Err(error) => return Response::Request { ticket, result: Err(error.into()) },
                }
            }
            if needs_lookup && is_new_member {
                match lookup(&cx, &coordinator, LookupPurpose::SingleTopic).await {
                    Ok(Some(status)) if !status.topics.is_empty() => return Response::MultiTopic { ticket },
                    Ok(Some(status)) => {
                        origin.on_partition_count(status.partition_count);
                        if let Err(error) = extension.run(&cx, &coordinator, &request.topic, status).await {
                            return Response::Request { ticket, result: Err(error.into()) };
                        }
                    }
                    Ok(None) => {}
                    Err(error) => return Response::Request { ticket, result: Err(error) },
                }
            }

            let result = expiry.renew_by(&cx, coordinator.join(&request)).await;
            if result.is_ok() && is_new_member {
                cx.health.sightings.on_write();
            }
            Response::Request { ticket, result: result.map(Input::Joined).map_err(JoinError::Request) }
        }
    }

    pub(super) async fn sync(self, member: Member, generation: u64) -> Response {
        let Self { cx, topic, group, coordinator, expiry, ticket, .. } = self;
        let request = SyncGroup { topic, group, member, generation: Some(generation) };
        let result = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await;
        Response::Request { ticket, result: result.map(Input::Synced).map_err(JoinError::Request) }
    }

    pub(super) async fn heartbeat(self, member: Member, generation: u64) -> Response {
        let Self { cx, topic, group, coordinator, expiry, .. } = self;
        let request = Heartbeat { topic, group, member: member.clone(), generation: Some(generation) };
        let result = expiry.renew_by(&cx, coordinator.call_as_member(&request)).await;
        Response::Heartbeat { sender: MemberGeneration { member, generation }, result: result.map(drop) }
    }

    pub(super) async fn leave(
        self,
        member: Member,
        generation: u64,
        final_commits: BoxFuture<'static, ()>,
    ) -> Response {
        let Self { topic, group, coordinator, ticket, .. } = self;
        final_commits.await;

        let request = LeaveGroup { topic, group, member, generation: Some(generation) };
        let result = coordinator.call_as_member(&request).await;
        Response::Request { ticket, result: result.map(|_| Input::Left).map_err(JoinError::Request) }
    }
}
