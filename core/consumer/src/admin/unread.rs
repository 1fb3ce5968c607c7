//! Finds partitions that were added to a topic, and that its group does not assign.

use cursus_wire::{Group, Topic, reply::GroupStatus};

use super::client::{Admin, name};
use crate::error::Result;
use crate::replay_command::ReplayCommand;
use crate::settings::GroupKind;

/// The problem of a group that has fewer partitions than its topics.
struct Unread {
    problem: String,
    can_extend: bool,
}

impl Admin {
    /// Returns a warning for each group of these topics that has unread partitions. Without topics, it looks at the
    /// configured group. `settings_file` is repeated in the suggested commands.
    ///
    /// A failed lookup gives no warning, because [`check_topics`](Self::check_topics) reports it.
    pub async fn unread_partitions(
        &self,
        topics: &[&str],
        settings_file: Option<&str>,
    ) -> Result<Vec<(Group, String)>> {
        let topics: Vec<Topic> = topics.iter().copied().map(name).collect::<Result<_>>()?;
        let settings = &self.cx.settings;
        let mut warnings = Vec::new();
        for group in self.groups_of(&topics)?.into_keys() {
            let Ok(status) = self.coordinator(&group).status().await else { continue };
            let Some((topic, count)) = self.count_partitions(&status).await else { continue };
            if !(1..count).contains(&status.partition_count) {
                continue;
            }
            let Some(Unread { problem, can_extend }) = self.describe_unread(&group, &status, count).await else {
                continue;
            };

            let mut command = ReplayCommand::new(settings, &topic);
            command.settings_file = settings_file.map(str::to_owned);
            // Without a topic, the template has not been applied to the group's name.
            if topics.is_empty() && command.template.is_some() {
                command.template = Some(String::new());
            }
            let cure = command.cure(settings, can_extend, !status.topics.is_empty());
            warnings.push((group, format!("{problem}. To consume all partitions, {cure}")));
        }
        Ok(warnings)
    }

    /// Returns the group's first topic, and the number of partitions that all its topics have now.
    async fn count_partitions(&self, status: &GroupStatus) -> Option<(Topic, usize)> {
        let names = if status.topics.is_empty() { std::slice::from_ref(&status.topic_name) } else { &status.topics };
        let mut count = 0;
        for name in names {
            let topic = Topic::new(name).ok()?;
            count += self.queries(None, &topic).partitions().await.ok()?.len();
        }
        Some((Topic::new(names.first()?).ok()?, count))
    }

    /// Describes a group that has fewer partitions than its topics. Returns `None` if it will get the others by itself.
    async fn describe_unread(&self, group: &Group, status: &GroupStatus, count: usize) -> Option<Unread> {
        let assigned = status.partition_count;
        let unread = format!("the group reads only {assigned} of {count} partitions");
        if !self.cx.negotiator.protocol().extends_groups() || !status.topics.is_empty() {
            return Some(Unread { problem: unread, can_extend: false });
        }

        // In any other kind of group, a join raises the generation. A converted group keeps its last one.
        let was_never_classic = status.generation == 0;
        let is_cooperative =
            self.cx.settings.protocol() == GroupKind::Cooperative || (was_never_classic && !status.members.is_empty());
        if self.coordinator(group).grows_cooperative_groups().await.ok()? {
            // A cooperative group with members would have grown at their next heartbeat.
            let caveat = if status.members.is_empty() { ", unless it is cooperative" } else { "" };
            return (!is_cooperative).then(|| Unread { problem: format!("{unread}{caveat}"), can_extend: true });
        }

        if !was_never_classic {
            return Some(Unread { problem: unread, can_extend: true });
        }
        let problem = if is_cooperative {
            format!(
                "the broker has permanently disabled this cooperative group, because its topic grew from {assigned} to {count} partitions"
            )
        } else {
            format!("{unread}. If it is cooperative, the broker has permanently disabled it")
        };
        Some(Unread { problem, can_extend: false })
    }
}
