//! The command line that messages suggest for copying a group's offsets to a new group.

use cursus_wire::Topic;

use crate::settings::Settings;

/// The suggested name of the new group.
pub(crate) fn new_group(settings: &Settings) -> String {
    format!("{}-2", settings.group_id().unwrap_or_default())
}

pub(crate) fn replay_command(settings: &Settings, topic: &Topic) -> String {
    let old = settings.group_id().unwrap_or_default();
    let new = new_group(settings);
    let brokers = settings.brokers().join(",");

    let mut words = vec!["cursus-consumer", topic.as_str(), "--brokers", &brokers, "--group", old, "--replay", &new];
    let template = settings.group_template().map(|template| format!("group_template={template}"));
    if let Some(template) = &template {
        words.extend(["--set", template]);
    }
    Vec::from_iter(words.into_iter().map(shell_word)).join(" ")
}

/// Quotes a word for a POSIX shell, if it needs that.
fn shell_word(word: &str) -> String {
    let is_plain = word.chars().all(|c| c.is_ascii_alphanumeric() || "._-=:,/@".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
