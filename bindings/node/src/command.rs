//! The `cursus-consumer` command.

use std::ffi::OsString;

use cursus_command::Host;
use napi_derive::napi;

/// Runs the command with the arguments after the program's name, and returns its exit status. It blocks until then.
#[napi]
pub fn run_command(words: Vec<String>) -> u32 {
    let words: Vec<_> = words.into_iter().map(OsString::from).collect();
    cursus_command::run(&words, Host::default()).into()
}
