//! Warns before the command takes the records of a group that may belong to a service. It never asks or refuses, because
//! scripts do that on purpose.

use std::io::{self, IsTerminal};

use cursus_consumer::ErrorKind;
use tokio::time::{Duration, sleep};

use crate::arguments::{Arguments, Position};
use crate::clients::{Clients, GroupClient};
use crate::failure::Result;
use crate::output::report;

const TIME_TO_CANCEL: Duration = Duration::from_secs(5);

pub(super) async fn before_joining(arguments: &Arguments, clients: &Clients<'_>) -> Result<()> {
    let group = clients.group(arguments.group.as_deref())?;
    let name = &group.name;
    let summary = unless_refused(group.admin.find_group_once(name).await)?;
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
    if has_commits && let Some(start) = arguments.start.as_ref().and_then(Position::keyword) {
        report(
            "Brokers cannot rewind a group: --from applies only to partitions without a commit. For a new group, run:",
        );
        report(&replay_command(arguments, start));
    }
    if !committed.is_empty() {
        let offsets = current_offsets(&group, &arguments.topic, &committed).await;
        report("To get the taken records back, move the service to a new group at the current offsets:");
        report(&replay_command(arguments, &offsets));
    }
    if io::stdin().is_terminal() && io::stdout().is_terminal() {
        report(&format!("Joining in {} seconds. Press Ctrl-C to cancel.", TIME_TO_CANCEL.as_secs()));
        sleep(TIME_TO_CANCEL).await;
    }
    Ok(())
}

/// Brokers refuse a lookup if the group does not exist yet, or if the principal may only join it.
fn unless_refused<T: Default>(result: cursus_consumer::Result<T>) -> cursus_consumer::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::Broker => Ok(T::default()),
        result => result,
    }
}

/// Returns the group's offsets as `--from` takes them: within each log, and for every partition, because a replay starts
/// any other at its end.
async fn current_offsets(group: &GroupClient, topic: &str, committed: &[Option<u64>]) -> String {
    let (logs, _) = group.admin.partitions(topic).await.unwrap_or_default();
    let mut entries = Vec::new();
    for (partition, offset) in committed.iter().enumerate() {
        let (begin, end) = logs.get(partition).and_then(|log| log.offsets).unwrap_or((0, u64::MAX));
        let offset = offset.unwrap_or(begin).max(begin).min(end);
        entries.push(format!("{partition}:{offset}"));
    }
    entries.join(",")
}

fn replay_command(arguments: &Arguments, position: &str) -> String {
    let quote = |word: &str| shlex::try_quote(word).unwrap_or_default().into_owned();
    let mut command = format!("  cursus-consumer {} --replay NEW_GROUP --from {position}", quote(&arguments.topic));
    if let Some(brokers) = &arguments.brokers {
        command += &format!(" --brokers {}", quote(brokers));
    }
    if let Some(path) = &arguments.settings_file {
        command += &format!(" --settings {}", quote(&path.to_string_lossy()));
    }
    // They are not repeated, because they may include a token.
    if !arguments.overrides.is_empty() {
        command += "  # with the same --set options";
    }
    command
}
