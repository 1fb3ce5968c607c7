//! The `cursus-consumer` command.

use std::ffi::OsString;

use cursus_command::{Host, Signals, Stdout};
use napi_derive::napi;

/// Runs the command with the arguments after the program's name, and returns its exit status. It blocks until then.
#[napi]
pub fn run_command(words: Vec<String>) -> u32 {
    let words: Vec<_> = words.into_iter().map(OsString::from).collect();
    // Before any script runs, Node replaces closed streams and resets ignored signals.
    let host = Host { stdout: Stdout::Unknown, signals: Signals::Both };
    cursus_command::run(&words, host).into()
}
