//! Writes to the standard streams.

use std::io::{self, IsTerminal};

use console::Term;

use super::text::escape;
use crate::failure::{Failure, Result};

pub(crate) fn is_stdout_terminal() -> bool {
    io::stdout().is_terminal()
}

pub(crate) fn is_stderr_terminal() -> bool {
    io::stderr().is_terminal()
}

/// Writes to standard output on another thread, so that a signal can end the command while a slow reader blocks that.
pub(crate) async fn write(bytes: Vec<u8>) -> Result<()> {
    let writing = tokio::task::spawn_blocking(move || write_all(io::stdout(), &bytes));
    let result = writing.await.unwrap_or_else(|error| Err(error.into()));
    result.map_err(Failure::Output)
}

/// Like [`write`], with the platform's line ends.
pub(crate) async fn print(text: String) -> Result<()> {
    write(encode(text)).await
}

pub(crate) fn print_blocking(text: String) -> Result<()> {
    write_all(io::stdout(), &encode(text)).map_err(Failure::Output)
}

/// Prints a line on standard error, in place of any progress line.
pub(crate) fn report(message: &str) {
    erase_progress();
    let _ = write_all(io::stderr(), &encode(format!("{}\n", escape(message))));
}

pub(super) fn erase_progress() {
    if is_stderr_terminal() {
        let _ = Term::stderr().clear_line();
    }
}

fn encode(text: String) -> Vec<u8> {
    if cfg!(windows) { text.replace('\n', "\r\n").into_bytes() } else { text.into_bytes() }
}

/// The standard library's streams would report success for a descriptor that is not writable. They would also fail on a
/// full pipe that is non-blocking, as Node leaves its own and its children's.
#[cfg(unix)]
fn write_all(stream: impl std::os::fd::AsFd, mut bytes: &[u8]) -> io::Result<()> {
    use rustix::event::{PollFd, PollFlags, poll};
    use rustix::io::{Errno, retry_on_intr};

    while !bytes.is_empty() {
        match retry_on_intr(|| rustix::io::write(&stream, bytes)) {
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => bytes = &bytes[written..],
            Err(Errno::AGAIN) => {
                retry_on_intr(|| poll(&mut [PollFd::new(&stream, PollFlags::OUT)], None))?;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

#[cfg(windows)]
fn write_all(mut stream: impl io::Write, bytes: &[u8]) -> io::Result<()> {
    stream.write_all(bytes)?;
    stream.flush()
}
