//! The test harness. Unlike the default one, it can report a running test as ignored if no suitable broker is available.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::process::ExitCode;

use clap::Parser;
use libtest_mimic::{Arguments, Completion, Failed, Trial};
use tokio::runtime::Builder;

use crate::fixture::{BINARY, BROKERS, variable};

/// Makes a missing broker a failure.
const REQUIRED: &str = "REQUIRE_BROKER";

/// The usual harness's command line, which takes any number of filters.
#[derive(Parser)]
#[command(disable_version_flag = true)]
struct CommandLine {
    #[command(flatten)]
    usual: Arguments,
    /// Additional test name filters
    more: Vec<String>,
}

/// The unwind payload of an ignored test.
struct Ignored(String);

/// Ends the test that calls it, which is then reported as ignored.
pub(crate) fn ignore(why: impl Into<String>) -> ! {
    // Unlike a panic, this prints no message.
    resume_unwind(Box::new(Ignored(why.into())))
}

/// Lists a file's tests by runtime type. An omitted test causes a dead-code warning.
macro_rules! tests {
    ($(one thread: $($one:ident),*;)? $(two threads: $($two:ident),*;)?) => {
        pub(crate) fn tests() -> Vec<libtest_mimic::Trial> {
            vec![
                $($($crate::harness::trial(module_path!(), stringify!($one), 1, $one),)*)?
                $($($crate::harness::trial(module_path!(), stringify!($two), 2, $two),)*)?
            ]
        }
    };
}
pub(crate) use tests;

pub(crate) fn trial<F: Future<Output = ()> + 'static>(
    file: &str,
    name: &str,
    threads: usize,
    test: fn() -> F,
) -> Trial {
    let file = file.split_once("::").map_or(file, |(_, file)| file);
    Trial::ignorable_test(format!("{file}::{name}"), move || {
        let mut runtime = if threads == 1 { Builder::new_current_thread() } else { Builder::new_multi_thread() };
        let runtime = runtime.worker_threads(threads).enable_all().build()?;
        catch_unwind(AssertUnwindSafe(|| runtime.block_on(test()))).map_or_else(ended, |()| Ok(Completion::Completed))
    })
}

/// Converts an unwind into a test result.
fn ended(how: Box<dyn Any + Send>) -> Result<Completion, Failed> {
    let Ignored(why) = *how.downcast().unwrap_or_else(|panic| resume_unwind(panic));
    // Even with a broker, tests that need a cluster or fault injection may be ignored.
    if variable(REQUIRED).is_some_and(|value| value != "0") && variable(BINARY).or(variable(BROKERS)).is_none() {
        return Err(format!("{REQUIRED} is set, and {why}").into());
    }
    Ok(Completion::ignored_with(why))
}

/// Runs the tests that the command line selects.
pub(crate) fn run(all: impl IntoIterator<Item = Vec<Trial>>) -> ExitCode {
    let CommandLine { mut usual, more } = CommandLine::parse();
    let mut tests: Vec<Trial> = all.into_iter().flatten().collect();
    if !more.is_empty() {
        let filters: Vec<String> = usual.filter.take().into_iter().chain(more).collect();
        let fits = |name: &str, filter: &String| if usual.exact { name == filter } else { name.contains(filter) };
        tests.retain(|test| filters.iter().any(|filter| fits(test.name(), filter)));
    }
    libtest_mimic::run(&usual, tests).exit_code()
}
