//! Putting settings together, each checked as it is given.

use super::spelling::nearest;
use super::value::{Place, cut};
use super::{Given, SETTINGS, Setting, Settings, Spelling, Value};
use crate::error::{Error, ErrorKind, Result};

/// Settings on their way. [`set`](Self::set) checks a name and its value at once, and [`build`](Self::build) what only all
/// of them can show. What is set twice has the value that it was given last.
#[derive(Debug, Clone, Default)]
pub struct SettingsBuilder {
    pub(super) given: Given,
    spelling: Spelling,
    /// What was wrong first, where it was given by a setting's own method.
    pub(super) wrong: Option<Error>,
}

impl SettingsBuilder {
    /// From here on names are given, and named by messages, as this language spells them.
    #[must_use]
    pub fn spelled(mut self, spelling: Spelling) -> Self {
        self.spelling = spelling;
        self
    }

    /// Sets a value by its setting's name.
    ///
    /// Errors: [`ErrorKind::InvalidSetting`] for a name that isn't in the [table](SETTINGS), which is told with what was
    /// meant, and for a value that the setting doesn't take, which is told with what it takes. Nothing is changed then.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) -> Result<&mut Self> {
        let spell = |row: &'static Setting| self.spelling.spell(row.name);
        let Some(row) = SETTINGS.iter().find(|row| spell(row) == name) else {
            let near = nearest(name).map(|near| format!("did you mean {}? ", self.spelling.spell(near)));
            let all: Vec<_> = SETTINGS.iter().map(spell).collect();
            let (near, all, name) = (near.unwrap_or_default(), all.join(", "), cut(name));
            let message = format!("there is no setting {name:?}: {near}The settings are {all}");
            return Err(Error::new(ErrorKind::InvalidSetting, message));
        };
        self.given.set(Place { row, spelling: self.spelling }, value.into())?;
        Ok(self)
    }

    /// The settings.
    ///
    /// Errors: [`ErrorKind::InvalidSetting`] for what is wrong already, for what must be given and isn't, and for values
    /// that contradict each other.
    pub fn build(mut self) -> Result<Settings> {
        if let Some(wrong) = self.wrong {
            return Err(wrong);
        }
        let missing = SETTINGS.iter().filter(|row| row.default.is_none() && !self.given.has(row.name));
        let named =
            |row: &Setting| format!("{} ({})", self.spelling.spell(row.name), row.doc.trim().trim_end_matches('.'));
        let missing: Vec<_> = missing.map(named).collect();
        if !missing.is_empty() {
            let message = format!("what must be given is missing: {}", missing.join("; "));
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
