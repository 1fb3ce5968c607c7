//! A Cursus cluster as a process: `cursus-embedded --brokers 3 --topic orders:6 --produce orders:100000:100`
//! starts three brokers with a topic of six partitions that holds 100,000 records of 100 bytes.
#![forbid(unsafe_code)]
// A command-line program has to print to standard output and standard error.
#![allow(clippy::print_stdout, clippy::print_stderr)]

use std::io::{self, Write as _};
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use cursus_embedded::{Cluster, ControlError, Options, SubscriptionGroups, WireVersion, control_port};
use tokio::io::AsyncReadExt as _;

/// Runs an in-memory Cursus cluster. Once ready, it prints one JSON line with the broker and control port addresses. It
/// exits on SIGTERM or SIGINT, on the `stop` control command, or when standard input (if a pipe or terminal) closes.
#[derive(Debug, Parser)]
#[command(name = "cursus-embedded", version)]
struct Arguments {
    /// The number of brokers; 1 starts a standalone broker.
    #[arg(long, default_value_t = 3, value_name = "COUNT", value_parser = brokers)]
    brokers: usize,
    /// The wire protocol of the brokers: 2 as on current brokers, or 1.
    #[arg(long, default_value_t = Options::default().wire_version, value_name = "VERSION")]
    wire_version: WireVersion,
    /// The record version in Wire v2 replies: 2 or 3.
    #[arg(long, default_value_t = 3, value_name = "VERSION")]
    record_version: u16,
    /// The address that the brokers listen on.
    #[arg(long, default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST), value_name = "ADDRESS")]
    host: IpAddr,
    /// The first broker's port; the others use consecutive ports. Default: free ports.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The host that brokers advertise to clients.
    #[arg(long, value_name = "HOST")]
    advertised_host: Option<String>,
    /// The advertised address of one broker, by index; may be repeated.
    #[arg(long = "advertise", value_name = "BROKER=HOST:PORT", value_parser = advertise)]
    advertised: Vec<(usize, String)>,
    /// The control port, always on 127.0.0.1. Default: a free port.
    #[arg(long, value_name = "PORT", value_parser = clap::value_parser!(u16).range(1..))]
    control_port: Option<u16>,
    /// A topic and its number of partitions; may be repeated.
    #[arg(long = "topic", value_name = "NAME:PARTITIONS", value_parser = topic)]
    topics: Vec<(String, u32)>,
    /// Write COUNT records of BYTES bytes to a topic, round-robin over its partitions; may be repeated.
    #[arg(long, value_name = "NAME:COUNT:BYTES", value_parser = produce)]
    produce: Vec<(String, u64, usize)>,
    /// The time without a heartbeat after which a member expires.
    #[arg(long, default_value_t = 10_000, value_name = "MS")]
    session_timeout_ms: u64,
    /// The interval between checks for expired members.
    #[arg(long, default_value_t = 5_000, value_name = "MS")]
    expiry_check_ms: u64,
    /// The time to replace a failed partition leader or Raft leader. Default: 500, or 5000 with --realistic.
    #[arg(long, value_name = "MS")]
    leader_election_ms: Option<u64>,
    /// Use the election, recovery and replication delays of real brokers.
    #[arg(long)]
    realistic: bool,
    /// Enable subscription groups, which real brokers do not offer; needs --wire-version 1.
    #[arg(long)]
    subscription_groups: bool,
    /// Enable cooperative groups, which Wire v1 lacks.
    #[arg(long)]
    cooperative_groups: bool,
    /// Make added partitions disable a topic's cooperative groups, as on older brokers.
    #[arg(long)]
    strict_cooperative_groups: bool,
    /// On Wire v2, how many brokers must be running to accept acks=all, unless the topic sets its own count.
    #[arg(long, value_name = "COUNT", default_value_t = 2)]
    min_in_sync_replicas: usize,
}

fn number<T: std::str::FromStr>(text: &str, what: &str) -> Result<T, String> {
    text.parse().map_err(|_| format!("{text:?} is not a number of {what}"))
}

fn brokers(text: &str) -> Result<usize, String> {
    match number(text, "brokers")? {
        count @ 1..=1000 => Ok(count),
        count => Err(format!("there can be 1 to 1000 brokers, not {count}")),
    }
}

fn advertise(text: &str) -> Result<(usize, String), String> {
    let (broker, address) = text.split_once('=').ok_or("expected BROKER=HOST:PORT, such as 0=localhost:9000")?;
    let broker = broker.parse().map_err(|_| format!("{broker:?} is not a broker index, such as 0"))?;
    Ok((broker, address.to_owned()))
}

fn topic(text: &str) -> Result<(String, u32), String> {
    let (name, partitions) = text.split_once(':').ok_or("expected NAME:PARTITIONS, such as orders:6")?;
    Ok((name.to_owned(), number(partitions, "partitions")?))
}

fn produce(text: &str) -> Result<(String, u64, usize), String> {
    match text.split(':').collect::<Vec<_>>()[..] {
        [name, count, size] => Ok((name.to_owned(), number(count, "records")?, number(size, "bytes")?)),
        _ => Err("expected NAME:COUNT:BYTES, such as orders:100000:100".to_owned()),
    }
}

/// Prints an error and returns the exit code for it.
fn refuse(problem: &dyn std::fmt::Display) -> ExitCode {
    eprintln!("cursus-embedded: {problem}");
    ExitCode::from(2)
}

fn main() -> ExitCode {
    let arguments = Arguments::parse();
    match tokio::runtime::Builder::new_multi_thread().enable_all().build() {
        Ok(runtime) => {
            let code = runtime.block_on(run(arguments));
            // Do not wait for the runtime's threads: one may be blocked reading standard input, and cannot be
            // interrupted.
            runtime.shutdown_background();
            code
        }
        Err(error) => refuse(&error),
    }
}

async fn run(arguments: Arguments) -> ExitCode {
    let usual = if arguments.realistic { Options::realistic() } else { Options::default() };
    let options = Options {
        brokers: arguments.brokers,
        host: arguments.host,
        port: arguments.port,
        advertised_host: arguments.advertised_host.clone(),
        session_timeout: Duration::from_millis(arguments.session_timeout_ms),
        expiry_check: Duration::from_millis(arguments.expiry_check_ms),
        leader_election: arguments.leader_election_ms.map_or(usual.leader_election, Duration::from_millis),
        advertised: arguments.advertised.iter().cloned().collect(),
        subscription_groups: arguments.subscription_groups.then(SubscriptionGroups::default),
        wire_version: arguments.wire_version,
        record_version: arguments.record_version,
        cooperative_groups: arguments.cooperative_groups,
        strict_cooperative_groups: arguments.strict_cooperative_groups,
        min_in_sync_replicas: arguments.min_in_sync_replicas,
        ..usual
    };

    // Install the signal handlers before printing the ready line, since the parent may send a signal right after it.
    let shutdown_signal = match shutdown_signal() {
        Ok(signal) => signal,
        Err(error) => return refuse(&error),
    };
    let cluster = match Cluster::start(options).await {
        Ok(cluster) => cluster,
        Err(error) => return refuse(&error),
    };
    if let Err(error) = set_up(&cluster, &arguments) {
        return refuse(&error);
    }

    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, arguments.control_port.unwrap_or(0)));
    let listening = cluster.options().network.listen(address).await;
    let bound = listening.and_then(|control| control.local_address().map(|address| (control, address)));
    let (control, address) = match bound {
        Ok(found) => found,
        Err(error) => return refuse(&format_args!("the control port on {address}: {error}")),
    };

    let line = serde_json::json!({ "brokers": cluster.brokers(), "control": address.to_string() });
    // Ignore a write error: a parent that has exited has closed standard input too, which stops the cluster.
    let _ = writeln!(io::stdout(), "{line}").and_then(|()| io::stdout().flush());
    tokio::select! {
        biased;
        () = input_closed() => {}
        () = shutdown_signal => {}
        // This returns when a client stops the cluster.
        () = control_port::serve(cluster.clone(), control) => {}
    }
    cluster.stop().await;
    ExitCode::SUCCESS
}

fn set_up(cluster: &Cluster, arguments: &Arguments) -> Result<(), ControlError> {
    for (name, partitions) in &arguments.topics {
        cluster.create_topic(name, *partitions)?;
    }
    for (name, count, size) in &arguments.produce {
        cluster.fill(name, *count, *size)?;
    }
    Ok(())
}

/// Waits for EOF on standard input, which means that the parent has exited. Never completes for a file or /dev/null.
async fn input_closed() {
    if !is_held(&io::stdin()) {
        return std::future::pending().await;
    }
    let mut ignored = [0; 1024];
    let mut input = tokio::io::stdin();
    while matches!(input.read(&mut ignored).await, Ok(read) if read > 0) {}
}

#[cfg(unix)]
fn is_held(input: &io::Stdin) -> bool {
    use std::io::IsTerminal as _;
    use std::os::fd::AsFd as _;
    use std::os::unix::fs::FileTypeExt as _;
    let kind = input.as_fd().try_clone_to_owned().and_then(|input| std::fs::File::from(input).metadata());
    input.is_terminal() || kind.is_ok_and(|found| found.file_type().is_fifo() || found.file_type().is_socket())
}

#[cfg(windows)]
fn is_held(_: &io::Stdin) -> bool {
    true
}

/// Installs the signal handlers immediately, and returns a future for the first signal.
#[cfg(unix)]
fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut terminate = signal(SignalKind::terminate())?;
    let mut interrupt = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            biased;
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}

#[cfg(windows)]
fn shutdown_signal() -> io::Result<impl Future<Output = ()>> {
    let mut interrupt = tokio::signal::windows::ctrl_c()?;
    Ok(async move {
        interrupt.recv().await;
    })
}
