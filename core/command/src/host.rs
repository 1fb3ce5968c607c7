//! Describes the process that runs the command.

use crate::failure::Result;
use crate::output::report;

/// The state of the process, as far as its language's runtime can tell.
#[derive(Debug, Clone, Copy)]
pub struct Host {
    /// How standard output was passed to the process.
    pub stdout: Stdout,
    /// The signals that end the command.
    pub signals: Signals,
}

/// How standard output was passed to the process.
#[derive(Debug, Clone, Copy)]
pub enum Stdout {
    /// It is open.
    Open,
    /// It was closed, and now leads to the null device.
    Closed,
    /// The runtime does not tell. If it was closed, the runtime has opened the null device for reading and writing.
    Unknown,
}

impl Stdout {
    /// Fails or warns if `group` would commit records that nobody receives, unless the user has asked for that.
    pub(crate) fn check_before_committing(self, group: &str) -> Result<()> {
        match self {
            Self::Closed => {
                let null = if cfg!(windows) { "nul" } else { "/dev/null" };
                let problem =
                    format!("standard output is closed, so group {group} would commit records that were not written");
                return Err(format!("{problem}: to discard them, redirect the output to {null}").into());
            }
            Self::Unknown if may_replace_closed_stdout() => report(&format!(
                "warning: standard output is closed or is /dev/null, so this command discards the records of group \
                 {group} and commits them"
            )),
            Self::Unknown | Self::Open => {}
        }
        Ok(())
    }
}

/// A shell's `>/dev/null` opens the device only for writing, which tells it from a runtime's replacement.
#[cfg(unix)]
fn may_replace_closed_stdout() -> bool {
    use std::io;

    use rustix::fs::{OFlags, fcntl_getfl, fstat, stat};

    let Ok(output) = fstat(io::stdout()) else { return false };
    let Ok(null) = stat("/dev/null") else { return false };
    let is_null = output.st_dev == null.st_dev && output.st_ino == null.st_ino;
    is_null && fcntl_getfl(io::stdout()).is_ok_and(|flags| flags.contains(OFlags::RDWR))
}

#[cfg(windows)]
fn may_replace_closed_stdout() -> bool {
    false
}

/// The signals that end the command.
#[derive(Debug, Clone, Copy)]
pub enum Signals {
    /// The command takes over SIGINT and SIGTERM for the rest of the process's life. Earlier handlers are still called,
    /// so they must not end the process.
    Both,
    /// Likewise, but SIGINT stays ignored, as it is in a script's background jobs.
    TerminationOnly,
}
