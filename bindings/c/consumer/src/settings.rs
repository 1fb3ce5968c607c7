//! `cursus_settings_t`. Which settings there are, and what they accept, the core's table knows.

use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_c_pointers::{Given as _, Text};
use cursus_consumer::{Error, Result, Settings, SettingsBuilder, Value};

use crate::errors::{answer, cursus_error_t};

/// A consumer's settings, on their way. Each has a function of its own, and can be set by its name.
///
/// What is wrong with a value is told by the function that makes the consumer, so that you check one error instead of ten;
/// `cursus_settings_set` tells it at once. Any number of consumers can be made of the same settings.
#[derive(Default)]
pub struct cursus_settings_t(Mutex<Given>);

#[derive(Default)]
struct Given {
    settings: SettingsBuilder,
    /// What is wrong, by the name of its setting.
    wrong: Vec<(String, Error)>,
}

/// How a value of C's becomes one of the engine's.
pub(crate) trait IntoValue {
    fn value(self) -> Value;
}

impl IntoValue for Text<'_> {
    fn value(self) -> Value {
        match self.optional("value") {
            Ok(Some(text)) => Value::Text(text.to_owned()),
            Ok(None) => Value::Unset,
            Err(_) => Value::Other("text that is not UTF-8".to_owned()),
        }
    }
}

impl IntoValue for u64 {
    fn value(self) -> Value {
        self.into()
    }
}

impl IntoValue for bool {
    fn value(self) -> Value {
        self.into()
    }
}

impl Given {
    /// Sets a value. A right one makes up for a wrong one of before.
    fn set(&mut self, name: &str, value: impl IntoValue) -> Result<()> {
        self.settings.set(name, value.value())?;
        self.wrong.retain(|(wrong, _)| wrong != name);
        Ok(())
    }
}

impl cursus_settings_t {
    fn lock(&self) -> MutexGuard<'_, Given> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sets a value by its setting's own function: what is wrong with it is kept.
    pub(crate) fn keep(settings: Option<&Self>, name: &str, value: impl IntoValue) {
        let Some(settings) = settings else { return };
        let mut given = settings.lock();
        if let Err(error) = given.set(name, value) {
            given.wrong.push((name.to_owned(), error));
        }
    }

    /// The settings, if they are right.
    pub(crate) fn build(&self) -> Result<Settings> {
        let given = self.lock();
        given.wrong.first().map_or_else(|| given.settings.clone().build(), |(_, error)| Err(error.clone()))
    }
}

/// Settings of which none is set yet. Yours to free, once the consumers are made.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_new() -> Box<cursus_settings_t> {
    Box::default()
}

/// Set any setting by its name, to its value as text: "max_poll_records", "500". For those that come from a file or an environment.
/// NULL or empty text restores the default.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` for a name that there isn't, telling what there is, and for a value that isn't accepted, telling
/// what is. Nothing is changed then.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set(
    settings: Option<&cursus_settings_t>,
    name: Text<'_>,
    value: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    answer(|| settings.given("settings")?.lock().set(name.given("name")?, value))
}

/// Free settings. The consumers that were made of them have their own. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_free(settings: Option<Box<cursus_settings_t>>) {
    drop(settings);
}
