//! The command as an executable of its own.

use std::process::ExitCode;

fn main() -> ExitCode {
    let words: Vec<_> = std::env::args_os().skip(1).collect();
    cursus_command::run(&words, cursus_command::Host::default()).into()
}
