//! Merges the settings. The command line overrides the environment, which overrides the file.

use std::collections::BTreeMap;
use std::path::Path;

use cursus_consumer::settings::{RUN_OPTIONS, SETTINGS, environment_variables, toml_file};
use cursus_consumer::{Error, ErrorKind, Result, Settings, Value};

use crate::arguments::{Arguments, Position};

/// `brokers` is a list too, but adding to it could mix the brokers of two clusters.
const ADDITIVE_SETTINGS: [&str; 2] = ["address_map", "required_features"];
const GROUP_SETTINGS: [&str; 5] =
    ["group_id", "group_template", "group_protocol", "require_existing_group", "topic_glob"];

/// Settings that are each valid, but have not been checked together.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Configuration(BTreeMap<String, Value>);

impl Configuration {
    /// Reads the file and the environment.
    pub(crate) fn load(file: Option<&Path>) -> Result<Self> {
        let mut loaded = Self::default();
        loaded.set("auto_offset_reset", "earliest");
        if let Some(path) = file {
            for (name, value) in toml_file::read(path, toml_file::DEFAULT_TABLE)? {
                loaded.set(name, value);
            }
        }
        for (variable, value) in environment_variables() {
            if let Some(name) = Settings::builder().set_variable(&variable, value.clone())? {
                loaded.set(&name, value);
            }
        }

        // The command itself commits each batch after printing it, and runs no handlers.
        loaded.set("enable_auto_commit", false);
        loaded.remove("commit_mode");
        for option in RUN_OPTIONS {
            loaded.remove(option.setting_name);
        }
        Ok(loaded)
    }

    /// Adds the command line's settings, for a client with this group or without one.
    pub(crate) fn with_arguments(mut self, arguments: &Arguments, group: Option<&str>) -> Result<Self> {
        let overrides = Self::from_overrides(&arguments.overrides)?;
        // A member starts where this setting says, so `--from` replaces it, unless it asks to fail instead of skipping
        // records. Other readers are assigned their start offsets, so for them it only applies outside the log.
        let start_replaces_reset = match overrides.text("auto_offset_reset") {
            Some(reset) => group.is_some() && reset != "error",
            None => true,
        };
        self.0.extend(overrides.0);
        if start_replaces_reset && let Some(keyword) = arguments.start.as_ref().and_then(Position::keyword) {
            self.set("auto_offset_reset", keyword);
        }

        match group {
            Some(group) => self.set("group_id", group),
            // Joining an application's configured group by accident would take records from it.
            None => self.0.retain(|name, _| !GROUP_SETTINGS.contains(&name.as_str())),
        }
        if !arguments.topic.is_empty() {
            self.set("topic", arguments.topic.as_str());
            self.remove("topics");
        }
        if let Some(brokers) = arguments.brokers.as_deref().filter(|brokers| !brokers.is_empty()) {
            self.set("brokers", brokers);
        }
        Ok(self)
    }

    /// Keeps the last value of each setting, except that some lists add up until an empty value discards their entries.
    pub(crate) fn from_overrides(overrides: &[(String, String)]) -> Result<Self> {
        let mut merged = Self::default();
        for (name, text) in overrides {
            if RUN_OPTIONS.iter().any(|option| option.setting_name == name) {
                let message = format!("{name} is an option of handlers, and the command runs none: remove it");
                return Err(Error::new(ErrorKind::InvalidSetting, message));
            }
            let earlier = merged.0.remove(name);
            merged.set(name, text.as_str());
            if ADDITIVE_SETTINGS.contains(&name.as_str()) {
                Settings::builder().set(name, text.as_str())?;
                if let Some(Value::List(earlier)) = earlier
                    && let Some(Value::List(entries)) = merged.0.get_mut(name)
                {
                    entries.splice(..0, earlier);
                }
            }
        }
        for (name, value) in &merged.0 {
            Settings::builder().set(name, value.clone())?;
        }
        Ok(merged)
    }

    pub(crate) fn set(&mut self, name: &str, value: impl Into<Value>) {
        let value = match SETTINGS.iter().find(|row| row.name == name) {
            Some(row) => row.normalize(value.into()),
            None => value.into(),
        };
        self.0.insert(name.to_owned(), value);
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.0.remove(name);
    }

    pub(crate) fn text(&self, name: &str) -> Option<&str> {
        match self.0.get(name)? {
            Value::Text(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the topics that the settings name. Fails if they are invalid, or conflict with `topic`.
    pub(crate) fn topics(&self) -> Result<Vec<String>> {
        if !self.has("topics") {
            return Ok(Vec::from_iter(self.text("topic").map(str::to_owned)));
        }
        // Validation requires brokers and a group. These placeholders are never used.
        let mut builder = Settings::builder().brokers("localhost:9000").group_id("unused");
        for name in ["topic", "topics"] {
            builder.set(name, self.0.get(name).cloned().unwrap_or(Value::Unset))?;
        }
        Ok(builder.build()?.topics().unwrap_or_default().to_vec())
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.0.get(name).is_some_and(|value| *value != Value::Unset)
    }

    pub(crate) fn build(self) -> Result<Settings> {
        Settings::from_values(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arguments::tests::parsed;

    fn configured(line: &str) -> Configuration {
        let arguments = parsed(line);
        Configuration::default().with_arguments(&arguments, arguments.group.as_deref()).unwrap()
    }

    #[test]
    fn an_option_of_handlers_is_refused() {
        let error = Configuration::from_overrides(&[("concurrency".into(), "4".into())]).err().unwrap();
        assert_eq!(error.message(), "concurrency is an option of handlers, and the command runs none: remove it");
    }

    #[test]
    fn only_the_entries_of_lists_add_up() {
        for (name, values, expected) in [
            ("address_map", r#"a:1=b:1|["a:2=b:2"]|a:3=b:3"#, Value::from(vec!["a:1=b:1", "a:2=b:2", "a:3=b:3"])),
            ("address_map", "a:1=b:1||a:3=b:3", vec!["a:3=b:3"].into()),
            ("address_map", "a:1=b:1|", Value::Unset),
            ("required_features", "a, b|c", vec!["a", "b", "c"].into()),
            ("fetch_wait_ms", "100|200", 200.into()),
            ("tls", "yes|", Value::Unset),
        ] {
            let options: Vec<_> = values.split('|').map(|value| format!("'--set={name}={value}'")).collect();
            assert_eq!(configured(&format!("t {}", options.join(" "))).0[name], expected, "{values}");
        }
    }

    #[test]
    fn case_and_spacing_do_not_change_a_setting() {
        for (typed, plain) in [
            ("t -X 'fetch_wait_ms = 5'", "t -X fetch_wait_ms=5"),
            ("t -X ' mode = Polling'", "t -X mode=polling"),
            ("t -gg --commit --from latest -X auto_offset_reset=", "t -gg --commit --from latest"),
        ] {
            assert_eq!(configured(typed), configured(plain), "{typed}");
        }
    }

    #[test]
    fn from_leaves_a_reset_policy_that_fails_instead_of_skipping() {
        for group in ["", "-gg --commit"] {
            let configuration = configured(&format!("t {group} --from latest -X auto_offset_reset=Error"));
            assert_eq!(configuration.text("auto_offset_reset"), Some("error"));
        }
    }
}
