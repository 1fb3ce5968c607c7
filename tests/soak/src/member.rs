//! A member process: an application that reports the records it processes.

use std::collections::BTreeMap;
use std::fs;
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use clap::{Args, ValueEnum};
use cursus_consumer::{Batch, Consumer, Environment, Error, ErrorKind, Record, Settings};
use cursus_nonpoison::Mutex;
use tokio::runtime::Handle;
use tokio::time::{MissedTickBehavior, interval};

use crate::lines::{Line, Metrics, Run, emit};
use crate::{GROUP, HEAP, Result, TOPIC, end_with_parent, mark};

/// The interval between metric reports.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);

/// The heap sampling interval, short enough to catch an idle moment.
const HEAP_EVERY: Duration = Duration::from_millis(100);

/// How long a poll and a commit may take.
const POLL: Duration = Duration::from_secs(1);
const COMMIT: Duration = Duration::from_secs(10);

/// A consumer remembers its last 4,096 batches. A member polls this many single records first, so that the history is
/// full within a minute instead of growing for most of a short run.
const WARM_UP_RECORDS: usize = 4_100;

/// How many records this process has received.
static RECEIVED: AtomicUsize = AtomicUsize::new(0);

/// How a member receives and commits records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(crate) enum Style {
    /// Polls, and commits each batch.
    Commit,
    /// Polls, and acknowledges each batch.
    Ack,
    /// Handles record by record.
    Run,
}

impl Style {
    /// The group has one member of each style.
    pub(crate) const ALL: [Self; 3] = [Self::Commit, Self::Ack, Self::Run];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Commit => "commit",
            Self::Ack => "ack",
            Self::Run => "run",
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Member {
    /// The bootstrap brokers.
    #[arg(long)]
    brokers: String,
    /// How to receive and commit records.
    #[arg(long)]
    style: Style,
    /// The fetch mode.
    #[arg(long)]
    mode: String,
}

/// Error counts by name.
type Raised = Arc<Mutex<BTreeMap<String, u64>>>;

pub(crate) fn run(member: &Member) -> Result<ExitCode> {
    let parent_ended = end_with_parent()?;
    let settings = Settings::from_values([
        ("brokers", member.brokers.as_str().into()),
        ("topic", TOPIC.into()),
        ("group_id", GROUP.into()),
        ("consumer_id", member.style.name().into()),
        ("mode", member.mode.as_str().into()),
    ])?;
    tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?.block_on(async {
        let consumer = Arc::new(Consumer::new(settings, Environment::current()));
        let raised = Raised::default();
        let member_metrics = tokio::spawn(report_metrics(Arc::clone(&consumer), Arc::clone(&raised)));
        let closing = Arc::clone(&consumer);
        tokio::spawn(async move {
            parent_ended.await;
            closing.close(None).await;
        });
        let worked = match member.style {
            Style::Commit => commit_each(&consumer, &raised).await,
            Style::Ack => ack_each(&consumer, &raised).await,
            Style::Run => handle(&consumer).await,
        };
        consumer.close(None).await;
        member_metrics.abort();
        Ok(match worked {
            Ok(()) => {
                emit(&Line::Closed { given_up: consumer.statistics().given_up });
                ExitCode::SUCCESS
            }
            Err(error) => {
                emit(&Line::Failed { why: error.to_string() });
                ExitCode::FAILURE
            }
        })
    })
}

fn is_warming_up() -> bool {
    RECEIVED.load(Relaxed) < WARM_UP_RECORDS
}

async fn poll(consumer: &Consumer) -> cursus_consumer::Result<Batch> {
    let batch =
        if is_warming_up() { consumer.poll_at_most(1, Some(POLL)).await? } else { consumer.poll(Some(POLL)).await? };
    RECEIVED.fetch_add(batch.len(), Relaxed);
    Ok(batch)
}

async fn commit_each(consumer: &Consumer, raised: &Raised) -> Result<()> {
    loop {
        let turn = async {
            let batch = poll(consumer).await?;
            Ok(match process(&batch) {
                Ok(()) => Ok(consumer.commit(&batch, Some(COMMIT)).await?),
                wrong => wrong,
            })
        };
        match turn.await {
            Ok(processed) => processed?,
            Err(error) if can_continue(&error, raised)? => {}
            Err(_) => return Ok(()),
        }
    }
}

/// Leaves the commits to the consumer's timer.
async fn ack_each(consumer: &Consumer, raised: &Raised) -> Result<()> {
    loop {
        match poll(consumer).await {
            Ok(batch) => {
                process(&batch)?;
                consumer.ack_batch(&batch)?;
            }
            Err(error) if can_continue(&error, raised)? => {}
            Err(_) => return Ok(()),
        }
    }
}

/// Returns true for a recoverable error and false after close. Other errors are fatal.
fn can_continue(error: &Error, raised: &Raised) -> Result<bool> {
    match error.kind() {
        ErrorKind::Closed => Ok(false),
        ErrorKind::Rebalancing
        | ErrorKind::MaxPollInterval
        | ErrorKind::TimedOut
        | ErrorKind::CommitOutcomeUnknown
        // FETCH_OFFSET may lag the previous owner's commit, which redelivers its last records.
        | ErrorKind::OffsetRegression
        | ErrorKind::Unreachable => {
            let mut raised = raised.lock();
            *raised.entry(format!("{:?}", error.kind())).or_default() += 1;
            Ok(true)
        }
        _ => Err(format!("{error} ({:?})", error.kind()).into()),
    }
}

/// Reports a batch as ranges of offsets. The generation identifies the assignment.
fn process(batch: &Batch) -> Result<()> {
    let Some(group) = batch.group_metadata()? else { return Ok(()) };
    let mut runs: Vec<Run> = Vec::new();
    for record in batch.iter() {
        let (partition, offset) = (record.partition().partition, record.offset());
        check(partition, offset, record.value())?;
        match runs.last_mut() {
            Some(run) if run.partition == partition && run.to == offset => run.to += 1,
            _ => runs.push(Run { partition, from: offset, to: offset + 1 }),
        }
    }
    emit(&Line::Processed { assignment: group.generation, runs });
    Ok(())
}

async fn handle(consumer: &Consumer) -> Result<()> {
    let handler = |record: Record| async move {
        RECEIVED.fetch_add(1, Relaxed);
        // Give a rebalance a chance to cancel the handler.
        tokio::task::yield_now().await;
        let (partition, offset) = (record.partition().partition, record.offset());
        check(partition, offset, record.value())?;
        // Each assignment spawns new worker tasks, and task ids increase.
        let assignment = tokio::task::id().to_string().parse().unwrap_or_default();
        emit(&Line::Processed { assignment, runs: vec![Run { partition, from: offset, to: offset + 1 }] });
        Ok::<_, String>(())
    };
    consumer.run(handler).await.map_err(Into::into)
}

/// Whether this is the record that was written there.
fn check(partition: u32, offset: u64, value: &[u8]) -> std::result::Result<(), String> {
    if value.starts_with(mark(partition, offset).as_bytes()) {
        return Ok(());
    }
    let value = String::from_utf8_lossy(value);
    Err(format!("offset {offset} of partition {partition} has the value {value:?}, which was never written there"))
}

async fn report_metrics(consumer: Arc<Consumer>, raised: Raised) {
    let (mut reports, mut samples) = (interval(METRICS_INTERVAL), interval(HEAP_EVERY));
    for ticks in [&mut reports, &mut samples] {
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    }
    let mut least = usize::MAX;
    loop {
        tokio::select! {
            _ = samples.tick() => least = least.min(HEAP.allocated()),
            _ = reports.tick() => {
                let raised = raised.lock().clone();
                let heap = least.min(HEAP.allocated());
                least = usize::MAX;
                emit(&Line::Metrics(Box::new(member_metrics(&consumer, heap, raised))));
            }
        }
    }
}

fn member_metrics(consumer: &Consumer, heap: usize, raised: BTreeMap<String, u64>) -> Metrics {
    let statistics = consumer.statistics();
    let partitions = statistics.partitions.into_iter();
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let of_status = |name: &str| {
        let line = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.and_then(|line| line.split_whitespace().next()?.parse().ok()).unwrap_or(0)
    };
    Metrics {
        rss_kib: of_status("VmRSS"),
        heap_kib: heap as u64 / 1024,
        is_warming_up: is_warming_up(),
        sockets: sockets(),
        threads: of_status("Threads"),
        tasks: Handle::current().metrics().num_alive_tasks() as u64,
        state: statistics.state.to_string(),
        member: statistics.member,
        generation: statistics.generation,
        rebalances: statistics.rebalances,
        reconnects: statistics.reconnects,
        corrupt_frames: statistics.corrupt_frames,
        dropped_records: statistics.dropped_records,
        commits: statistics.commits,
        buffered_bytes: statistics.buffered_bytes,
        held_bytes: statistics.held_bytes,
        coordinator: statistics.coordinator,
        last_error: statistics.last_error,
        failing_seconds: statistics.failing_seconds,
        partitions: partitions
            .map(|(partition, found)| {
                (partition.partition, (found.position, found.fetched, found.committed, found.leader))
            })
            .collect(),
        raised,
    }
}

fn sockets() -> u64 {
    let open = fs::read_dir("/proc/self/fd").into_iter().flatten().flatten();
    let links = open.filter_map(|entry| fs::read_link(entry.path()).ok());
    links.filter(|link| link.to_string_lossy().starts_with("socket:")).count() as u64
}
