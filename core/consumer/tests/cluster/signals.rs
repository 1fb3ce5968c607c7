//! `stop_on_signals`. Each test runs again in a child process, which sends the signals to itself.
#![cfg(unix)]

use std::collections::BTreeMap;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use cursus_consumer::{Consumer, Handler, Record, RunOptions, State, StopSignal};
use cursus_embedded::Cluster;
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::low_level::raise;
use tokio::time::sleep;

use crate::common::*;

const LAST_STEP: &str = "reached the last step";
const AFTER_REPEAT_WINDOW: Duration = Duration::from_millis(1200);

/// Runs `program` in a child. With a `fatal` signal, the child then raises it, blocks its runtime, and must die of it.
#[allow(clippy::print_stdout, reason = "the parent reads the child's output")]
fn in_child<T>(fatal: Option<i32>, program: impl AsyncFnOnce(&Cluster) -> T) {
    if std::env::var_os("SIGNALS_CHILD").is_some() {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let cluster = runtime.block_on(cluster_with(1, 1, 5));
        let _consumers = runtime.block_on(program(&cluster));
        println!("{LAST_STEP}");
        if let Some(signal) = fatal {
            raise(signal).unwrap();
            let (_sender, receiver) = std::sync::mpsc::channel::<()>();
            let _ = receiver.recv_timeout(TIMEOUT);
        }
        return;
    }

    // A shell starts background jobs with SIGINT ignored, which a child inherits. A handled signal is reset instead.
    signal_hook::flag::register_conditional_default(SIGINT, Arc::new(true.into())).unwrap();
    let output = Command::new(std::env::current_exe().unwrap())
        .args(["--exact", std::thread::current().name().unwrap(), "--nocapture"])
        .env("SIGNALS_CHILD", "1")
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stdout).contains(LAST_STEP), "{output:?}");
    assert_eq!(output.status.signal(), fatal, "{output:?}");
}

async fn until_closed(consumer: &Consumer) {
    wait_until("the stop", consumer, |consumer| consumer.state() == State::Closed).await;
}

#[test]
fn each_signal_stops_the_consumers_that_made_the_call() {
    in_child(None, async |cluster| {
        let other = consumer(cluster);
        for signal in [SIGINT, SIGTERM] {
            let consumers = [consumer(cluster), consumer(cluster)];
            for consumer in &consumers {
                consumer.stop_on_signals(None).unwrap();
            }
            raise(signal).unwrap();
            for consumer in &consumers {
                until_closed(consumer).await;
            }
            sleep(AFTER_REPEAT_WINDOW).await;
        }
        assert_eq!(other.state(), State::New);
    });
}

#[test]
fn a_call_that_the_signal_breaks_is_not_given_up() {
    in_child(None, async |cluster| {
        // The thread that listens for signals logs before it stops a consumer. Holding it there makes it lose the race.
        let hold_listener = || {
            while std::thread::current().name() == Some("cursus-signals") {
                std::thread::park();
            }
            std::io::sink()
        };
        tracing_subscriber::fmt().with_writer(hold_listener).init();

        let consumer = consumer(cluster);
        consumer.stop_on_signals(None).unwrap();
        let handler = Handler::each_record(async |_: Record| {
            raise(SIGTERM)?;
            Err(anyhow::anyhow!("the child process was killed"))
        });
        let handler = handler.on_failure(async |_, _| panic!("the record was given up"));
        let run = consumer.run_with(RunOptions::default().max_retries(0), handler);
        within_timeout("the stop", run).await.unwrap();
        assert_eq!(consumer.stop_signal(), Some(StopSignal::Terminate));
    });
}

/// Performs the steps of `tests/signals/cases.txt`.
#[derive(Default)]
struct Steps {
    consumers: BTreeMap<&'static str, Arc<Consumer>>,
    groups: usize,
    stops: usize,
}

impl Steps {
    async fn perform(&mut self, step: &'static str, cluster: &Cluster) {
        const LONG: Option<Duration> = Some(Duration::from_secs(600));

        let words: Vec<_> = step.split_whitespace().collect();
        match words[..] {
            ["register", name] => {
                self.groups += 1;
                let consumer = consumer_with(cluster, &[("group_id", format!("g{}", self.groups).as_str().into())]);
                consumer.stop_on_signals(LONG).unwrap();
                self.consumers.insert(name, consumer);
            }
            ["hold", name] => read(&self.consumers[name], &mut Seen::default(), 5).await,
            ["stop", name] => self.consumers[name].stop(LONG),
            ["close", name] => closed(&self.consumers[name]).await,
            ["raise", "SIGINT"] => raise(SIGINT).unwrap(),
            ["raise", "SIGTERM"] => raise(SIGTERM).unwrap(),
            ["stopped", name, signal] => {
                let consumer = &self.consumers[name];
                wait_until(step, consumer, |consumer| consumer.stop_signal().is_some()).await;
                assert_eq!(consumer.stop_signal().unwrap().to_string(), signal);
                self.stops += 1;
            }
            ["running", name] => assert_eq!(self.consumers[name].stop_signal(), None),
            ["ends", name] => {
                let run = self.consumers[name].run(async |_| Err("the handler was called"));
                within_timeout(step, run).await.unwrap();
            }
            _ => panic!("unknown step {step}"),
        }
    }
}

#[test]
fn several_consumers_follow_the_shared_cases() {
    in_child(None, async |cluster| {
        let log = tempfile::NamedTempFile::new().unwrap();
        tracing_subscriber::fmt().with_writer(log.reopen().unwrap()).init();

        let mut steps = Steps::default();
        let lines = include_str!("../../../../tests/signals/cases.txt").lines();
        for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
            for step in line.split(',') {
                steps.perform(step, cluster).await;
            }
        }

        let log = std::fs::read_to_string(log.path()).unwrap();
        let logged = log.lines().filter(|line| line.contains("INFO") && line.contains("process received SIG"));
        assert_eq!(logged.count(), steps.stops, "{log}");
    });
}

#[test]
fn a_hung_stop_survives_a_repeated_signal_and_a_later_sigterm_but_not_a_later_sigint() {
    in_child(Some(SIGINT), async |cluster| {
        let consumer = consumer(cluster);
        consumer.stop_on_signals(Some(Duration::ZERO)).unwrap();
        consumer.stop_on_signals(Some(Duration::MAX)).unwrap();
        read(&consumer, &mut Seen::default(), 5).await;
        raise(SIGINT).unwrap();
        wait_until("the stop to begin", &consumer, |consumer| !consumer.health().ready).await;
        raise(SIGINT).unwrap();
        sleep(AFTER_REPEAT_WINDOW).await;
        raise(SIGTERM).unwrap();
        sleep(Duration::from_millis(200)).await;
        assert_eq!(consumer.state(), State::Running);
        consumer
    });
}

#[test]
fn sigterm_ends_the_process_once_the_consumers_are_closed_or_dropped() {
    in_child(Some(SIGTERM), async |cluster| {
        consumer(cluster).stop_on_signals(None).unwrap();
        let consumer = consumer(cluster);
        consumer.stop_on_signals(None).unwrap();
        closed(&consumer).await;
        consumer
    });
}

#[test]
#[cfg(target_os = "linux")]
fn an_earlier_handler_keeps_the_process_alive_after_close() {
    use tokio::signal::unix::{SignalKind, signal};

    in_child(Some(SIGINT), async |cluster| {
        let mut own = signal(SignalKind::terminate()).unwrap();
        let consumer = consumer(cluster);
        consumer.stop_on_signals(None).unwrap();
        closed(&consumer).await;
        raise(SIGTERM).unwrap();
        within_timeout("the program's handler", own.recv()).await;
        sleep(Duration::from_millis(200)).await;
    });
}
