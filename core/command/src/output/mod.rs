//! Records and tables on standard output, and messages on standard error.

mod json;
pub(crate) mod log;
pub(crate) mod records;
pub(crate) mod status;
mod streams;
pub(crate) mod table;
pub(crate) mod text;

pub(crate) use streams::{is_stderr_terminal, is_stdout_terminal, print, print_blocking, report, write};
