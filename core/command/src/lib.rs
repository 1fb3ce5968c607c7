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
mod host;
mod output;
mod positions;
mod reading;
mod service;
mod signals;

use std::ffi::OsString;
use std::time::Duration;

use arguments::{Arguments, Request};
use clients::Clients;
use configuration::Configuration;
use failure::Result;
pub use host::{Host, Signals, Stdout};
use output::{log::Log, report};

const USAGE_ERROR: u8 = 2;
/// How long a write that a signal has abandoned may still take.
const LAST_WRITE_TIMEOUT: Duration = Duration::from_millis(100);

/// Runs the command with the arguments after the program's name, and returns its exit status.
pub fn run(words: &[OsString], host: Host) -> u8 {
    let Host { stdout, signals } = host;
    match arguments::parse(words) {
        Ok(Request::Run(mut arguments)) => run_on_own_runtime(&mut arguments, stdout, signals)
            .unwrap_or_else(|failure| failure.report(Some(&arguments))),
        Ok(Request::Print(text)) => match output::print_blocking(text) {
            Ok(()) => 0,
            Err(failure) => failure.report(None),
        },
        Err(problem) => report_usage_error(&problem),
    }
}

fn report_usage_error(problem: &str) -> u8 {
    report(&format!("usage: {}", arguments::USAGE));
    report(&format!("cursus-consumer: error: {problem}"));
    USAGE_ERROR
}

fn run_on_own_runtime(arguments: &mut Arguments, stdout: Stdout, signals: Signals) -> Result<u8> {
    if arguments.commit
        && let Some(group) = &arguments.group
    {
        stdout.check_before_committing(group)?;
    }

    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let log = Log::install(&arguments.action, &mut builder);
    let runtime = builder.worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| format!("cannot start: {error}. Raise the limits on threads and files"))?;
    let status = runtime.block_on(run_until_signal(arguments, signals, log));
    runtime.shutdown_timeout(LAST_WRITE_TIMEOUT);
    status
}

async fn run_until_signal(arguments: &mut Arguments, signals: Signals, mut log: Log) -> Result<u8> {
    let mut signal = signals::listen(signals).map_err(|error| format!("cannot listen for signals: {error}"))?;
    // This may wait for a settings file that is a pipe.
    let file = arguments.settings_file.clone();
    let loading = tokio::task::spawn_blocking(move || Configuration::load(file.as_deref()));
    let loaded = tokio::select! {
        loaded = loading => loaded.map_err(|error| format!("cannot load the settings: {error}"))?,
        Ok(status) = &mut signal => return Ok(status),
    };

    let loaded = loaded?;
    if arguments.takes_configured_topic {
        if let [only] = loaded.topics()?.as_slice() {
            arguments.topic.clone_from(only);
        }
        if let Err(problem) = arguments::check_topic(arguments) {
            return Ok(report_usage_error(&problem));
        }
    }

    let arguments = &*arguments;
    let clients = Clients::new(arguments, loaded);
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
