//! The `cursus-consumer` command. The executable, the Python package and the Node package all call [`run`].
//!
//! Its options, exit statuses and standard output are its interface. This crate's Rust API is not a promise.
#![forbid(unsafe_code)]

mod actions;
mod arguments;
mod clients;
mod configuration;
mod failure;
mod hints;
mod output;
mod positions;
mod reading;
mod signals;

use std::ffi::OsString;
use std::time::Duration;

use arguments::{Action, Arguments, Request};
use clients::Clients;
use failure::Result;
use output::{log::Log, report};

const USAGE_ERROR: u8 = 2;
/// How long a write that a signal has abandoned may still take.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_millis(100);

/// The state in which the process was started, as far as its language's runtime can tell.
#[derive(Debug, Clone, Copy, Default)]
pub struct Host {
    /// Standard output was closed, and now leads to the null device.
    pub is_stdout_closed: bool,
    /// SIGINT is ignored, as it is in a script's background jobs.
    pub ignores_interrupts: bool,
}

/// Runs the command with the arguments after the program's name, and returns its exit status.
///
/// The process should then exit, because the command has taken over its log, SIGINT and SIGTERM. Earlier handlers of
/// those signals are still called, so they must not end the process.
pub fn run(words: &[OsString], host: Host) -> u8 {
    match arguments::parse(words) {
        Ok(Request::Run(arguments)) => {
            run_on_own_runtime(&arguments, host).unwrap_or_else(|failure| failure.report(Some(&arguments)))
        }
        Ok(Request::Print(text)) => match output::print_blocking(text) {
            Ok(()) => 0,
            Err(failure) => failure.report(None),
        },
        Err(problem) => {
            report(&format!("usage: {}", arguments::USAGE));
            report(&format!("cursus-consumer: error: {problem}"));
            USAGE_ERROR
        }
    }
}

fn run_on_own_runtime(arguments: &Arguments, host: Host) -> Result<u8> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}. Raise the limits on threads and files"))?;
    let status = runtime.block_on(run_until_signal(arguments, host));
    runtime.shutdown_timeout(LAST_WRITE_TIMEOUT);
    status
}

async fn run_until_signal(arguments: &Arguments, host: Host) -> Result<u8> {
    if host.is_stdout_closed
        && arguments.action == Action::Print
        && let Some(group) = &arguments.group
    {
        let null = if cfg!(windows) { "nul" } else { "/dev/null" };
        let problem = format!("standard output is closed, so group {group} would commit records that were not written");
        return Err(format!("{problem}: to discard them, redirect the output to {null}").into());
    }

    let mut log = Log::install(&arguments.action);
    // This may wait for a settings file that is a pipe, so signals keep their default action until it returns.
    let clients = Clients::new(arguments)?;
    let signal = signals::listen(host).map_err(|error| format!("cannot listen for signals: {error}"))?;
    let work = async {
        let result = Box::pin(actions::run(arguments, &clients)).await;
        clients.close().await;
        result
    };
    let status = tokio::select! {
        biased;
        result = log.report_during(work) => result.map(|()| 0),
        Ok(status) = signal => Ok(status),
    };
    // After a signal, this completes the commits of the printed records and leaves the group.
    log.report_during(clients.close()).await;
    status
}
