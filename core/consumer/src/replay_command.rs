//! The steps that messages suggest for moving to a new group, because brokers cannot rewind one, and extend only some.

use std::fmt;

use cursus_wire::Topic;

use crate::settings::Settings;

/// A command line with `--replay`, which displays as a POSIX shell takes it.
#[derive(Debug, Clone, Default)]
pub struct ReplayCommand {
    /// The topic.
    pub topic: String,
    /// The group whose offsets to copy.
    pub source: Option<String>,
    /// The group to create.
    pub new_group: String,
    /// The value of `--from`.
    pub from: Option<String>,
    /// The value of `--brokers`.
    pub brokers: Option<String>,
    /// The value of `--settings`.
    pub settings_file: Option<String>,
    /// The `group_template` that applies to both groups.
    pub template: Option<String>,
}

impl ReplayCommand {
    /// Returns the command that copies the offsets of the configured group.
    pub(crate) fn new(settings: &Settings, topic: &Topic) -> Self {
        let source = settings.group_id().unwrap_or_default();
        Self {
            topic: topic.to_string(),
            source: Some(source.to_owned()),
            new_group: format!("{source}-2"),
            from: None,
            brokers: Some(settings.brokers().join(",")),
            settings_file: None,
            template: settings.group_template().map(str::to_owned),
        }
    }

    /// Returns all the steps of the move. The command would create a classic group, so the steps for a multi-topic group
    /// do not use it.
    pub(crate) fn steps(&self, settings: &Settings, is_multi_topic: bool) -> String {
        let copy = if is_multi_topic {
            self.multi_topic_program()
        } else if self.template.as_ref().is_none_or(String::is_empty) {
            format!("`{self}`")
        } else if self.from.is_some() {
            format!("`{self}` and likewise, without --from, for each other topic")
        } else {
            format!("`{self}` and likewise for each other topic")
        };
        let setting = settings.spelled("group_id");
        format!("stop all members, copy the offsets with {copy}, and set {setting} to {:?}", self.new_group)
    }

    /// Says how to make a group read the partitions that its topic has gained.
    pub(crate) fn cure(&self, settings: &Settings, can_extend: bool, is_multi_topic: bool) -> String {
        if can_extend {
            return "stop all members, and then start a consumer of this library, which extends a group without members"
                .to_owned();
        }
        format!("move to a new group: {}", self.steps(settings, is_multi_topic))
    }

    /// Names the manual's program that does the same for a multi-topic group. Any `from` must list offsets by partition.
    pub fn multi_topic_program(&self) -> String {
        let program = "the program of \"Moving to a multi-topic group\" in the manual (docs/groups.md)";
        match &self.from {
            Some(offsets) => format!("{program}, using `starts = {{{:?}: {{{offsets}}}}}`", self.topic),
            None => program.to_owned(),
        }
    }
}

impl fmt::Display for ReplayCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let template = self.template.as_ref().map(|template| format!("group_template={template}"));
        let options = [
            ("--group", self.source.as_ref()),
            ("--replay", Some(&self.new_group)),
            ("--from", self.from.as_ref()),
            ("--brokers", self.brokers.as_ref()),
            ("--settings", self.settings_file.as_ref()),
            ("--set", template.as_ref()),
        ];
        write!(f, "cursus-consumer {}", shell_word(&self.topic))?;
        for (option, value) in options {
            if let Some(value) = value {
                write!(f, " {option} {}", shell_word(value))?;
            }
        }
        Ok(())
    }
}

/// Quotes a word for a POSIX shell, if it needs that.
fn shell_word(word: &str) -> String {
    let is_plain = !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || "._-=:,/@".contains(c));
    if is_plain { word.to_owned() } else { format!("'{}'", word.replace('\'', r"'\''")) }
}
