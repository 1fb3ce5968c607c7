//! Wraps the runtime's native signal handler in one that first sets a flag.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use libc::{SA_SIGINFO, SIG_DFL, SIG_IGN, SIGINT, SIGTERM, c_int, c_void, sigaction, sighandler_t, siginfo_t};

use crate::signal_actions::{InfoHandler, call_handler, current_action, set_action};
use crate::signals::pending_stop_signal;

static WATCHES: [Watch; 2] = [Watch::new(SIGINT), Watch::new(SIGTERM)];

struct Watch {
    number: c_int,
    /// The runtime's action. No other is ever wrapped, because a later handler may chain to ours, which would loop.
    wrapped: OnceLock<sigaction>,
    has_arrived: AtomicBool,
}

impl Watch {
    const fn new(number: c_int) -> Self {
        Self { number, wrapped: OnceLock::new(), has_arrived: AtomicBool::new(false) }
    }

    fn of(number: c_int) -> Option<&'static Self> {
        WATCHES.iter().find(|watch| watch.number == number)
    }
}

/// Starts to note a signal. Call it right after the runtime has installed its handler. It ends when the runtime, or
/// anything else, sets the signal's action again.
pub fn watch(number: c_int) {
    let Some(watch) = Watch::of(number) else { return };
    watch.has_arrived.store(false, SeqCst);

    let mut action = current_action(number);
    if [SIG_DFL, SIG_IGN].contains(&action.sa_sigaction) {
        return;
    }
    let wrapped = watch.wrapped.get_or_init(|| action);
    if wrapped.sa_sigaction != action.sa_sigaction {
        return;
    }
    action.sa_sigaction = own_handler();
    action.sa_flags |= SA_SIGINFO;
    // SAFETY: the handler is async-signal-safe, and neither runtime unloads a library that its main thread has loaded.
    let _ = unsafe { set_action(number, &action) };
}

/// Call this once the language's handler of the signal has stopped the consumers.
pub fn forget(number: c_int) {
    if let Some(watch) = Watch::of(number) {
        watch.has_arrived.store(false, SeqCst);
    }
}

/// Returns the number of a watched signal that was sent since [`forget`]. It misses one that the kernel has handed to a
/// thread whose handler has yet to start, because that signal is no longer pending.
pub fn arrived() -> Option<c_int> {
    // Look in the order in which a signal travels, so that it cannot overtake the checks.
    if let Some(number) = pending_stop_signal()
        && current_action(number).sa_sigaction == own_handler()
    {
        return Some(number);
    }
    WATCHES.iter().find(|watch| watch.has_arrived.load(SeqCst)).map(|watch| watch.number)
}

extern "C" fn on_signal(number: c_int, info: *mut siginfo_t, context: *mut c_void) {
    let Some(watch) = Watch::of(number) else { return };
    let Some(wrapped) = watch.wrapped.get() else { return };
    watch.has_arrived.store(true, SeqCst);
    // SAFETY: the runtime installed this function as a handler.
    unsafe { call_handler(wrapped, number, info, context) };
}

fn own_handler() -> sighandler_t {
    // A function's address may differ between its uses, whereas a static has one value.
    static HANDLER: InfoHandler = on_signal;
    HANDLER as sighandler_t
}
