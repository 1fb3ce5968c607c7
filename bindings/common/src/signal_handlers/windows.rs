//! Installs the handler of the console's events. Windows calls the handlers on a new thread, the newest first, until
//! one returns true.

use std::time::Duration;
use std::{io, thread};

use cursus_consumer::{Error, ErrorKind, Result, StopSignal};
use windows_sys::Win32::System::Console::{
    CTRL_BREAK_EVENT, CTRL_C_EVENT, CTRL_CLOSE_EVENT, CTRL_SHUTDOWN_EVENT, SetConsoleCtrlHandler,
};
use windows_sys::core::BOOL;

use super::registry;

/// Windows has neither signal masks nor forks.
pub(super) fn prepare() -> Result<()> {
    Ok(())
}

pub(super) fn install() -> Result<()> {
    // SAFETY: the library is pinned, so the handler's code stays mapped.
    let result = unsafe {
        // Removing the handler first moves it to the front of the list, instead of listing it twice.
        SetConsoleCtrlHandler(Some(on_event), false.into());
        SetConsoleCtrlHandler(Some(on_event), true.into())
    };
    if result == 0 {
        let message = format!("cannot install the handler of console events: {}", io::Error::last_os_error());
        return Err(Error::new(ErrorKind::Internal, message));
    }
    Ok(())
}

/// The handler stays in the list, because without consumers it passes every event on.
pub(super) fn restore() {}

/// Windows has no pending events, because it starts a thread for each.
pub fn handle_pending() {}

extern "system" fn on_event(event: u32) -> BOOL {
    match event {
        CTRL_C_EVENT | CTRL_BREAK_EVENT => registry::handle(StopSignal::Interrupt).into(),
        CTRL_CLOSE_EVENT | CTRL_SHUTDOWN_EVENT => {
            registry::handle(StopSignal::Terminate);
            // Windows ends the process as soon as the handlers of these events have returned.
            while registry::has_consumers() {
                thread::sleep(Duration::from_millis(10));
            }
            false.into()
        }
        _ => false.into(),
    }
}
