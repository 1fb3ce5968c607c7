//! The Windows form of `event_fd`: an event object that signals readiness to an event loop.

use std::ffi::c_void;
use std::os::windows::io::AsRawHandle as _;

use cursus_bindings_common::windows::Event;
use cursus_consumer::{Error, ErrorKind, Result};

/// An event object that is signalled from `signal` until `clear`.
pub(crate) struct EventFd(Event);

impl EventFd {
    pub(crate) fn new() -> Result<Self> {
        let failed = |problem| Error::new(ErrorKind::Internal, format!("cannot create the event object: {problem}"));
        Event::new().map(Self).map_err(failed)
    }

    pub(crate) fn signal(&self) {
        self.0.set();
    }

    pub(crate) fn clear(&self) {
        self.0.reset();
    }

    pub(crate) fn handle(&self) -> *mut c_void {
        self.0.as_raw_handle()
    }
}
