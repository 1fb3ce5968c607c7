//! `cursus_cancellation_watch_t`, which runs a callback when a call is cancelled.

use std::io;
use std::mem;
use std::sync::Arc;
use std::thread;
use std::time::Duration;

use cursus_bindings_common::signals::with_signals_blocked;
use cursus_bindings_common::{ForkGuard, runtime};
use cursus_c_pointers::{Out, Required as _, UserData};
use cursus_consumer::Result;
use cursus_consumer::driver::Worker;
use cursus_nonpoison::Mutex;
use tokio::task::AbortHandle;

use super::call::cursus_call_t;
use crate::values::errors::{cursus_error_t, ffi_result, or_on_panic};

/// A callback for the cancellation of a call. It must not free its own watch.
pub type cursus_cancellation_callback_t = Option<extern "C" fn(user_data: UserData)>;

/// The registration of a cancellation callback. Free it before the handler returns.
pub struct cursus_cancellation_watch_t {
    /// `None` if the call was already cancelled, or never will be.
    _watch: Option<ForkGuard<Watch>>,
}

struct Watch {
    task: AbortHandle,
    state: Arc<Mutex<State>>,
}

enum State {
    Waiting,
    Called(thread::JoinHandle<()>),
    Freed,
}

/// How long to wait after the system has refused a thread for the callback.
const THREAD_RETRY: Duration = Duration::from_millis(100);

impl Watch {
    fn start(worker: &Worker, callback: extern "C" fn(UserData), user_data: UserData) -> Result<Self> {
        let state = Arc::new(Mutex::new(State::Waiting));
        let task_state = Arc::clone(&state);
        let cancellation = worker.cancellation();
        let task = runtime::handle()?.spawn(async move {
            cancellation.cancelled().await;
            while start_callback(&task_state, callback, user_data).is_err() {
                tokio::time::sleep(THREAD_RETRY).await;
            }
        });
        Ok(Self { task: task.abort_handle(), state })
    }
}

/// Gives the callback a thread, because every thread of the run may be in a handler, and the runtime must not run
/// application code.
fn start_callback(state: &Mutex<State>, callback: extern "C" fn(UserData), user_data: UserData) -> io::Result<()> {
    let mut state = state.lock();
    if matches!(*state, State::Waiting) {
        let builder = thread::Builder::new().name("cursus-cancel".to_owned());
        let thread = with_signals_blocked(|| builder.spawn(move || callback(user_data)))?;
        *state = State::Called(thread);
    }
    Ok(())
}

impl Drop for Watch {
    fn drop(&mut self) {
        self.task.abort();
        let state = mem::replace(&mut *self.state.lock(), State::Freed);
        if let State::Called(thread) = state {
            // A C function cannot panic.
            let _ = thread.join();
        }
    }
}

/// Call `callback` once if the call is cancelled, for example to interrupt a request that blocks the handler. The caller
/// must free the watch.
///
/// The callback runs on a thread that the library starts for it. If the call is already cancelled, it runs on this
/// thread before this function returns.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_call_watch_cancellation(
    call: Option<&cursus_call_t>,
    callback: cursus_cancellation_callback_t,
    user_data: UserData,
    watch: Out<'_, Option<Box<cursus_cancellation_watch_t>>>,
) -> Option<Box<cursus_error_t>> {
    ffi_result(|| {
        let watch = watch.cleared("watch")?;
        let source = &call.required("call")?.source;
        let callback = *callback.as_ref().required("callback")?;

        let mut started = None;
        if source.is_cancelled() {
            callback(user_data);
        } else if let Ok(worker) = source.worker() {
            started = Some(ForkGuard::new(Watch::start(worker, callback, user_data)?));
        }
        watch.put(Some(Box::new(cursus_cancellation_watch_t { _watch: started })));
        Ok(())
    })
}

/// Free a watch. If its callback is running, this waits for it to return. It is not called afterwards. NULL is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn cursus_cancellation_watch_free(watch: Option<Box<cursus_cancellation_watch_t>>) {
    or_on_panic((), || drop(watch));
}
