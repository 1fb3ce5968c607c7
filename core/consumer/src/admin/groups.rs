//! Lists and describes groups without joining them.

use std::collections::{BTreeMap, BTreeSet};

use cursus_wire::command::{ListCluster, ListGroups};
use cursus_wire::{Group, Meaning};
use futures_util::future::join_all;
use tokio::time::{Duration, Instant, sleep};

use super::client::{Admin, name};
use crate::transport::{Coordinator, RequestError, quorum};
use crate::{GroupDescription, address::Address, error::Result};
use crate::{absence::Absence, sightings::Subject};

/// The delay between lookups of a group that appears to be missing.
const CONFIRMATION_INTERVAL: Duration = Duration::from_millis(100);

/// A group's topics and size. They are empty and `None` if the coordinator does not describe the group, as for a
/// subscription group or after a failed lookup.
#[derive(Debug, Clone, Default)]
pub struct GroupSummary {
    /// The topics that the group reads.
    pub topics: Vec<String>,
    /// The number of members.
    pub members: Option<usize>,
}

/// The groups of a cluster.
#[derive(Debug, Clone, Default)]
pub struct GroupListing {
    /// The groups by name.
    pub groups: BTreeMap<String, GroupSummary>,
    /// The failures that may have left the listing incomplete.
    pub problems: BTreeSet<String>,
}

impl Admin {
    /// Lists the groups. Every known broker is asked, because their lists can differ.
    pub async fn groups(&self) -> Result<GroupListing> {
        let pool = &self.cx.pool;
        let (first, source) = self.retry("list the groups", || pool.call_any(&ListGroups {})).await?;

        let mut brokers = BTreeSet::from_iter(self.cx.settings.bootstrap());
        // Ignore a failure to list the cluster: it fails on a standalone broker, and without the admin permission.
        if let Ok(cluster) = pool.call(&source, &ListCluster {}, None).await {
            let addresses = cluster.brokers.iter().filter_map(|broker| broker.client_addr.parse::<Address>().ok());
            brokers.extend(addresses.map(|address| pool.routes().locate(address, &source)));
        }
        brokers.remove(&source);

        let mut names = BTreeSet::from_iter(first.groups);
        let mut listing = GroupListing::default();
        for reply in join_all(brokers.iter().map(|broker| pool.call(broker, &ListGroups {}, None))).await {
            match reply {
                Ok(reply) => names.extend(reply.groups),
                Err(error) => {
                    listing.problems.insert(error.to_string());
                }
            }
        }

        // Otherwise each of the lookups below would ask for the brokers.
        quorum::ensure_discovered(pool, &source).await;
        let lookups = names.iter().map(|name| async move {
            let Ok(group) = Group::new(name) else { return Ok(None) };
            summary(&self.coordinator(&group)).await
        });
        for (result, name) in join_all(lookups).await.into_iter().zip(&names) {
            if let Err(error) = &result {
                listing.problems.insert(error.to_string());
            }
            listing.groups.insert(name.clone(), result.ok().flatten().unwrap_or_default());
        }
        Ok(listing)
    }

    /// Looks a group up, and returns `None` if it does not exist. A restarted coordinator may report an existing group
    /// as missing, so the lookup is repeated for `topic_missing_timeout_ms`, and at least once. With Wire v2, whose
    /// brokers report that they are recovering instead, it is repeated only once.
    pub async fn find_group(&self, group: &str) -> Result<Option<GroupSummary>> {
        let coordinator = self.coordinator(&name(group)?);
        let action = format!("look up group {group}");
        let mut absence = Absence::of(Subject::Group(coordinator.group().clone()));
        let mut is_repeated = false;
        loop {
            let requested = Instant::now();
            if let Some(found) = self.retry(&action, || summary(&coordinator)).await? {
                return Ok(Some(found));
            }

            let is_missing = self.cx.negotiator.protocol().reports_recovery() || absence.on_denial(&self.cx, requested);
            if is_missing && is_repeated {
                return Ok(None);
            }
            is_repeated = true;
            coordinator.doubt();
            sleep(CONFIRMATION_INTERVAL).await;
        }
    }

    /// Like [`find_group`](Self::find_group), but believes the first report that the group is missing.
    pub async fn find_group_once(&self, group: &str) -> Result<Option<GroupSummary>> {
        let coordinator = self.coordinator(&name(group)?);
        self.retry(&format!("look up group {group}"), || summary(&coordinator)).await
    }

    /// Returns an existing group's members, and its lag in one topic.
    pub async fn describe_group(&self, group: &str, topic: &str) -> Result<GroupDescription> {
        let client = self.queries(Some(name(group)?), &name(topic)?);
        let deadline = Instant::now().checked_add(self.timeout);
        let query = client.retry("the group description", || client.describe(std::slice::from_ref(&client), deadline));
        self.within(&format!("describe group {group}"), Box::pin(query)).await
    }

    /// Returns an existing group's committed offsets in partition order. Fails at once if the group is not found.
    pub async fn committed(&self, group: &str, topic: &str) -> Result<Vec<Option<u64>>> {
        let client = self.queries(Some(name(group)?), &name(topic)?);
        self.retry(&format!("get the offsets of group {group}"), || client.all_committed()).await
    }
}

/// Looks a group up once, without retrying. Returns `None` if the coordinator does not know the group.
pub(super) async fn summary(coordinator: &Coordinator) -> Result<Option<GroupSummary>, RequestError> {
    match coordinator.status().await {
        Ok(status) => {
            let mut topics = if status.topics.is_empty() { vec![status.topic_name] } else { status.topics };
            topics.retain(|topic| !topic.is_empty());
            Ok(Some(GroupSummary { topics, members: Some(status.members.len()) }))
        }
        Err(error) if error.means(&Meaning::GroupNotFound) => Ok(None),
        // The group exists, but it is a subscription group, which GROUP_STATUS cannot describe.
        Err(error) if error.means(&Meaning::OtherProtocol) => Ok(Some(GroupSummary::default())),
        Err(error) => Err(error),
    }
}
