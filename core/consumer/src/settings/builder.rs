//! Builds and validates settings.

use super::spelling::nearest;
use super::value::{Context, cut};
use super::{SETTINGS, Setting, Settings, Spelling, Value, Values};
use crate::error::{Error, ErrorKind, Result};

/// A builder for [`Settings`]. [`set`](Self::set) validates each value immediately, and [`build`](Self::build)
/// validates the combination. If a setting is set twice, the last value wins.
#[derive(Debug, Clone, Default)]
pub struct SettingsBuilder {
    pub(super) given: Values,
    spelling: Spelling,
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

    /// Sets a setting by name.
    ///
    /// # Errors
    ///
    /// [`ErrorKind::InvalidSetting`] if the name is not in [`SETTINGS`] or the value is invalid. The message lists the
    /// valid choices, and the builder is unchanged.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) -> Result<&mut Self> {
        let spell = |row: &'static Setting| self.spelling.spell(row.name);
        let Some(row) = SETTINGS.iter().find(|row| spell(row) == name) else {
            let near = nearest(name).map(|near| format!("did you mean {}? ", self.spelling.spell(near)));
            let all: Vec<_> = SETTINGS.iter().map(spell).collect();
            let (near, all, name) = (near.unwrap_or_default(), all.join(", "), cut(name));
            let message = format!("there is no setting {name:?}: {near}The settings are {all}");
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        };
        self.given.set(Context { row, spelling: self.spelling }, value.into())?;
        Ok(self)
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
        if let Some(Some(mode)) = &self.given.commit_mode {
            self.given.enable_auto_commit.get_or_insert(mode == "auto");
        }
        let settings = self.given.complete(self.spelling)?;
        settings.check()?;
        Ok(settings)
    }
}
