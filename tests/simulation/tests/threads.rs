//! Leases on real threads and a real clock. These tests are here because only the simulation's optimised engine has calls
//! that are quick enough for a watched lease.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;

use cursus_consumer::driver::{Action, RunEvent, Worker};
use cursus_consumer::{Consumer, Environment, Failure, Handler, Ordering, Record, RunOptions, Settings, Value};
use cursus_embedded::{Cluster, Options};
use tokio::runtime::Builder;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);
const PARTITIONS: u32 = 2;
const KEYS: u64 = 16;
/// The records that each partition gets for one event.
const ROUND: u64 = 10_000;
const ROUNDS: u64 = 5;

async fn start_cluster(partitions: u32) -> Cluster {
    let cluster = Cluster::start(Options { brokers: 1, ..Options::default() }).await.unwrap();
    cluster.create_topic("t", partitions).unwrap();
    cluster
}

fn join(cluster: &Cluster, environment: Environment) -> Consumer {
    let settings: BTreeMap<String, Value> = BTreeMap::from([
        ("brokers".into(), Value::List(cluster.brokers())),
        ("topic".into(), "t".into()),
        ("group_id".into(), "g".into()),
        ("heartbeat_interval_ms".into(), 50u64.into()),
        ("auto_commit_interval_ms".into(), 10u64.into()),
    ]);
    Consumer::new(Settings::from_values(settings).unwrap(), environment)
}

/// What the handlers of all members have done. It takes no lock, which would make the calls slow.
struct Ledger {
    /// By partition and offset.
    finished: Vec<Vec<AtomicBool>>,
    calls: AtomicU64,
    leased_calls: AtomicU64,
}

impl Ledger {
    fn new() -> Self {
        let partition = |_| (0..ROUNDS * ROUND).map(|_| AtomicBool::new(false)).collect();
        Self { finished: (0..PARTITIONS).map(partition).collect(), calls: 0.into(), leased_calls: 0.into() }
    }

    fn is_finished(&self, partition: u32, offset: u64) -> bool {
        self.finished[partition as usize][offset as usize].load(SeqCst)
    }

    fn finish(&self, record: &Record) {
        self.finished[record.partition().partition as usize][record.offset() as usize].store(true, SeqCst);
    }

    /// Waits for a condition on the committed offsets, and checks meanwhile that they pass no unfinished record.
    async fn watch(&self, cluster: &Cluster, is_over: impl Fn(&[u64]) -> bool) {
        let watching = async {
            let mut checked = [0; PARTITIONS as usize];
            loop {
                for (partition, committed) in cluster.committed("g", "t") {
                    let from = std::mem::replace(&mut checked[partition as usize], committed);
                    let unfinished = (from..committed).find(|offset| !self.is_finished(partition, *offset));
                    assert_eq!(unfinished, None, "partition {partition} has committed {committed}");
                }
                if is_over(&checked) {
                    return;
                }
                sleep(Duration::from_millis(1)).await;
            }
        };
        timeout(TIMEOUT, watching).await.expect("the run has stalled");
    }
}

/// The handler of one member. Most of its calls are quick, and a few are slow, block or fail.
struct Service {
    ledger: Arc<Ledger>,
    /// The distance between records that must be handled in order.
    step: u64,
    /// Whether a call is running, by partition and lane.
    running: [[AtomicBool; KEYS as usize]; PARTITIONS as usize],
}

impl Service {
    fn call(&self, record: &Record, attempt: u32) -> Result<(), Failure> {
        let partition = record.partition().partition;
        let offset = record.offset();
        let running = &self.running[partition as usize][(offset % self.step) as usize];
        assert!(!running.swap(true, SeqCst), "{partition}:{offset} runs beside another record of its lane");
        let is_in_order = offset < self.step || self.ledger.is_finished(partition, offset - self.step);
        assert!(is_in_order, "{partition}:{offset} has overtaken a record");

        let mut result = Ok(());
        match offset % 5_000 {
            1_000..1_020 => std::thread::sleep(Duration::from_micros(100)),
            2_000 => std::thread::sleep(Duration::from_millis(20)),
            3_000 if attempt == 1 => result = Err(Failure::new("once")),
            4_000 => result = Err(Failure::permanent("always")),
            _ => {}
        }
        if result.is_ok() {
            self.ledger.finish(record);
        }
        running.store(false, SeqCst);
        result
    }

    fn perform(&self, mut worker: Worker) {
        let mut action = worker.begin();
        while action != Action::Exit {
            assert_ne!(action, Action::Fail);
            self.ledger.calls.fetch_add(1, SeqCst);
            self.ledger.leased_calls.fetch_add(worker.leased().is_some().into(), SeqCst);
            action = if action == Action::Report {
                self.ledger.finish(&worker.record());
                worker.finish(true)
            } else if let Err(failure) = self.call(&worker.record(), worker.attempt()) {
                worker.fail(failure)
            } else {
                worker.finish(true)
            };
        }
    }
}

/// Gives each worker a thread, as the bindings of Python and C do.
fn serve(consumer: &Consumer, ordering: Ordering, ledger: &Arc<Ledger>) -> JoinHandle<()> {
    let step = if ordering == Ordering::Key { KEYS } else { 1 };
    let service = Arc::new(Service { ledger: ledger.clone(), step, running: Default::default() });
    let options = RunOptions::default().ordering(ordering).concurrency(4).retry_backoff(Duration::from_millis(1));
    let consumer = consumer.clone();
    tokio::spawn(async move {
        let run = consumer.driver().run(&options, None, true).unwrap();
        let mut threads = JoinSet::new();
        loop {
            let changed = consumer.driver().changed();
            match run.try_next().unwrap() {
                Some(RunEvent::Start(worker)) => {
                    let service = service.clone();
                    threads.spawn_blocking(move || service.perform(worker));
                }
                Some(RunEvent::Cancel(_)) => {}
                Some(RunEvent::End) => break,
                None => changed.await,
            }
        }
        threads.join_all().await;
        consumer.close(None).await;
    })
}

/// Adds the records of a round, causes an event amid their calls, and waits until all are committed.
async fn play_round(cluster: &Cluster, ledger: &Ledger, round: u64, event: impl FnOnce()) {
    let calls_before = ledger.calls.load(SeqCst);
    for partition in 0..PARTITIONS {
        cluster.produce("t", partition, (0..ROUND).map(|index| ((index % KEYS).to_string(), "v"))).unwrap();
    }
    ledger.watch(cluster, |_| ledger.calls.load(SeqCst) > calls_before + ROUND / 4).await;
    event();
    ledger.watch(cluster, |committed| committed.iter().all(|offset| *offset == round * ROUND)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn leases_keep_order_and_commits_through_a_rebalance_a_stop_and_a_seek() {
    for ordering in [Ordering::Partition, Ordering::Key] {
        let cluster = start_cluster(PARTITIONS).await;
        let ledger = Arc::new(Ledger::new());
        let first = join(&cluster, Environment::current());
        let mut runs = vec![serve(&first, ordering, &ledger)];
        play_round(&cluster, &ledger, 1, || {}).await;

        let second = join(&cluster, Environment::current());
        play_round(&cluster, &ledger, 2, || runs.push(serve(&second, ordering, &ledger))).await;
        play_round(&cluster, &ledger, 3, || first.stop(None)).await;
        runs.remove(0).await.unwrap();
        ledger.watch(&cluster, |_| second.assignment().len() == PARTITIONS as usize).await;

        let seek_back = || second.seek(second.assignment().first().unwrap(), 2 * ROUND).unwrap();
        play_round(&cluster, &ledger, 4, seek_back).await;
        play_round(&cluster, &ledger, ROUNDS, || {}).await;
        second.stop(None);
        runs.remove(0).await.unwrap();
        assert!(ledger.leased_calls.load(SeqCst) > 0, "{ordering:?}: no lease was granted");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_call_that_blocks_its_thread_after_quick_ones_does_not_hold_up_other_keys() {
    const BURST: u64 = 300;
    const BLOCKING: u64 = 3 * BURST - 20;
    // A blocked thread can leave its runtime's timers and sockets unattended, so the manual gives the engine its own.
    let engine = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let cluster = engine.spawn(start_cluster(1)).await.unwrap();
    let consumer = join(&cluster, Environment::on(engine.handle().clone()));
    let (finish_burst, mut finished_bursts) = tokio::sync::mpsc::unbounded_channel();
    let (later_record, later_records) = mpsc::channel();
    let later_records = Mutex::new(later_records);
    let handler = Handler::each_record(move |record: Record| {
        // Two bursts in three are quick throughout.
        let index = record.offset() % (3 * BURST);
        if index == BLOCKING {
            // Tokio may keep another worker on this thread, and with it one record.
            let later_records = later_records.lock().unwrap();
            let handled = std::iter::from_fn(|| later_records.recv_timeout(TIMEOUT / 6).ok());
            let has_continued = handled.filter(|offset| *offset > record.offset()).nth(9).is_some();
            finish_burst.send(has_continued).unwrap();
        } else if index > BLOCKING {
            later_record.send(record.offset()).unwrap();
        } else if index % BURST == BURST - 1 {
            finish_burst.send(true).unwrap();
        }
        async { Ok::<(), String>(()) }
    });
    let options = RunOptions::default().ordering(Ordering::None).concurrency(4);
    let running = consumer.clone();
    tokio::spawn(async move { running.run_with(options, handler).await });

    for burst in 0..15 {
        cluster.produce("t", 0, (0..BURST).map(|_| ("k", "v"))).unwrap();
        assert_eq!(finished_bursts.recv().await, Some(true), "burst {burst}");
        // Lets the runtime's threads park.
        sleep(Duration::from_millis(10)).await;
    }
    consumer.close(None).await;
    engine.shutdown_background();
}
