//! The `cursus-consumer` command.

use std::ffi::OsString;
use std::process::{Command, ExitCode};

use cursus_command::{Host, Signals, Stdout};

use crate::consumers::within_timeout;
use crate::fixture::{Fixture, mode};

/// As the first argument, makes this suite's executable act as the command. Cargo does not build another package's
/// executable for a test, and the command needs a process of its own, because it prints and handles signals.
const AS_COMMAND: &str = "--as-command";

/// Runs the command, if this process was started for that.
pub(crate) fn run_if_asked() -> Option<ExitCode> {
    let words: Vec<OsString> = std::env::args_os().skip(1).collect();
    let (first, arguments) = words.split_first()?;
    if first != AS_COMMAND {
        return None;
    }
    Some(cursus_command::run(arguments, Host { stdout: Stdout::Open, signals: Signals::Both }).into())
}

/// Returns what a successful command prints.
async fn output(arguments: &[&str]) -> String {
    let mut command = Command::new(std::env::current_exe().expect("the suite's executable"));
    command.arg(AS_COMMAND).args(arguments);
    let running = tokio::task::spawn_blocking(move || command.output());
    let done = within_timeout("the command", running).await.unwrap().expect("a process");
    assert!(done.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8(done.stdout).expect("text")
}

async fn the_topic_of_a_settings_file_needs_no_argument() {
    let fixture = Fixture::any().await;
    fixture.create(1).await;
    fixture.fill(1, 0..2, 0).await;
    let (brokers, topic) = (fixture.brokers.join(","), fixture.topic.as_str());
    let file = tempfile::NamedTempFile::new().unwrap();
    let table = format!("[cursus_consumer]\nbrokers = {brokers:?}\ntopic = {topic:?}\nmode = {:?}\n", mode());
    std::fs::write(&file, table).unwrap();
    let settings = format!("--settings={}", file.path().display());

    let printed = output(&[&settings, "--from=0", "--count=2", "--format=json"]).await;
    let records = Vec::from_iter(printed.lines());
    assert_eq!(records.len(), 2, "{printed}");
    for (offset, record) in records.iter().enumerate() {
        assert!(record.contains(topic) && record.contains(&format!("\"0:{offset}:\"")), "{printed}");
    }

    output(&[&settings, &format!("--replay={}", fixture.group), "--from=1"]).await;
    fixture.wait_committed(&[(0, 1)].into()).await;
}

crate::harness::tests! {
    one thread: the_topic_of_a_settings_file_needs_no_argument;
}
