//! Warns before the command takes the records of a group that may belong to a service. It never asks, because scripts do
//! that on purpose, and refuses only what would lock the service out of its group.

use std::io::{self, IsTerminal};

use cursus_consumer::{ErrorKind, admin::ReplayCommand};
use tokio::time::{Duration, sleep};

use crate::arguments::{Arguments, Position};
use crate::clients::{Clients, GroupClient};
use crate::configuration::Configuration;
use crate::failure::Result;
use crate::output::{is_stderr_terminal, report};

const TIME_TO_CANCEL: Duration = Duration::from_secs(5);

pub(super) async fn before_joining(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = clients.group(arguments.group.as_deref())?;
    let name = &group.name;
    let summary = unless_refused(group.admin.find_group_once(name).await)?;
    if summary.is_none() {
        check_registration(arguments, clients)?;
    }
    let members = summary.and_then(|summary| summary.members).unwrap_or(0);
    let may_be_mistaken = arguments.start.is_some() || arguments.watch;
    if members == 0 && !may_be_mistaken {
        return Ok(());
    }
    let committed = unless_refused(group.admin.committed(name, &arguments.topic).await)?;
    let has_commits = committed.iter().flatten().any(|offset| *offset > 0);
    let finding = match members {
        0 if !has_commits => return Ok(()),
        0 => "committed offsets".to_owned(),
        1 => "another member".to_owned(),
        _ => format!("{members} other members"),
    };

    report(&format!(
        "warning: group {name} has {finding}. This command will take and commit that group's records, so its service \
         will not receive them. Leave out --group to only read them."
    ));
    if arguments.watch {
        report("To watch the group's lag without joining it, add --lag.");
    }
    let advice = Advice::new(arguments, clients, &group).await?;
    if has_commits && let Some(start) = arguments.start.as_ref().and_then(Position::keyword) {
        report(
            "Brokers cannot rewind a group: --from applies only to partitions without a commit. For a new group, run:",
        );
        if advice.is_multi_topic {
            let bound = if start == "latest" { u64::MAX } else { 0 };
            advice.report(offsets_within_logs(&group, &arguments.topic, &vec![Some(bound); committed.len()]).await);
        } else {
            advice.report(start.to_owned());
        }
    }
    if !committed.is_empty() {
        let offsets = offsets_within_logs(&group, &arguments.topic, &committed).await;
        report("To get the taken records back, move the service to a new group at the current offsets:");
        advice.report(offsets);
    }
    if io::stdin().is_terminal() && is_stderr_terminal() {
        report(&format!("Joining in {} seconds. Press Ctrl-C to cancel.", TIME_TO_CANCEL.as_secs()));
        sleep(TIME_TO_CANCEL).await;
    }
    Ok(())
}

/// A group's first member fixes its kind and its topics, and the command reads only one topic.
fn check_registration(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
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
    if topics.len() <= 1 {
        return Ok(());
    }
    let message = format!(
        "this command would permanently register group {} for {} alone, but its service reads {}: leave out --group, \
         or name another group",
        group.unwrap_or_default(),
        arguments.topic,
        topics.join(", ")
    );
    Err(message.into())
}

/// Brokers refuse a lookup if the group does not exist yet, or if the principal may only join it.
fn unless_refused<T: Default>(result: cursus_consumer::Result<T>) -> cursus_consumer::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::Broker => Ok(T::default()),
        result => result,
    }
}

/// Returns offsets as `--from` takes them: within each log, and for every partition, because a replay starts
/// any other at its end.
async fn offsets_within_logs(group: &GroupClient, topic: &str, offsets: &[Option<u64>]) -> String {
    let (logs, _) = group.admin.partitions(topic).await.unwrap_or_default();
    let mut entries = Vec::new();
    for (partition, offset) in offsets.iter().enumerate() {
        let (begin, end) = logs.get(partition).and_then(|log| log.offsets).unwrap_or((0, u64::MAX));
        let offset = offset.unwrap_or(begin).max(begin).min(end);
        entries.push(format!("{partition}:{offset}"));
    }
    entries.join(",")
}

/// How to create a new group for the service.
struct Advice {
    command: ReplayCommand,
    is_multi_topic: bool,
    has_overrides: bool,
}

impl Advice {
    async fn new(arguments: &Arguments, clients: &Clients<'_>, group: &GroupClient) -> Result<Self> {
        let configuration = clients.configuration(arguments.group.as_deref())?;
        // The groups of a template's other topics are copied from the source.
        let source = if configuration.has("group_template") { arguments.group.clone() } else { None };
        let command = ReplayCommand {
            topic: arguments.topic.clone(),
            source,
            new_group: "NEW_GROUP".to_owned(),
            from: None,
            brokers: arguments.brokers.clone(),
            settings_file: arguments.settings_file.as_ref().map(|path| path.to_string_lossy().into_owned()),
            template: configuration.text("group_template").map(str::to_owned),
        };
        let is_multi_topic = configuration.text("group_protocol") == Some("multi_topic")
            || unless_refused(group.admin.is_multi_topic(&group.name).await)?;
        Ok(Self { command, is_multi_topic, has_overrides: !arguments.overrides.is_empty() })
    }

    fn report(&self, position: String) {
        let command = ReplayCommand { from: Some(position), ..self.command.clone() };
        if self.is_multi_topic {
            report(&format!("  {}", command.multi_topic_program()));
            return;
        }
        // They are not repeated, because they may include a token.
        let comment = if self.has_overrides { "  # with the same --set options" } else { "" };
        report(&format!("  {command}{comment}"));
        if command.template.is_some() {
            report("Run it for each of the service's other topics too, without --from.");
        }
    }
}
