//! `cursus_settings_t`. The core's settings table validates names and values.

use cursus_c_pointers::{Required as _, Text};
use cursus_consumer::settings::toml_file::DEFAULT_TABLE;
use cursus_consumer::{Error, Result, Settings, SettingsBuilder, Value};
use cursus_nonpoison::Mutex;

use super::errors::{cursus_error_t, ffi_result};

/// A builder for consumer settings. Each setting has a typed setter and can also be set by name.
///
/// The typed setters defer errors to `cursus_consumer_new`, so there is only one result to check. `cursus_settings_set`
/// reports errors immediately. The same settings can create any number of consumers.
#[derive(Default)]
pub struct cursus_settings_t(Mutex<Builder>);

struct Builder {
    settings: SettingsBuilder,
    /// The errors of the typed setters. They are reported when a consumer is created.
    errors: Vec<DeferredError>,
}

struct DeferredError {
    setting: String,
    error: Error,
}

impl Default for Builder {
    fn default() -> Self {
        Self { settings: Settings::builder(), errors: Vec::new() }
    }
}

/// Converts a setter's argument to a setting value.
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

impl Builder {
    /// Sets a value. A valid value clears earlier errors for the same setting.
    fn set(&mut self, name: &str, value: impl IntoValue) -> Result<()> {
        self.settings.set(name, value.value())?;
        self.errors.retain(|deferred| deferred.setting != name);
        Ok(())
    }
}

impl cursus_settings_t {
    /// Sets a value for a typed setter, deferring any error to [`build`](Self::build).
    pub(crate) fn set_deferred(settings: Option<&Self>, name: &str, value: impl IntoValue) {
        let Some(settings) = settings else { return };
        let mut builder = settings.0.lock();
        if let Err(error) = builder.set(name, value) {
            builder.errors.push(DeferredError { setting: name.to_owned(), error });
        }
    }

    /// Returns the validated settings. Fails with the first error that a typed setter has stored, if there is one.
    pub(crate) fn build(&self) -> Result<Settings> {
        let builder = self.0.lock();
        if let Some(deferred) = builder.errors.first() {
            return Err(deferred.error.clone());
        }
        builder.settings.clone().build()
    }
}

/// Create settings with default values. The caller must free them, and may do so once the consumer is created.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_new() -> Box<cursus_settings_t> {
    Box::default()
}

/// Set a setting by name from text, such as "max_poll_records" and "500". Use it for values from a file. NULL or an
/// empty string restores the default.
///
/// The run options are settings too, such as "handler_timeout_ms". They apply to each run that does not set them itself.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` for an unknown name or an invalid value, and then changes nothing. The
/// message gives the remedy.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_set(
    settings: Option<&cursus_settings_t>,
    name: Text<'_>,
    value: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| settings.required("settings")?.0.lock().set(name.required("name")?, value))
}

/// Apply the `CURSUS_CONSUMER_*` environment variables, including those for run options: `CURSUS_CONSUMER_GROUP_ID` sets
/// "group_id". They override earlier values, and later setters override them. An empty variable counts as unset. No other
/// thread may change the environment during the call.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` for an unknown setting or an invalid value, and then changes nothing. The
/// message names the variable.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_load_environment(
    settings: Option<&cursus_settings_t>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let mut builder = settings.required("settings")?.0.lock();
        builder.settings = builder.settings.clone().load_environment()?;
        Ok(())
    })
}

/// Apply a table of a TOML file, including its run options. `table` is a name such as "tool.billing.consumer", or NULL for
/// "cursus_consumer". The file overrides earlier values, so load it before the environment. An empty value counts as unset.
///
/// Fails with `CURSUS_ERR_INVALID_SETTING` if the file cannot be read or is invalid, and then changes nothing. The message
/// names the file, and the setting or the line.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_load_file(
    settings: Option<&cursus_settings_t>,
    path: Text<'_>,
    table: Text<'_>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let mut builder = settings.required("settings")?.0.lock();
        let path = path.required("path")?;
        let table = table.optional("table")?.unwrap_or(DEFAULT_TABLE);
        builder.settings = builder.settings.clone().load_file_table(path, table)?;
        Ok(())
    })
}

/// Free settings. Consumers created from them are not affected. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_settings_free(settings: Option<Box<cursus_settings_t>>) {
    drop(settings);
}
