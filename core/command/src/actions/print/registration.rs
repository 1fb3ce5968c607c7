//! Keeps `--commit` from creating a group that its service could not join.

use cursus_consumer::ErrorKind;

use crate::arguments::Arguments;
use crate::clients::Clients;
use crate::configuration::Configuration;
use crate::failure::Result;

/// A group's first member fixes its kind and its topics, and the command reads only one topic.
pub(super) async fn check(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = arguments.group.as_deref();
    let configuration = clients.configuration(group)?;
    // A template gives each topic its own group, and the topics of a subscription group can change.
    if configuration.has("group_template") || configuration.text("group_protocol") == Some("subscription") {
        return Ok(());
    }

    let mut topics = Configuration::from_overrides(&arguments.overrides)?.topics().unwrap_or_default();
    let service = clients.service();
    if topics.len() <= 1 && service.text("group_id") == group && !service.has("group_template") {
        topics = service.topics().unwrap_or_default();
    }
    if topics.len() <= 1 || is_known_to_exist(clients, group).await? {
        return Ok(());
    }
    let message = format!(
        "this command would permanently register group {} for {} alone, but its service reads {}: leave out --group \
         and --commit, or name another group",
        group.unwrap_or_default(),
        arguments.topic,
        topics.join(", ")
    );
    Err(message.into())
}

async fn is_known_to_exist(clients: &Clients<'_>, name: Option<&str>) -> Result<bool> {
    let group = clients.group(name)?;
    match group.admin.find_group_once(&group.name).await {
        Ok(summary) => Ok(summary.is_some()),
        // Brokers refuse the lookup if the principal may only join the group.
        Err(error) if error.kind() == ErrorKind::Broker => Ok(false),
        Err(error) => Err(error.into()),
    }
}
