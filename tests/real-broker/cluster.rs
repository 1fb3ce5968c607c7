//! Fault injection into a running cluster, through its control command.

use std::process::{Command, Stdio};
use std::time::Duration;

use cursus_nonpoison::Mutex;
use cursus_wire::command::Metadata;
use tokio::time::sleep;

use crate::client::answers;
use crate::consumers::within_timeout;
use crate::fixture::{Fixture, unique};

/// A running cluster. Dropping it restores killed, paused and cut-off brokers.
pub(crate) struct Cluster {
    brokers: Vec<String>,
    control: String,
    down: Mutex<Vec<(usize, &'static str)>>,
}

impl Cluster {
    pub(crate) fn new(brokers: Vec<String>, control: String) -> Self {
        Self { brokers, control, down: Mutex::default() }
    }

    /// Waits for recovery from earlier tests: every broker responds, and leads part of a new topic for longer than failure
    /// detection takes.
    pub(crate) async fn settled(&self, fixture: &Fixture) {
        for broker in &self.brokers {
            within_timeout("every broker to answer", async {
                while !answers(broker).await {
                    sleep(Duration::from_millis(100)).await;
                }
            })
            .await;
        }
        within_timeout("every broker to be a stable leader", async {
            loop {
                let topic = unique("settled").parse().unwrap();
                fixture.create_topic(&topic, 12).await;
                sleep(Duration::from_secs(6)).await;
                let known = fixture.ask(&Metadata { topic }).await;
                if known.epochs.iter().all(|epoch| *epoch == 1)
                    && self.brokers.iter().all(|b| known.leaders.contains(b))
                {
                    return;
                }
            }
        })
        .await;
    }

    /// A broker's number, from 1, as the control command counts them.
    pub(crate) fn number(&self, broker: &str) -> usize {
        let at = self.brokers.iter().position(|known| known == broker);
        at.unwrap_or_else(|| panic!("{broker} isn't one of CURSUS_BROKERS, {:?}", self.brokers)) + 1
    }

    pub(crate) fn kill(&self, broker: &str) {
        self.harm("kill", broker, "start");
    }

    pub(crate) fn pause(&self, broker: &str) {
        self.harm("pause", broker, "resume");
    }

    /// Cuts a broker off from its peers. Returns false if the control command cannot do that.
    pub(crate) fn cut_off(&self, broker: &str) -> bool {
        let number = self.number(broker);
        let is_cut_off = self.run("cut", number);
        if is_cut_off {
            self.down.lock().push((number, "reconnect"));
        }
        is_cut_off
    }

    fn harm(&self, verb: &str, broker: &str, cure: &'static str) {
        let number = self.number(broker);
        self.down.lock().push((number, cure));
        assert!(self.run(verb, number), "{} {verb} {number} failed", self.control);
    }

    /// Restarts a broker without waiting for it, because it cannot recover without a quorum.
    pub(crate) fn start(&self, broker: &str) {
        self.repair(Some(self.number(broker)));
    }

    /// Restarts or resumes a broker, and waits until it responds.
    pub(crate) async fn heal(&self, broker: &str) {
        self.repair(Some(self.number(broker)));
        within_timeout("the broker to be back", async {
            while !answers(broker).await {
                sleep(Duration::from_millis(100)).await;
            }
        })
        .await;
    }

    fn repair(&self, only: Option<usize>) {
        let mut down = self.down.lock();
        down.retain(|(number, cure)| {
            if only.is_some_and(|only| only != *number) {
                return true;
            }
            let done = self.run(cure, *number);
            assert!(done || std::thread::panicking(), "{} {cure} {number} failed", self.control);
            false
        });
    }

    fn run(&self, verb: &str, number: usize) -> bool {
        let command = format!("{} {verb} {number}", self.control);
        // A broker started by the command would keep inherited pipes open.
        let (input, output, error) = (Stdio::null(), Stdio::null(), Stdio::null());
        let status = Command::new("sh").args(["-c", &command]).stdin(input).stdout(output).stderr(error).status();
        status.is_ok_and(|status| status.success())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.repair(None);
    }
}
