//! A standalone broker process, owned by one test.

use std::fs::{self, File};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use crate::client::answers;
use crate::consumers::within_timeout;
use crate::fixture::unique;

/// Acknowledged records are flushed, so they survive a kill.
const CONFIGURATION: &str = "enable_exporter: false\ndisk_flush_interval_ms: 50\nlinger_ms: 5\n";

/// A running broker. Dropping it kills it and removes its directory.
pub(crate) struct Broker {
    binary: String,
    variables: Vec<(&'static str, String)>,
    directory: PathBuf,
    port: u16,
    child: Child,
}

impl Broker {
    /// Starts a broker on free ports, with a directory and a configuration file of its own, and waits until it answers.
    pub(crate) async fn start(binary: &str, lines: &[&str], variables: &[(&'static str, &str)]) -> Self {
        let variables: Vec<_> = variables.iter().map(|(name, value)| (*name, (*value).to_owned())).collect();
        // Retry, because another process may take a port before the broker binds it.
        for _ in 0..10 {
            let directory = std::env::temp_dir().join(unique("cursus-real-broker"));
            fs::create_dir(&directory).expect("a directory");
            let [port, health] = [free_port(), free_port()];
            let mut text = format!("broker_port: {port}\nhealth_check_port: {health}\nlog_dir: data\n{CONFIGURATION}");
            lines.iter().for_each(|line| text.extend([*line, "\n"]));
            fs::write(directory.join("broker.yaml"), text).expect("a configuration file");
            let child = spawn(binary, &directory, &variables);
            let (binary, variables) = (binary.to_owned(), variables.clone());
            let mut broker = Self { binary, variables, directory, port, child };
            if broker.wait_answer().await {
                return broker;
            }
        }
        panic!("the broker {binary} failed to start ten times: see its log above");
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    /// Sends SIGTERM and waits for the exit.
    pub(crate) async fn terminate(&mut self) {
        self.signal("-TERM");
        within_timeout("the broker to end by itself", async {
            while self.child.try_wait().expect("a child process").is_none() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        })
        .await;
    }

    /// Starts it again, on the same port with the same directory, and waits until it answers.
    pub(crate) async fn restart(&mut self) {
        self.kill();
        self.child = spawn(&self.binary, &self.directory, &self.variables);
        assert!(self.wait_answer().await, "the broker ended right after it was started again");
    }

    /// Replaces a folder in the broker's directory with a copy of another. The broker must not be running.
    pub(crate) fn copy_data(&self, from: &str, to: &str) {
        let _ = fs::remove_dir_all(self.directory.join(to));
        let status = Command::new("cp").args(["-R", from, to]).current_dir(&self.directory).status();
        assert!(status.expect("the cp command").success(), "{from} was not copied");
    }

    /// Restarts with extra configuration. Does not wait for readiness, because a plaintext probe may no longer work.
    pub(crate) fn reconfigure(&mut self, lines: &[&str]) {
        self.kill();
        let path = self.directory.join("broker.yaml");
        let text = fs::read_to_string(&path).expect("the configuration file");
        fs::write(path, text + &lines.join("\n") + "\n").expect("a configuration file");
        self.child = spawn(&self.binary, &self.directory, &self.variables);
    }

    /// Sends SIGSTOP, and waits until every thread has stopped. Connections stay open.
    pub(crate) fn pause(&self) {
        self.signal("-STOP");
        #[cfg(unix)]
        {
            use nix::sys::wait::{WaitPidFlag, waitpid};
            let pid = nix::unistd::Pid::from_raw(self.child.id().cast_signed());
            waitpid(pid, Some(WaitPidFlag::WUNTRACED)).expect("a child process");
        }
    }

    /// Sends SIGCONT.
    pub(crate) fn resume(&self) {
        self.signal("-CONT");
    }

    fn signal(&self, signal: &str) {
        let status = Command::new("kill").args([signal, &self.child.id().to_string()]).status();
        assert!(status.expect("the kill command").success(), "kill {signal} failed");
    }

    /// Waits until the broker responds. Returns false if it exits.
    async fn wait_answer(&mut self) -> bool {
        within_timeout("the broker to answer", async {
            loop {
                if let Some(status) = self.child.try_wait().expect("a child process") {
                    self.print_log(&status.to_string());
                    return false;
                }
                if answers(&self.address()).await {
                    return true;
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        })
        .await
    }

    #[allow(clippy::print_stderr)]
    fn print_log(&self, status: &str) {
        let log = fs::read(self.directory.join("broker.log")).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let lines: Vec<_> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(40)..].join("\n");
        eprintln!("log of the broker on port {} ({status}):\n{tail}", self.port);
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.print_log("its test failed");
        }
        self.kill();
        let _ = fs::remove_dir_all(&self.directory);
    }
}

fn spawn(binary: &str, directory: &Path, variables: &[(&'static str, String)]) -> Child {
    let log = File::options().create(true).append(true).open(directory.join("broker.log")).expect("a log file");
    let binary = fs::canonicalize(binary).unwrap_or_else(|error| panic!("CURSUS_BROKER_BIN={binary}: {error}"));
    let mut command = Command::new(&binary);
    command.args(["--config", "broker.yaml"]).current_dir(directory).stdin(Stdio::null());
    command.stdout(log.try_clone().expect("a log file")).stderr(log);
    // These would override the configuration file.
    for variable in ["BROKER_PORT", "HEALTH_CHECK_PORT", "LOG_DIR", "CONFIG_PATH"] {
        command.env_remove(variable);
    }
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    command.spawn().unwrap_or_else(|error| panic!("{}: {error}", binary.display()))
}

/// Finds a port that is free on every address, because a broker listens on all of them.
///
/// It is below the ephemeral range, where a client could connect to itself while the broker is down.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    const FIRST: u16 = 20_000;
    const COUNT: u16 = 12_000;
    let own = (std::process::id() as u16).wrapping_mul(61);
    loop {
        let port = FIRST + own.wrapping_add(NEXT.fetch_add(1, Ordering::Relaxed)) % COUNT;
        if TcpListener::bind((Ipv4Addr::UNSPECIFIED, port)).is_ok() {
            return port;
        }
    }
}
