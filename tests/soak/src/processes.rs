//! The orchestrator's child processes and their events.

use std::process::Stdio;

use cursus_embedded::WireVersion;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde::Deserialize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{Child, ChildStdin, Command};
use tokio::sync::mpsc;

use crate::Result;
use crate::lines::{Line, Metrics};
use crate::member::Style;

/// An event from the producer or a member.
#[derive(Debug)]
pub(crate) enum Event {
    /// A partition's log has grown up to here.
    Produced(u32, u64),
    /// A message from a member.
    Message(u64, Line),
    /// A member's process has exited. This follows all its messages.
    Ended(u64, String),
    /// The test itself has failed.
    Broken(String),
}

fn start(arguments: &[&str]) -> Result<Child> {
    // Use a separate process group, so that only the orchestrator receives Ctrl-C.
    let mut command = Command::new(std::env::current_exe()?);
    command.args(arguments).stdin(Stdio::piped()).stdout(Stdio::piped()).process_group(0).kill_on_drop(true);
    Ok(command.spawn()?)
}

/// The cluster's process.
pub(crate) struct Brokers {
    pub(crate) child: Child,
    /// Comma-separated broker addresses.
    pub(crate) addresses: String,
    pub(crate) control: String,
}

impl Brokers {
    pub(crate) async fn start(wire_version: WireVersion) -> Result<Self> {
        #[derive(Deserialize)]
        struct Ready {
            brokers: Vec<String>,
            control: String,
        }
        let mut child = start(&["brokers", &wire_version.to_string()])?;
        let mut line = String::new();
        let out = child.stdout.take().ok_or("the brokers' process has no output")?;
        BufReader::new(out).read_line(&mut line).await?;
        let Ready { brokers, control } = serde_json::from_str(&line)?;
        Ok(Self { child, addresses: brokers.join(","), control })
    }
}

/// A member's process.
pub(crate) struct Member {
    /// One of the group's three slots. A replacement inherits it.
    pub(crate) slot: usize,
    pub(crate) style: Style,
    pub(crate) mode: &'static str,
    pid: Pid,
    /// It closes when this is dropped.
    stdin: Option<ChildStdin>,
    /// Whether it was killed or asked to close, so that it may end.
    pub(crate) may_end: bool,
    pub(crate) member_metrics: Option<Box<Metrics>>,
}

impl Member {
    /// Starts a member, whose events come under this number.
    pub(crate) fn start(
        slot: usize,
        mode: &'static str,
        brokers: &str,
        number: u64,
        events: &mpsc::Sender<Event>,
    ) -> Result<Self> {
        let style = Style::ALL[slot];
        let mut child = start(&["member", "--brokers", brokers, "--style", style.name(), "--mode", mode])?;
        let pid = Pid::from_raw(child.id().ok_or("a member exited immediately")? as i32);
        let stdin = child.stdin.take();
        tokio::spawn(listen(child, number, events.clone()));
        Ok(Self { slot, style, mode, pid, stdin, may_end: false, member_metrics: None })
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self) -> Result<()> {
        self.may_end = true;
        Ok(kill(self.pid, Signal::SIGKILL)?)
    }

    /// Requests a graceful exit. A suspended member reacts after it resumes.
    pub(crate) fn close(&mut self) {
        self.may_end = true;
        self.stdin = None;
    }

    /// Sends SIGSTOP.
    pub(crate) fn suspend(&self) -> Result<()> {
        Ok(kill(self.pid, Signal::SIGSTOP)?)
    }

    pub(crate) fn go_on(&self) -> Result<()> {
        Ok(kill(self.pid, Signal::SIGCONT)?)
    }
}

/// Forwards a member's messages until it exits.
async fn listen(mut child: Child, number: u64, events: mpsc::Sender<Event>) {
    if let Some(out) = child.stdout.take() {
        let (mut out, mut line) = (BufReader::new(out), Vec::new());
        // Ignore a line that SIGKILL truncated.
        while out.read_until(b'\n', &mut line).await.is_ok() && line.ends_with(b"\n") {
            let event = match serde_json::from_slice(&line) {
                Ok(said) => Event::Message(number, said),
                Err(error) => Event::Broken(format!(
                    "member {number} printed the invalid line {:?}: {error}",
                    String::from_utf8_lossy(&line)
                )),
            };
            if events.send(event).await.is_err() {
                return;
            }
            line.clear();
        }
    }
    let ended = match child.wait().await {
        Ok(status) => status.to_string(),
        Err(error) => error.to_string(),
    };
    let _ = events.send(Event::Ended(number, ended)).await;
}
