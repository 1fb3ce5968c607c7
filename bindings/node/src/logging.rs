//! Forwards log messages to the JavaScript callback that `setLogger` registers.

use cursus_bindings_common::logging::{ListenerGuard, LogMessage, listen};
use cursus_nonpoison::Mutex;
use napi::Env;
use napi::bindgen_prelude::{FnArgs, Function};
use napi::threadsafe_function::ThreadsafeFunctionCallMode;
use napi_derive::napi;

use crate::hooks::enter;

/// A registered JavaScript log callback.
#[napi]
pub struct LogListener(Option<Listening>);

/// Dropping this unregisters a callback.
struct Listening {
    _guard: ListenerGuard,
    _registration: Registration,
}

/// Identifies a listener. Those that the application has set are ordered before the default ones, and then by age.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Entry {
    /// A default listener stands in on a thread that has set no logger.
    is_default: bool,
    id: u64,
}

/// The log listeners of all worker threads, oldest first. Each receives the log messages of the whole process.
static LISTENERS: Mutex<Vec<Entry>> = Mutex::new(Vec::new());

/// An entry of [`LISTENERS`], removed on drop.
struct Registration(Entry);

impl Registration {
    fn new(is_default: bool) -> Self {
        let mut listeners = LISTENERS.lock();
        let id = listeners.last().map_or(0, |last| last.id + 1);
        let entry = Entry { is_default, id };
        listeners.push(entry);
        Self(entry)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        LISTENERS.lock().retain(|entry| *entry != self.0);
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
                let LogMessage { level, text, target, .. } = call.value;
                Ok(FnArgs::from((level.to_owned(), text, target.to_owned())))
            })?;

        let registration = Registration::new(level.is_none());
        let entry = registration.0;
        let callback = move |line: LogMessage| {
            // Every worker thread's listener receives each message, but a thread without a logger has only a default
            // listener. To avoid duplicates, only the oldest default listener emits the warnings that are shown by
            // default, and only if no thread has set a logger.
            let is_first = || LISTENERS.lock().iter().min() == Some(&entry);
            let is_wanted = !entry.is_default || (line.is_shown_by_default() && is_first());
            if !is_wanted {
                return;
            }
            // The call fails harmlessly if the JavaScript environment has shut down.
            let _ = callback.call(line, ThreadsafeFunctionCallMode::NonBlocking);
        };

        let guard = enter(env, || listen(level.as_deref().unwrap_or("warn"), callback))?;
        Ok(Self(Some(Listening { _guard: guard, _registration: registration })))
    }

    /// Unregisters the callback.
    #[napi]
    pub fn stop(&mut self) {
        self.0 = None;
    }
}
