//! Naming conventions for settings, and suggestions for misspelled names.

use std::borrow::Cow;

use super::{RunOption, SETTINGS};

/// The naming convention for settings in a language's API and error messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Spelling {
    /// `group_id`, as in Rust and Python.
    #[default]
    Snake,
    /// `groupId`, as in JavaScript.
    Camel,
}

impl Spelling {
    /// Converts a snake_case name to this convention.
    pub fn spell(self, name: &str) -> Cow<'_, str> {
        match self {
            Self::Snake => Cow::Borrowed(name),
            Self::Camel => {
                let mut words = name.split('_');
                let mut spelled = words.next().unwrap_or_default().to_owned();
                for word in words {
                    let (first, rest) = word.split_at(word.len().min(1));
                    spelled.push_str(&first.to_ascii_uppercase());
                    spelled.push_str(rest);
                }
                Cow::Owned(spelled)
            }
        }
    }
}

/// Kafka setting names that are too different from ours to be matched by similarity.
const KAFKA_NAMES: [(&str, &str); 2] = [("bootstrapservers", "brokers"), ("dlqtopic", "dead_letter_topic")];

/// Returns a sentence for an unknown name that stands for a method, or else an empty string.
pub(super) fn method_hint(typed: &str) -> &'static str {
    if typed.eq_ignore_ascii_case("topics") { "To read several topics, call subscribe. " } else { "" }
}

/// Suggests a setting for an unknown name: its Kafka equivalent, the setting for the run option of that name, a name
/// that contains it, or a similar name.
pub(super) fn nearest(typed: &str, options: &[RunOption]) -> Option<&'static str> {
    // No setting has such a long name, so skip the edit distance computation.
    if typed.len() > 64 {
        return None;
    }
    let typed = typed.to_lowercase().replace(['-', '.', '_'], "");
    let all = || SETTINGS.iter().map(|row| row.name).chain(options.iter().map(|row| row.setting_name));
    let names = || all().map(|name| (name.replace('_', ""), name));
    let option = options.iter().find(|row| row.name.replace('_', "") == typed).map(|row| row.setting_name);
    let kafka_name = KAFKA_NAMES.iter().find(|(name, _)| *name == typed).map(|(_, name)| *name);
    if kafka_name.is_some() {
        return all().find(|name| Some(*name) == kafka_name);
    }
    let longer =
        || names().filter(|(name, _)| typed.len() >= 4 && name.contains(&typed)).min_by_key(|(name, _)| name.len());
    let similar = || {
        let nearest = names().map(|(name, row)| (strsim::levenshtein(&typed, &name), row)).min();
        nearest.filter(|(d, _)| *d <= 3 && 2 * d <= typed.len())
    };
    option.or_else(|| longer().map(|(_, name)| name)).or_else(|| similar().map(|(_, name)| name))
}
