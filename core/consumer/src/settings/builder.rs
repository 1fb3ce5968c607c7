//! Builds and validates settings.

use super::run_options::RunOptions;
use super::spelling::{nearest, unknown_name_hint};
use super::value::{Context, cut};
use super::{RUN_OPTIONS, RunOption, SETTINGS, Setting, Settings, Spelling, Value, Values};
use crate::error::{Error, ErrorKind, Result};

/// A builder for [`Settings`]. [`set`](Self::set) validates each value immediately, and [`build`](Self::build)
/// validates the combination. If a setting is set twice, the last value wins.
#[derive(Debug, Clone, Default)]
pub struct SettingsBuilder {
    pub(super) given: Values,
    pub(super) spelling: Spelling,
    /// The first error from a named setter, deferred until `build`.
    pub(super) wrong: Option<Error>,
}

impl SettingsBuilder {
    /// Selects the naming convention for later calls to [`set`](Self::set) and for error messages.
    #[must_use]
    pub fn spelled(mut self, spelling: Spelling) -> Self {
        self.spelling = spelling;
        self
    }

    /// Gives run options their defaults, which [a file](Self::load_file), [the environment](Self::load_environment) and
    /// [`set`](Self::set) can override. An option that already has a value keeps it.
    ///
    /// Start the run with `RunOptions::default()`, because the argument of [`run_with`](crate::Consumer::run_with)
    /// overrides all of these. [`build`](Self::build) reports a value that is out of range.
    ///
    /// # Examples
    ///
    /// ```
    /// use cursus_consumer::{RunOptions, Settings};
    ///
    /// let settings = Settings::builder()
    ///     .brokers("127.0.0.1:9000")
    ///     .topic("orders")
    ///     .run_defaults(RunOptions::default().max_retries(3).dead_letter_topic("orders.failed"))
    ///     .load_environment()?
    ///     .build()?;
    /// # anyhow::Ok(())
    /// ```
    #[must_use]
    pub fn run_defaults(mut self, mut options: RunOptions) -> Self {
        for row in RUN_OPTIONS {
            let Some(value) = options.given.remove(row.name) else { continue };
            if let Err(error) = row.check(&value, self.spelling) {
                self.wrong.get_or_insert(Error::new(ErrorKind::InvalidSetting, error.message()));
            }
            self.given.run_options.entry(row.name).or_insert(value);
        }
        self
    }

    /// Returns the definitions of the settings that [`set`](Self::set) accepts.
    pub fn rows(&self) -> impl Iterator<Item = Setting> + use<> {
        SETTINGS.iter().copied().chain(RUN_OPTIONS.iter().map(RunOption::setting))
    }

    /// Sets a setting by name. The name may also be that of a [run option](RunOption::setting), which a run then uses
    /// unless it sets that option itself.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] if the name is not in [`rows`](Self::rows) or the value is invalid. The message
    /// gives the nearest name or the valid values, and the builder is unchanged.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) -> Result<&mut Self> {
        if let Some(option) = RUN_OPTIONS.iter().find(|row| self.spelling.spell(row.setting_name) == name) {
            match option.parse(value.into(), self.spelling)? {
                Some(value) => self.given.run_options.insert(option.name, value),
                None => self.given.run_options.remove(option.name),
            };
            return Ok(self);
        }

        let Some(row) = SETTINGS.iter().copied().find(|row| self.spelling.spell(row.name) == name) else {
            return Err(Error::new(ErrorKind::InvalidSetting, self.explain_unknown(name)));
        };
        self.given.set(Context { row, spelling: self.spelling }, value.into())?;
        Ok(self)
    }

    /// Returns the error message for a name that this builder does not accept.
    fn explain_unknown(&self, name: &str) -> String {
        let near = nearest(name, RUN_OPTIONS).map(|near| self.spelling.spell(near));
        let hint = unknown_name_hint(name, near.as_deref(), self.spelling);
        format!("there is no setting {:?}: {hint}", cut(name))
    }

    /// Applies the defaults and returns the validated settings.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] if a value is invalid, a required setting is missing or two settings conflict.
    pub fn build(mut self) -> Result<Settings> {
        if let Some(wrong) = self.wrong {
            return Err(wrong);
        }

        let missing = SETTINGS.iter().filter(|row| row.default.is_none() && !self.given.has(row.name));
        let named =
            |row: &Setting| format!("{} ({})", self.spelling.spell(row.name), row.doc.trim().trim_end_matches('.'));
        let missing: Vec<_> = missing.map(named).collect();
        if !missing.is_empty() {
            let message = format!("required settings are missing: {}", missing.join("; "));
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        }

        // Either of these two settings implies the other.
        let implied_mode = self.given.enable_auto_commit.map(|is_auto| if is_auto { "auto" } else { "manual" });
        let mode = self.given.commit_mode.get_or_insert(implied_mode.map(str::to_owned));
        self.given.enable_auto_commit.get_or_insert(mode.as_deref() == Some("auto"));

        let settings = self.given.complete(self.spelling)?;
        settings.check()?;
        settings.check_group_names()?;
        Ok(settings)
    }
}
