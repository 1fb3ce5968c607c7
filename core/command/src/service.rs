//! Finds the groups of a service that has one for each topic, because it sets `group_template`.

use cursus_consumer::admin::Admin;

use crate::arguments::Arguments;
use crate::clients::{Clients, GroupClient};
use crate::failure::Result;
use crate::output::report;

/// One of a service's groups.
pub(crate) struct Source {
    pub(crate) group: GroupClient,
    /// Empty for all the group's topics.
    pub(crate) topic: String,
}

/// Returns the groups that `--group` stands for.
pub(crate) async fn sources(arguments: &Arguments, clients: &Clients<'_>) -> Result<Vec<Source>> {
    let configuration = clients.configuration(arguments.group.as_deref())?;
    let group = clients.group(arguments.group.as_deref())?;
    let mut topics = Vec::new();
    if configuration.has("group_template") && !configuration.has("topic") {
        topics = configuration.topics()?;
        // The name may also be that of one existing group, such as `billing.orders`.
        if topics.is_empty() && group.admin.find_group_once(&group.name).await?.is_none() {
            topics = discover_topics(&group.admin).await;
        }
    }
    if topics.is_empty() {
        return Ok(vec![Source { group, topic: arguments.topic.clone() }]);
    }
    topics.sort();
    topics.into_iter().map(|topic| Ok(Source { group: group.for_topic(&topic)?, topic })).collect()
}

/// Returns the topics whose group exists under the name that the template gives it. This finds the topics of a service
/// that subscribes in its code.
pub(crate) async fn discover_topics(admin: &Admin) -> Vec<String> {
    let listing = match admin.groups().await {
        Ok(listing) => listing,
        Err(error) => {
            report(&format!("warning: {error}. Set topics to name the service's topics"));
            return Vec::new();
        }
    };
    if let Some(problem) = listing.problems.first() {
        report(&format!(
            "warning: some of the service's groups may be missing: {problem}. Set topics to name them all"
        ));
    }

    let mut topics = Vec::new();
    for (name, summary) in listing.groups {
        let is_named_for = |topic: &String| matches!(admin.group_of(topic), Ok(Some(group)) if group.as_str() == name);
        topics.extend(summary.topics.into_iter().filter(is_named_for));
    }
    topics
}
