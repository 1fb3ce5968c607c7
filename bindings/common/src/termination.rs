//! Catches SIGTERM for a limited time, on a thread where the language's runtime cannot.
#![allow(unsafe_code)]

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};

use libc::{SA_RESTART, SIG_DFL, SIG_IGN, SIGINT, SIGTERM, c_int, sighandler_t};

use crate::signal_arrivals::current_action;

static HAS_ARRIVED: AtomicBool = AtomicBool::new(false);

/// Keeps SIGTERM from ending the process until it is dropped.
#[derive(Debug)]
pub struct Termination(());

impl Termination {
    /// Returns `None` unless the process ignores SIGINT, as a script's background job does, and has no handler of SIGTERM.
    pub fn catch_in_background_job() -> Option<Self> {
        if current_action(SIGINT).sa_sigaction != SIG_IGN || current_action(SIGTERM).sa_sigaction != SIG_DFL {
            return None;
        }
        HAS_ARRIVED.store(false, SeqCst);
        set_handler(own_handler());
        Some(Self(()))
    }

    /// Whether SIGTERM has arrived since the last call.
    pub fn take_arrival(&self) -> bool {
        HAS_ARRIVED.swap(false, SeqCst)
    }
}

impl Drop for Termination {
    fn drop(&mut self) {
        // The program may have installed a handler of its own in the meantime.
        if current_action(SIGTERM).sa_sigaction == own_handler() {
            set_handler(SIG_DFL);
        }
    }
}

extern "C" fn on_signal(_number: c_int) {
    HAS_ARRIVED.store(true, SeqCst);
}

fn own_handler() -> sighandler_t {
    // A function's address may differ between its uses, whereas a static has one value.
    static HANDLER: extern "C" fn(c_int) = on_signal;
    HANDLER as sighandler_t
}

fn set_handler(handler: sighandler_t) {
    let mut action = current_action(SIGTERM);
    action.sa_sigaction = handler;
    action.sa_flags = SA_RESTART;
    // SAFETY: the handler is the default or only sets a flag, and the output may be null.
    unsafe { libc::sigaction(SIGTERM, &raw const action, std::ptr::null_mut()) };
}
