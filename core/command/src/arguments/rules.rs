//! Rejects a command line that lacks a required option, or has one that its action would ignore.

use cursus_consumer::settings::RUN_OPTIONS;

use super::{Action, Arguments, Format};

fn refuse_if(is_broken: bool, message: &str) -> Result<(), String> {
    if is_broken { Err(message.to_owned()) } else { Ok(()) }
}

pub(super) fn check(arguments: &Arguments) -> Result<(), String> {
    check_overrides(&arguments.overrides)?;
    check_names(arguments)?;
    check_modifiers(arguments)?;
    check_action(arguments)
}

fn check_overrides(overrides: &[(String, String)]) -> Result<(), String> {
    if let Some((_, mode)) = overrides.iter().rfind(|(name, _)| name == "commit_mode") {
        refuse_if(
            !matches!(mode.trim().to_lowercase().as_str(), "" | "manual"),
            "commit_mode can only be manual: with --commit, this command commits each batch after printing it",
        )?;
    }
    for (name, _) in overrides {
        refuse_if(
            name == "stop_at_end",
            "stop_at_end cannot be set: this command stops at the end unless you pass --follow",
        )?;
        if RUN_OPTIONS.iter().any(|option| option.setting_name == name) {
            return Err(format!("{name} applies only to handlers, and this command runs none: remove it from --set"));
        }
    }
    Ok(())
}

/// An empty name usually comes from an unset shell variable.
fn check_names(arguments: &Arguments) -> Result<(), String> {
    let action = &arguments.action;
    let needs_group = match action {
        Action::Print => arguments.commit,
        Action::Replay(_) => arguments.start.is_none(),
        _ => matches!(action, Action::Lag | Action::Skip(_)),
    };
    if needs_group && let Some(option) = arguments.empty_group_option {
        return Err(format!("{option} is empty: give the group's name"));
    }

    let commits = arguments.commit || matches!(action, Action::Replay(_) | Action::Skip(_));
    refuse_if(
        commits && arguments.brokers.as_deref() == Some(""),
        "--brokers is empty, and this command commits offsets: name the brokers, or leave the option out to use the \
         configured ones",
    )?;
    refuse_if(
        arguments.settings_file.as_ref().is_some_and(|path| path.as_os_str().is_empty()),
        "--settings is empty: name a file, or leave the option out",
    )?;

    if arguments.takes_configured_topic { Ok(()) } else { check_topic(arguments) }
}

/// Fails if the action needs a topic, and has none.
pub(crate) fn check_topic(arguments: &Arguments) -> Result<(), String> {
    let action = &arguments.action;
    refuse_if(
        *action == Action::Print && arguments.watch && arguments.topic.is_empty(),
        "to watch a group's lag, add --lag; to print records, a topic is required",
    )?;
    let needs_topic = matches!(action, Action::Print | Action::Replay(_) | Action::Skip(_) | Action::DeadLetters);
    refuse_if(
        needs_topic && arguments.topic.is_empty(),
        "a topic is required: pass it as an argument; --list-topics shows the existing ones",
    )
}

fn check_modifiers(arguments: &Arguments) -> Result<(), String> {
    let action = &arguments.action;
    let skips = matches!(action, Action::Skip(_));
    let replays = matches!(action, Action::Replay(_));
    let watches_lag = *action == Action::Lag && arguments.watch;
    refuse_if(arguments.commit && *action != Action::Print, "--commit applies only to printing records: leave it out")?;
    refuse_if(arguments.dry_run && !(replays || skips), "--dry-run requires --replay or --skip")?;
    refuse_if(arguments.skip_earlier && !skips, "--skip-earlier requires --skip")?;
    refuse_if(arguments.interval.is_some() && !watches_lag, "--interval requires --lag --watch")?;
    refuse_if(
        (arguments.follow || arguments.count.is_some()) && !matches!(action, Action::Print | Action::Lag),
        "--follow, --watch and --count apply only to printing records and to --lag",
    )
}

fn check_action(arguments: &Arguments) -> Result<(), String> {
    let has_group = arguments.group.is_some();
    let has_start = arguments.start.is_some();
    let has_offset = arguments.start.as_ref().is_some_and(|start| start.keyword().is_none());
    let has_partitions = !arguments.partitions.is_empty();
    match &arguments.action {
        Action::Print if arguments.commit => {
            refuse_if(!has_group, "--commit requires --group")?;
            refuse_if(
                has_offset,
                "with --commit, --from must be earliest or latest: it applies only to partitions without a committed \
                 offset. To start at another offset, create a group there with --replay NEW_GROUP --from POSITION, then \
                 read with --group NEW_GROUP --commit",
            )?;
            refuse_if(has_partitions, "a group assigns its own partitions: leave out --partition or --commit")
        }
        Action::Print => refuse_if(
            has_group && has_start,
            "--group and --from both say where to start: leave one out, or add --commit to join the group and commit \
             the printed records",
        ),
        Action::Lag => {
            refuse_if(!has_group, "--lag requires --group")?;
            refuse_if(
                has_start,
                "--from does not apply to --lag: leave it out, or select partitions with --partition",
            )?;
            refuse_if(arguments.follow && !arguments.watch, "--follow does not apply to --lag: use --watch")?;
            refuse_if(
                arguments.count.is_some() && !arguments.watch,
                "--count does not apply to a single lag table: add --watch",
            )?;
            refuse_if(arguments.format == Format::Hex, "--format hex does not apply to --lag: use text or json")
        }
        Action::Replay(name) => {
            refuse_if(name.is_empty(), "--replay requires a name for the new group")?;
            refuse_if(!has_start && !has_group, "--replay requires --from, or a --group whose offsets to copy")?;
            refuse_if(has_partitions && !has_start, "with --replay, --partition requires --from")
        }
        Action::Skip(_) => {
            refuse_if(!has_group, "--skip requires --group")?;
            refuse_if(has_start || has_partitions, "--from and --partition do not apply to --skip")
        }
        Action::DeadLetters => {
            refuse_if(arguments.format == Format::Hex, "--format hex does not apply to --dead-letters")
        }
        Action::Check => refuse_if(has_start || has_partitions, "--from and --partition do not apply to --check"),
        Action::ListTopics | Action::ListGroups => {
            refuse_if(has_start || has_partitions, "--from and --partition do not apply to listings")?;
            refuse_if(has_group, "--group does not apply to listings: use --lag to show a group")
        }
    }
}
