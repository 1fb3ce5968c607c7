//! A service with its producer and its dependency. A test changes their description while they run.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use cursus_consumer::{Batch, Batching, Consumer, ErrorKind, Failure, Handler, Record, RunOptions, Value};
use cursus_simulation::Scene;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep};

pub(super) const SECOND: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(100);

/// Keys, values and errors all contain it, and no detail may.
pub(super) const SECRET: &str = "hunter2";

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Way {
    Run,
    /// With this size and wait.
    RunBatches(usize, Duration),
    Poll,
    Records,
    /// A loop over batches of this size and wait.
    Batches(usize, Duration),
    Acks,
    /// A loop that acknowledges its records at this interval.
    Sink(Duration),
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Keys {
    Distinct,
    None,
    /// Four in five records have the same key.
    Hot,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Trouble {
    None,
    Outage,
    /// Every call fails with an ordinary error.
    BadDeploy,
    /// Every call for the next record of partition 0 hangs. A loop does not acknowledge that record.
    OneRecord,
    /// One in this many records fails its first call.
    Flaky(u64),
    /// One in this many records takes this long.
    SlowRecords(u64, Duration),
    /// Every call for one in this many records hangs.
    HangingRecords(u64),
    /// The dependency accepts this many calls in each second, and asks the others to wait for a second.
    Quota(u32),
    /// This many of the first partitions are paused.
    Paused(usize),
}

#[derive(Debug, Clone)]
pub(super) struct Description {
    pub(super) partitions: u32,
    /// In records per second.
    pub(super) rate: f64,
    /// The producer writes at this interval.
    pub(super) interval: Duration,
    pub(super) keys: Keys,
    pub(super) value_size: usize,
    /// Each write ends with a transaction marker, after an aborted record.
    pub(super) has_transactions: bool,
    /// One in 50 records is malformed.
    pub(super) has_bad_records: bool,
    pub(super) way: Way,
    pub(super) options: RunOptions,
    pub(super) settings: Vec<(&'static str, Value)>,
    pub(super) call_time: Duration,
    /// The time of a call before the trouble, if it was another.
    pub(super) earlier_call_time: Option<Duration>,
    /// The size of a connection pool. Unless it is fair, it serves its latest waiter first.
    pub(super) pool: usize,
    pub(super) is_pool_fair: bool,
    pub(super) trouble: Trouble,
    pub(super) round_trip: Duration,
    pub(super) bandwidth: Option<u64>,
}

impl Default for Description {
    fn default() -> Self {
        Self {
            partitions: 4,
            rate: 20.0,
            interval: TICK,
            keys: Keys::Distinct,
            value_size: 10,
            has_transactions: false,
            has_bad_records: false,
            way: Way::Run,
            options: RunOptions::default().concurrency(16),
            settings: Vec::new(),
            call_time: Duration::from_millis(10),
            earlier_call_time: None,
            pool: usize::MAX,
            is_pool_fair: false,
            trouble: Trouble::None,
            round_trip: Duration::ZERO,
            bandwidth: None,
        }
    }
}

#[derive(Default)]
struct State {
    description: Description,
    troubled_offset: Option<u64>,
    failed_once: std::collections::BTreeSet<(u32, u64)>,
    /// The start of the quota's current second, and the calls since then.
    quota: Option<(Instant, u32)>,
    connections: usize,
    waiters: Vec<oneshot::Sender<Connection>>,
}

#[derive(Clone, Default)]
pub(super) struct Service(Arc<Mutex<State>>);

/// Dropping it passes it to a waiter.
struct Connection(Service);

impl Drop for Connection {
    fn drop(&mut self) {
        let mut state = self.0.0.lock().unwrap();
        state.waiters.retain(|waiter| !waiter.is_closed());
        if state.description.is_pool_fair && !state.waiters.is_empty() {
            state.waiters.rotate_left(1);
        }
        let Some(waiter) = state.waiters.pop() else { return state.connections -= 1 };
        drop(state);
        drop(waiter.send(Connection(self.0.clone())));
    }
}

impl Service {
    pub(super) fn description(&self) -> Description {
        self.0.lock().unwrap().description.clone()
    }

    pub(super) fn change(&self, scene: &Scene, description: Description) {
        scene.add_round_trip(description.round_trip);
        scene.bandwidth_limit(description.bandwidth.unwrap_or(1 << 30));
        self.0.lock().unwrap().description = description;
    }

    /// Never returns.
    pub(super) async fn produce<T>(&self, scene: &Scene) -> T {
        let (mut due, mut index) = (0.0, 0_u64);
        loop {
            let description = self.description();
            due += description.rate * description.interval.as_secs_f64();
            while (index as f64) < due {
                write(scene, &description, index);
                index += 1;
            }
            sleep(description.interval).await;
        }
    }

    /// Returns once the consumer is closed.
    pub(super) async fn consume(&self, consumer: &Consumer) {
        let Description { way, options, .. } = self.description();
        let this = self.clone();
        let handle = move |record| this.clone().handle(record);
        match way {
            Way::Run => {
                let handler = Handler::each_record(handle).on_failure(|_, _| async { Ok(()) });
                consumer.run_with(options, handler).await.unwrap();
            }
            Way::RunBatches(size, wait) => {
                let this = self.clone();
                let handler = Handler::each_batch(Batching::new(size, wait).unwrap(), move |_: Batch| {
                    let call = sleep(this.description().call_time);
                    async {
                        call.await;
                        Ok::<_, Failure>(())
                    }
                });
                consumer.run_with(options, handler).await.unwrap();
            }
            Way::Records => {
                let mut records = consumer.records();
                while let Some(record) = records.next().await.unwrap() {
                    let _ = handle(record).await;
                }
            }
            Way::Batches(size, wait) => {
                let mut batches = consumer.batches_of(Batching::new(size, wait).unwrap());
                while batches.next().await.unwrap().is_some() {
                    sleep(self.description().call_time).await;
                }
            }
            Way::Poll | Way::Acks | Way::Sink(_) => self.poll(consumer, way).await,
        }
    }

    async fn poll(&self, consumer: &Consumer, way: Way) {
        let mut unacknowledged = Vec::new();
        let mut flushed_at = Instant::now();
        loop {
            let batch = match consumer.poll(Some(SECOND)).await {
                Ok(batch) => batch,
                Err(error) if error.kind() == ErrorKind::Rebalancing => continue,
                Err(_) => return,
            };
            for record in (0..batch.len()).filter_map(|index| batch.get(index)) {
                sleep(self.description().call_time).await;
                if way != Way::Poll && !self.is_troubled(&record) {
                    unacknowledged.push(record);
                }
                if way == Way::Acks {
                    acknowledge(consumer, &mut unacknowledged);
                }
            }
            if matches!(way, Way::Sink(interval) if flushed_at.elapsed() >= interval) {
                acknowledge(consumer, &mut unacknowledged);
                flushed_at = Instant::now();
            }
        }
    }

    /// Pauses and resumes partitions as described, also after a rebalance. Never returns.
    pub(super) async fn control_flow<T>(&self, consumer: &Consumer) -> T {
        loop {
            let count = if let Trouble::Paused(count) = self.description().trouble { count } else { 0 };
            let assigned = consumer.assignment();
            let (paused, others): (Vec<_>, Vec<_>) =
                assigned.into_iter().partition(|it| (it.partition as usize) < count);
            let _ = consumer.pause(&paused);
            if consumer.paused().len() > paused.len() {
                let _ = consumer.resume(&others);
            }
            sleep(TICK).await;
        }
    }

    fn is_troubled(&self, record: &Record) -> bool {
        let mut state = self.0.lock().unwrap();
        let is_candidate = state.description.trouble == Trouble::OneRecord && record.partition().partition == 0;
        is_candidate && *state.troubled_offset.get_or_insert(record.offset()) == record.offset()
    }

    async fn handle(self, record: Record) -> Result<(), Failure> {
        let Description { mut call_time, trouble, .. } = self.description();
        let hangs = matches!(trouble, Trouble::HangingRecords(one_in) if record.offset().is_multiple_of(one_in));
        if hangs || self.is_troubled(&record) {
            return std::future::pending().await;
        }
        if matches!(trouble, Trouble::Quota(limit) if self.count_call() > limit) {
            return Err(Failure::unavailable_for(SECOND, format!("{SECRET} has too many requests")));
        }
        if record.value().starts_with(b"bad") {
            return Err(Failure::permanent(format!("{SECRET} is malformed")));
        }
        if let Trouble::SlowRecords(one_in, time) = trouble
            && record.offset().is_multiple_of(one_in)
        {
            call_time = time;
        }

        let _connection = self.connect().await;
        sleep(call_time).await;
        match trouble {
            Trouble::Outage => Err(Failure::unavailable(format!("{SECRET} is down"))),
            Trouble::BadDeploy => Err(Failure::new(format!("{SECRET} is not defined"))),
            Trouble::Flaky(one_in) if record.offset().is_multiple_of(one_in) && self.is_first_failure(&record) => {
                Err(Failure::new(format!("{SECRET} is locked")))
            }
            _ => Ok(()),
        }
    }

    /// Returns the number of calls in the quota's current second.
    fn count_call(&self) -> u32 {
        let quota = &mut self.0.lock().unwrap().quota;
        quota.take_if(|(start, _)| start.elapsed() >= SECOND);
        let (_, calls) = quota.get_or_insert((Instant::now(), 0));
        *calls += 1;
        *calls
    }

    fn is_first_failure(&self, record: &Record) -> bool {
        self.0.lock().unwrap().failed_once.insert((record.partition().partition, record.offset()))
    }

    async fn connect(&self) -> Connection {
        let (sender, receiver) = oneshot::channel();
        {
            let mut state = self.0.lock().unwrap();
            if state.connections < state.description.pool {
                state.connections += 1;
                return Connection(self.clone());
            }
            state.waiters.push(sender);
        }
        receiver.await.unwrap()
    }
}

fn write(scene: &Scene, description: &Description, index: u64) {
    let partition = (index % u64::from(description.partitions)) as u32;
    let position = index / u64::from(description.partitions);
    let key = match description.keys {
        Keys::None => String::new(),
        Keys::Hot if !position.is_multiple_of(5) => SECRET.to_owned(),
        Keys::Hot | Keys::Distinct => format!("{SECRET}-{index}"),
    };
    let is_bad = description.has_bad_records && index % 50 == 49;
    let value = format!("{}{SECRET:x<size$}", if is_bad { "bad" } else { "" }, size = description.value_size);
    scene.cluster.produce("t", partition, [(key, value)]).unwrap();
    if description.has_transactions {
        scene.cluster.append_aborted("t", partition, [("k", "aborted")]).unwrap();
        scene.cluster.append_marker("t", partition).unwrap();
    }
}

/// A rebalance may have taken the records.
fn acknowledge(consumer: &Consumer, records: &mut Vec<Record>) {
    for record in records.drain(..) {
        let _ = consumer.ack(&record);
    }
}
