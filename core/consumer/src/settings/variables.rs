//! The rules for settings from environment variables, in every language.

use std::borrow::Cow;

use super::spelling::{nearest, unknown_name_hint};
use super::value::cut;
use super::{RUN_OPTIONS, SettingsBuilder, Value};
use crate::error::{Error, ErrorKind, Result};

const PREFIX: &str = "CURSUS_CONSUMER_";

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Returns the process's environment variables, in the order in which to apply them.
#[doc(hidden)]
pub fn environment_variables() -> Vec<(String, Value)> {
    let mut variables = Vec::new();
    for (name, text) in std::env::vars_os() {
        let not_text = |_| Value::Other("text that is not UTF-8".to_owned());
        let value = text.into_string().map_or_else(not_text, Value::Text);
        variables.push((name.to_string_lossy().into_owned(), value));
    }
    // A loader lets the real environment override its file, but cannot match a name that it has not trimmed.
    variables.sort_by_key(|(name, _)| name.starts_with(PREFIX));
    variables
}

impl SettingsBuilder {
    /// Applies the process's `CURSUS_CONSUMER_*` variables: `CURSUS_CONSUMER_GROUP_ID` sets `group_id`. They override
    /// earlier values, and later calls override them. An empty variable counts as unset.
    ///
    /// This includes the [run options](crate::RunOptions), such as `CURSUS_CONSUMER_DEAD_LETTER_TOPIC`.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] for an unknown setting or an invalid value. The message names the variable.
    pub fn load_environment(mut self) -> Result<Self> {
        for (variable, value) in environment_variables() {
            self.set_variable(&variable, value)?;
        }
        Ok(self)
    }

    /// Applies one environment variable, and returns the name of its setting. Returns `None`, and changes nothing, if
    /// the variable is empty or is not meant for the consumer. It ignores what the loader of a `.env` file may leave
    /// around the name: spaces, a byte order mark, earlier lines and `export`.
    ///
    /// # Errors
    ///
    /// As for [`load_environment`](Self::load_environment).
    pub fn set_variable(&mut self, variable: &str, value: impl Into<Value>) -> Result<Option<Cow<'static, str>>> {
        let variable = trim_name(variable);
        let Some(suffix) = variable.strip_prefix(PREFIX).filter(|suffix| !is_service_link(suffix)) else {
            return Ok(None);
        };
        let invalid = |problem: &str| {
            Error::new(ErrorKind::InvalidSetting, format!("environment variable {}: {problem}", cut(variable)))
        };

        let Some(row) = self.rows().find(|row| row.name.eq_ignore_ascii_case(suffix)) else {
            let near = nearest(suffix, RUN_OPTIONS).map(|name| format!("{PREFIX}{}", name.to_uppercase()));
            let hint = unknown_name_hint(suffix, near.as_deref(), self.spelling);
            return Err(invalid(&format!("there is no such setting: {hint}")));
        };

        let name = self.spelling.spell(row.name);
        let value = value.into();
        if row.normalize(value.clone()) == Value::Unset {
            return Ok(None);
        }
        self.set(&name, value).map_err(|error| invalid(error.message()))?;
        Ok(Some(name))
    }
}

/// `node --env-file` leaves a file's byte order mark in the name of its first variable. After a line of spaces, it takes
/// everything up to the next `=` as a name, including comments.
fn trim_name(variable: &str) -> &str {
    let text = variable.trim_start_matches(BYTE_ORDER_MARK).trim();
    let line = text.lines().next_back().unwrap_or_default().trim_start();
    line.strip_prefix("export ").unwrap_or(line).trim_start()
}

/// Kubernetes sets these variables for every service whose name starts with cursus-consumer.
fn is_service_link(suffix: &str) -> bool {
    suffix == "SERVICE_HOST" || suffix.ends_with("_SERVICE_HOST") || suffix.split('_').any(|word| word == "PORT")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Settings;

    #[test]
    fn a_variable_overrides_only_earlier_values_and_only_if_it_is_set() {
        let mut builder = Settings::builder().brokers("127.0.0.1:9000").max_poll_records(7).group_id("early");
        let variables = [("GROUP_ID", "42"), ("MAX_POLL_RECORDS", " "), ("TOPIC", "t"), ("CONCURRENCY", "4")];
        let links = ["SERVICE_HOST", "A_SERVICE_HOST", "PORT", "A_PORT_80_TCP"].map(|name| (name, "x"));
        for (suffix, text) in variables.into_iter().chain(links) {
            builder.set_variable(&format!("{PREFIX}{suffix}"), text).unwrap();
        }
        assert_eq!(builder.set_variable("GROUP_ID", "unrelated").unwrap(), None);
        let mut expected = Settings::builder().brokers("127.0.0.1:9000").max_poll_records(7);
        expected.set("concurrency", "4").unwrap();
        assert_eq!(builder.topic("late").build().unwrap(), expected.group_id("42").topic("late").build().unwrap());
    }

    #[test]
    fn what_a_loader_leaves_in_a_name_hides_no_variable_and_revives_no_comment() {
        let group_after = |before: &str| {
            let mut builder = Settings::builder().brokers("127.0.0.1:9000").group_id("default");
            builder.set_variable(&format!("{before}CURSUS_CONSUMER_GROUP_ID"), "billing").unwrap();
            builder.build().unwrap().group_id().unwrap().to_owned()
        };
        for before in ["\u{feff}", "\n", "\t\r\n  \n ", "\n# The group\n", "\nexport ", "\u{feff}# The group\n"] {
            assert_eq!(group_after(before), "billing", "{before:?}");
        }
        for before in ["\n#", "\n# ", "\n# export ", "\u{feff}# ", "OLD_"] {
            assert_eq!(group_after(before), "default", "{before:?}");
        }
    }

    #[test]
    fn no_setting_looks_like_a_service_link() {
        assert!(Settings::builder().rows().all(|row| !is_service_link(&row.name.to_uppercase())));
    }

    #[test]
    fn an_error_names_the_variable_and_shows_no_secret() {
        for variable in ["CURSUS_CONSUMER_AUTH_TOKN", "CURSUS_CONSUMER_AUTH_TOKEN"] {
            let error = Settings::builder().set_variable(variable, "hunter2\nx").unwrap_err();
            assert!(error.message().starts_with(&format!("environment variable {variable}: ")), "{error}");
            assert!(error.message().contains("CURSUS_CONSUMER_AUTH_TOKEN") && !error.message().contains("hunter2"));
        }
    }
}
