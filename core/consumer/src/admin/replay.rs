//! Creates a group at chosen offsets. Only a member can commit, so this joins, commits and leaves.

use std::collections::BTreeMap;
use std::sync::Arc;

use cursus_wire::command::{BatchCommit, Commits, JoinGroup, LeaveGroup};
use cursus_wire::{Meaning, Member};

use super::client::{Admin, name};
use crate::error::{Error, ErrorKind, Result};
use crate::transport::{Precondition, RequestError};
use crate::{offsets::QueryClient, protocol::Fencing};

impl Admin {
    /// Checks that `group` can be created: fails if a group of that name already exists.
    pub async fn check_new_group(&self, group: &str) -> Result<()> {
        if self.find_group(group).await?.is_none() {
            return Ok(());
        }
        let message = format!("group {group} already exists, and brokers cannot rewind a group: choose a new name");
        Err(Error::new(ErrorKind::InvalidArgument, message))
    }

    /// Creates a classic (single-topic, eagerly rebalanced) group with these committed offsets. Fails without joining
    /// if the group exists.
    ///
    /// Not cancel safe: the group may be left without offsets, and with a member until its session expires.
    pub async fn create_group(&self, group: &str, topic: &str, offsets: &BTreeMap<u32, u64>) -> Result<()> {
        let client = self.queries(Some(name(group)?), &name(topic)?);
        self.check_new_group(group).await?;
        let incomplete = |error: Error| {
            let message = format!("{error}. Group {group} may exist without the chosen offsets: use another name");
            Error::new(error.kind(), message)
        };

        let request = JoinGroup {
            topic: client.logs.topic.clone(),
            group: client.group.clone(),
            member: client.logs.member.clone(),
            generation: None,
        };
        // Do not retry the join: if the first one took effect, the group would have two members, and the second could
        // not commit every partition.
        let joined = client.coordinator.join(&request).await;
        let joined = joined
            .map_err(|error| incomplete(Error::new(ErrorKind::Broker, format!("cannot join the group: {error}"))))?;

        let result = self.commit_as_only_member(&client, &joined.member, offsets).await;
        // If leaving fails, the member expires with its session, and the offsets are still valid.
        let _ = self.retry("leave the group", || leave(&client, &joined.member)).await;
        result.map_err(incomplete)
    }

    /// Commits the offsets, after checking that no other client has joined the group or committed to it. The check is
    /// needed because brokers cannot atomically create a group only if it is missing.
    async fn commit_as_only_member(
        &self,
        client: &QueryClient,
        member: &Member,
        offsets: &BTreeMap<u32, u64>,
    ) -> Result<()> {
        let joined = || async {
            match client.coordinator.status().await {
                Ok(status) if status.members.iter().any(|listed| listed.member_id == member.as_str()) => Ok(status),
                Err(error) if !error.means(&Meaning::GroupNotFound) => Err(error),
                _ => Err(RequestError::Unsent("the coordinator does not list the new member".to_owned())),
            }
        };
        let status = self.retry("confirm the join", joined).await?;

        let existing = self.retry("get the group's offsets", || client.all_committed()).await?;
        if status.members.len() > 1 || existing.iter().any(Option::is_some) {
            let message =
                "another client has used the group while it was being created, so its start offsets were not committed";
            return Err(Error::new(ErrorKind::InvalidState, message));
        }

        let request = BatchCommit {
            topic: client.logs.topic.clone(),
            group: client.group.clone(),
            member: member.clone(),
            generation: Some(status.generation),
            commits: Commits(offsets.clone().into_iter().collect()),
        };
        let protocol = self.cx.negotiator.protocol();
        let always = Arc::new(Precondition::new(|| true));
        let commit = || async {
            protocol.commit(&client.coordinator, request.clone(), &Fencing::Generation, &always).await.result
        };
        let count = self.retry("commit the offsets", commit).await?.count;
        if count < offsets.len() {
            let message = format!("the broker stored only {count} of {} offsets", offsets.len());
            return Err(Error::new(ErrorKind::Broker, message));
        }
        protocol.commits_visible().await;
        Ok(())
    }
}

async fn leave(client: &QueryClient, member: &Member) -> Result<(), RequestError> {
    let generation = Some(client.coordinator.status().await?.generation);
    let request = LeaveGroup {
        topic: client.logs.topic.clone(),
        group: client.group.clone(),
        member: member.clone(),
        generation,
    };
    client.coordinator.call(&request).await?;
    Ok(())
}
