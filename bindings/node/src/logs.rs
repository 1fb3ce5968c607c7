//! What the engine tells of itself, for the package's logger.

use std::sync::{Mutex, MutexGuard, PoisonError};

use cursus_bindings_common::logs::{Line, Listening, listen};
use napi::Env;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;

use crate::hooks::enter;

/// Somebody who listens.
#[napi]
pub struct LogListener(Option<(Listening, Registration)>);

/// The listeners of all worker threads, oldest first, as `(is_default, id)`. Each receives the lines of the whole process.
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
    /// From now on `tell` is called with what is at least as grave as `level`; without a level, with the default warnings only.
    #[napi(constructor)]
    pub fn new(
        env: &Env,
        level: Option<String>,
        tell: Function<'_, FnArgs<(String, String, String)>, ()>,
    ) -> napi::Result<Self> {
        let tell = tell.build_threadsafe_function::<Line>().weak::<true>().callee_handled::<false>().build_callback(
            |call| {
                let Line { level, text, target } = call.value;
                Ok(FnArgs::from((level.to_owned(), text, target.to_owned())))
            },
        )?;
        let registration = Registration::new(level.is_none());
        let entry @ (is_default, _) = registration.0;
        let tell = move |line: Line| {
            // One thread warns, and only if no thread has a logger.
            if is_default && (!line.is_shown_by_default() || listeners().iter().min() != Some(&entry)) {
                return;
            }
            // An environment that is gone has nobody to tell.
            let _ = tell.call(line, ThreadsafeFunctionCallMode::NonBlocking);
        };
        enter(env, || listen(level.as_deref().unwrap_or("warn"), tell))
            .map(|listening| Self(Some((listening, registration))))
    }

    /// From now on it isn't.
    #[napi]
    pub fn stop(&mut self) {
        self.0 = None;
    }
}
