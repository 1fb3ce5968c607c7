//! A file descriptor that signals readiness to an event loop.

use std::os::fd::OwnedFd;

use cursus_bindings_common::fork;
use cursus_consumer::{Error, ErrorKind, Result};
use rustix::io::{read, write};

/// A descriptor that is readable from `signal` until `clear`. Both methods do nothing in a forked child, which shares
/// the descriptor with its parent.
pub(crate) struct EventFd {
    process: u32,
    pub(crate) read: OwnedFd,
    /// The write end if the descriptor is a pipe. `None` if it is an eventfd, which is written through `read` too.
    write: Option<OwnedFd>,
}

impl EventFd {
    pub(crate) fn new() -> Result<Self> {
        let (read, write) = descriptors().map_err(|problem| {
            Error::new(ErrorKind::Internal, format!("cannot create the event file descriptor: {problem}"))
        })?;
        Ok(Self { process: fork::process_id(), read, write })
    }

    /// Makes the descriptor readable. This is async-signal-safe.
    pub(crate) fn signal(&self) {
        if self.process != fork::process_id() {
            return;
        }
        // The write fails only if the descriptor is full, and then it is already readable.
        let _ = write(self.write.as_ref().unwrap_or(&self.read), &1_u64.to_ne_bytes());
    }

    pub(crate) fn clear(&self) {
        if self.process != fork::process_id() {
            return;
        }
        let mut bytes = [0; 4096];
        while let Ok(length) = read(&self.read, &mut bytes) {
            if length < bytes.len() {
                break;
            }
        }
    }
}

#[cfg(target_os = "linux")]
fn descriptors() -> rustix::io::Result<(OwnedFd, Option<OwnedFd>)> {
    use rustix::event::{EventfdFlags, eventfd};

    Ok((eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?, None))
}

#[cfg(not(target_os = "linux"))]
fn descriptors() -> rustix::io::Result<(OwnedFd, Option<OwnedFd>)> {
    use rustix::fs::{OFlags, fcntl_getfl, fcntl_setfl};
    use rustix::io::{FdFlags, fcntl_setfd};

    let (read, write) = rustix::pipe::pipe()?;
    for end in [&read, &write] {
        fcntl_setfd(end, FdFlags::CLOEXEC)?;
        fcntl_setfl(end, fcntl_getfl(end)? | OFlags::NONBLOCK)?;
    }
    Ok((read, Some(write)))
}
