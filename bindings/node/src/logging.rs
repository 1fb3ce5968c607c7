//! Forwards log messages to the JavaScript callback that `setLogger` registers.

use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_bindings_common::logging::{ListenerGuard, LogMessage, listen};
use napi::Env;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;

use crate::hooks::enter;

/// A registered JavaScript log callback.
#[napi]
pub struct LogListener(Option<(ListenerGuard, Registration)>);

/// The log listeners of all worker threads, oldest first, as `(is_default, id)`. A default listener stands in on a
/// thread that has set no logger. Each listener receives the log messages of the whole process.
fn listeners() -> MutexGuard<'static, Vec<(bool, u64)>> {
    static LISTENERS: Mutex<Vec<(bool, u64)>> = Mutex::new(Vec::new());
    LISTENERS.lock().unwrap_or_else(PoisonError::into_inner)
}

/// An entry of [`listeners`], removed on drop.
struct Registration((bool, u64));

impl Registration {
    fn new(is_default: bool) -> Self {
        let mut listeners = listeners();
        let entry = (is_default, listeners.last().map_or(0, |(_, id)| id + 1));
        listeners.push(entry);
        Self(entry)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        listeners().retain(|entry| *entry != self.0);
    }
}

#[napi]
impl LogListener {
    /// Calls `callback` for messages at `level` or above. Without a level, it receives only the warnings that are shown
    /// by default: broker outages, stalled commits, stuck or failing handlers and incomplete shutdowns.
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        level: Option<String>,
        callback: Function<'_, FnArgs<(String, String, String)>, ()>,
    ) -> napi::Result<Self> {
        let callback = callback
            .build_threadsafe_function::<LogMessage>()
            .weak::<true>()
            .callee_handled::<false>()
            .build_callback(|call| {
                let LogMessage { level, text, target } = call.value;
                Ok(FnArgs::from((level.to_owned(), text, target.to_owned())))
            })?;
        let registration = Registration::new(level.is_none());
        let entry @ (is_default, _) = registration.0;
        let callback = move |line: LogMessage| {
            // Every worker thread's listener receives each message, but a thread without a logger has only a default
            // listener. To avoid duplicates, only the oldest default listener emits the warnings that are shown by
            // default, and only if no thread has set a logger.
            if is_default && (!line.is_shown_by_default() || listeners().iter().min() != Some(&entry)) {
                return;
            }
            // The call fails harmlessly if the JavaScript environment has shut down.
            let _ = callback.call(line, ThreadsafeFunctionCallMode::NonBlocking);
        };
        enter(env, || listen(level.as_deref().unwrap_or("warn"), callback))
            .map(|listening| Self(Some((listening, registration))))
    }

    /// Unregisters the callback.
    #[napi]
    pub fn stop(&mut self) {
        self.0 = None;
    }
}
