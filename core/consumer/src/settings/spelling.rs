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
const KAFKA_NAMES: [(&str, &str); 8] = [
    ("bootstrapservers", "brokers"),
    ("dlqtopic", "dead_letter_topic"),
    ("sasl", "principal"),
    ("securityprotocol", "tls"),
    ("ssl", "tls"),
    ("sslcalocation", "tls_ca_file"),
    ("sslcertificatelocation", "tls_cert_file"),
    ("sslkeylocation", "tls_key_file"),
];

/// Returns the remedy for an unknown name. `near` is the [nearest] setting, as the user must write it.
pub(super) fn unknown_name_hint(typed: &str, near: Option<&str>, spelling: Spelling) -> String {
    let Some(near) = near else { return "the manual lists the settings (docs/settings.md)".to_owned() };
    // This setting alone does not replace the TLS options of other clients.
    if nearest(typed, &[]) == Some("tls") {
        return format!("did you mean {near}? {}", tls_hint(spelling));
    }
    format!("did you mean {near}?")
}

/// Tells how to read several topics in a way that works with every broker.
pub(super) fn several_topics_hint(spelling: Spelling) -> String {
    let [group, template] = ["group_id", "group_template"].map(|name| spelling.spell(name));
    format!(
        "To read several topics, set topics instead. Set {group} too, and set {template} to \
         \"{{group}}.{{topic}}\", which gives each topic its own group"
    )
}

/// Tells what replaces the object of TLS options that other clients take.
pub(super) fn tls_hint(spelling: Spelling) -> String {
    let [ca, cert, key] = ["tls_ca_file", "tls_cert_file", "tls_key_file"].map(|name| spelling.spell(name));
    format!("Set tls to true, and give the paths of any PEM files as {ca}, {cert} and {key}")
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

    if let Some((_, setting)) = KAFKA_NAMES.iter().find(|(name, _)| *name == typed) {
        return all().find(|name| name == setting);
    }
    if let Some(option) = options.iter().find(|row| row.name.replace('_', "") == typed) {
        return Some(option.setting_name);
    }

    let longer = names().filter(|(plain, _)| typed.len() >= 4 && plain.contains(&typed));
    if let Some((_, name)) = longer.min_by_key(|(plain, _)| plain.len()) {
        return Some(name);
    }

    let distances = names().map(|(plain, name)| (strsim::levenshtein(&typed, &plain), name));
    let (distance, name) = distances.min()?;
    let is_similar = distance <= 3 && 2 * distance <= typed.len();
    is_similar.then_some(name)
}
