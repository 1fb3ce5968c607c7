//! Runs each case in `data` as a test against the embedded cluster. The cases in `wrong` check that the runner detects
//! failures.

mod callbacks;
mod checks;
mod cluster;
mod consumer;
mod control;
mod format;
mod handlers;
mod letters;
mod queries;
mod transactions;
mod world;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock};
use std::{env, fs, process};

use cursus_embedded::WireVersion;
use libtest_mimic::{Arguments, Failed, Trial};

use crate::format::{Case, Defaults, Mode, Wrong};

static DEFAULTS: LazyLock<Defaults> = LazyLock::new(|| {
    let path = folder("defaults.json");
    read(&path).unwrap_or_else(|problem| panic!("{}: {problem}", path.display()))
});

/// The names of the cases that together have every kind of step, one on each line.
const SAMPLE: &str = include_str!("../sample.txt");

/// How many cases ran to their end.
static PASSED: AtomicUsize = AtomicUsize::new(0);

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn read<T: serde::de::DeserializeOwned>(path: &Path) -> Result<T, String> {
    let text = fs::read(path).map_err(|error| error.to_string())?;
    serde_json::from_slice(&text).map_err(|error| error.to_string())
}

/// Lists a directory's files, sorted by name.
fn files(name: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder(name)).unwrap_or_else(|error| panic!("{name}: {error}"));
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.expect("a readable folder").path()).collect();
    paths.sort();
    paths
}

fn stem(path: &Path) -> String {
    path.file_stem().unwrap_or_default().to_string_lossy().into_owned()
}

fn runtime() -> Result<tokio::runtime::Runtime, String> {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder.worker_threads(2).enable_all().build().map_err(|error| error.to_string())
}

fn run(case: Case, mode: Mode, version: WireVersion) -> Result<(), world::Failure> {
    let runtime = runtime().map_err(world::Failure::before)?;
    runtime.block_on(world::run(Arc::new(case), mode, version))
}

/// The wire version on which a case runs in all of its modes.
fn preferred_version() -> WireVersion {
    match env::var("CURSUS_TEST_WIRE_VERSION") {
        Ok(text) => text.parse().unwrap_or_else(|problem| panic!("CURSUS_TEST_WIRE_VERSION: {problem}")),
        Err(_) => WireVersion::V2,
    }
}

/// Whether a case also runs on the other wire version.
fn is_repeated(name: &str) -> bool {
    env::var_os("CURSUS_TEST_FULL").is_some_and(|value| !value.is_empty()) || SAMPLE.lines().any(|line| line == name)
}

/// Returns a file's trials, or one failing trial if the file is invalid. A case for both wire versions runs in every
/// mode on the preferred one, and may repeat its first mode on the other. The repeat's prefix puts it in the second tier.
fn trials(path: &Path) -> Vec<Trial> {
    let name = stem(path);
    let case: Result<Case, String> = if path.extension().is_some_and(|end| end == "json") {
        read(path)
    } else {
        Err("a case is a .json file".to_owned())
    };
    let (modes, versions) = match case {
        Ok(case) if case.modes.is_empty() => return vec![refused(name, "it has no mode to run in")],
        Ok(case) if case.wire_versions.is_empty() => return vec![refused(name, "wire_versions is empty")],
        Ok(case) => (case.modes, case.wire_versions),
        Err(problem) => return vec![refused(name, &problem)],
    };
    let trial = |prefix: &str, mode: Mode, version: WireVersion| {
        let path = path.to_owned();
        Trial::test(format!("{prefix}{name} ({}, v{version})", mode.name()), move || {
            run(read(&path)?, mode, version).map_err(|failure| Failed::from(failure.to_string()))?;
            PASSED.fetch_add(1, Ordering::Relaxed);
            Ok(())
        })
    };
    let mut trials = Vec::new();
    for &version in &versions {
        if versions.len() == 1 || version == preferred_version() {
            trials.extend(modes.iter().map(|mode| trial("", *mode, version)));
        } else if is_repeated(&name) {
            trials.push(trial("repeats::", modes[0], version));
        }
    }
    trials
}

fn refused(name: String, problem: &str) -> Trial {
    let problem = problem.to_owned();
    Trial::test(name, move || Err(Failed::from(problem)))
}

/// Checks that the runner fails a deliberately wrong case in the expected way.
fn expect_failure(path: &Path) -> Result<(), Failed> {
    let wrong: Wrong = read(path)?;
    let message = match (serde_json::from_value::<Case>(wrong.case), wrong.fails_at) {
        (Err(refusal), None) => refusal.to_string(),
        (Err(refusal), Some(_)) => return Err(format!("the case can't be read: {refusal}").into()),
        (Ok(_), None) => return Err("the case was parsed, but should have been rejected".into()),
        (Ok(case), Some(step)) => {
            let name = case.name.clone();
            let failure =
                run(case, Mode::Auto, WireVersion::V2).err().ok_or("the case passed, and should have failed")?;
            let message = failure.to_string();
            if failure.step != Some(step) || !message.contains(&name) {
                return Err(format!("{name:?} should fail at step {step}: {message}").into());
            }
            message
        }
    };
    match wrong.says.iter().find(|word| !message.to_lowercase().contains(&word.to_lowercase())) {
        Some(word) => Err(format!("the message lacks {word:?}: {message}").into()),
        None => Ok(()),
    }
}

fn main() {
    let cases = files("data");
    let mut all: Vec<Trial> = cases.iter().flat_map(|path| trials(path)).collect();
    let mut arguments = Arguments::from_args();
    let expected = all.iter().filter(|trial| !arguments.is_filtered_out(trial)).count();
    for path in files("wrong") {
        let name = format!("wrong: {}", stem(&path));
        all.push(Trial::test(name, move || expect_failure(&path)));
    }
    assert!(cases.len() >= 25, "only {} cases", cases.len());
    // Unlike libtest, libtest-mimic ignores this variable.
    arguments.test_threads = arguments.test_threads.or_else(|| env::var("RUST_TEST_THREADS").ok()?.parse().ok());
    let list = arguments.list;
    let conclusion = libtest_mimic::run(&arguments, all);
    let complete = !list && !conclusion.has_failed() && conclusion.num_ignored == 0;
    let passed = PASSED.load(Ordering::Relaxed);
    if complete && passed != expected {
        conclusion_is_wrong(expected, passed);
    }
    conclusion.exit();
}

#[expect(clippy::print_stderr, reason = "a harness failure belongs to no single test")]
fn conclusion_is_wrong(expected: usize, passed: usize) -> ! {
    eprintln!("{expected} cases should have run, and {passed} did");
    process::exit(1)
}
