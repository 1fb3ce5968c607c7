//! Safe wrappers for the Windows functions that the bindings need.
#![allow(unsafe_code)]

use std::os::windows::io::{AsRawHandle, HandleOrNull, OwnedHandle, RawHandle};
use std::{io, ptr};

use windows_sys::Win32::System::LibraryLoader::{
    GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS, GET_MODULE_HANDLE_EX_FLAG_PIN, GetModuleHandleExW,
};
use windows_sys::Win32::System::Threading::{CreateEventW, ResetEvent, SetEvent};

/// A manual-reset event object, which is signalled from `set` until `reset`.
#[derive(Debug)]
pub struct Event(OwnedHandle);

impl Event {
    /// Creates an event that is not signalled.
    pub fn new() -> io::Result<Self> {
        let is_manual = 1;
        let is_signalled = 0;
        // SAFETY: the attributes and the name may be null. The result is null, or a handle that nothing else owns.
        let handle =
            unsafe { HandleOrNull::from_raw_handle(CreateEventW(ptr::null(), is_manual, is_signalled, ptr::null())) };
        handle.try_into().map(Self).map_err(|_| io::Error::last_os_error())
    }

    /// Signals the event.
    pub fn set(&self) {
        // SAFETY: `self` owns the handle.
        unsafe { SetEvent(self.as_raw_handle()) };
    }

    /// Makes the event unsignalled.
    pub fn reset(&self) {
        // SAFETY: `self` owns the handle.
        unsafe { ResetEvent(self.as_raw_handle()) };
    }
}

impl AsRawHandle for Event {
    fn as_raw_handle(&self) -> RawHandle {
        self.0.as_raw_handle()
    }
}

/// Keeps the DLL that contains this code loaded until the process exits, as the linker option `nodelete` does on Linux.
pub(crate) fn pin_library() {
    static IN_THIS_LIBRARY: u16 = 0;
    let flags = GET_MODULE_HANDLE_EX_FLAG_FROM_ADDRESS | GET_MODULE_HANDLE_EX_FLAG_PIN;
    let mut module = ptr::null_mut();
    // SAFETY: with these flags, the second argument is any address in the module, and is not read.
    unsafe { GetModuleHandleExW(flags, &raw const IN_THIS_LIBRARY, &raw mut module) };
}
