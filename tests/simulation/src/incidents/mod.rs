//! Seeded incidents of the application: its database goes down for all keys or some, connections are reset, a broken
//! version is deployed, some keys are bad, and members restart. In some seeds, partitions are slow or down
//! from the start. Brokers do not fail, so each record must be handled or have exactly one dead letter.
//!
//! There are two exceptions, which are counted. A classic group of several members loses its partitions in each rebalance,
//! so a letter may precede further calls. And a record that was handled, but lay behind an unfinished one when its member
//! stopped, is delivered again: the next owner cannot know that, and may fail on it.
//!
//! Each exception applies to a few percent of the letters. A handled record may be repeated only if an earlier one was
//! unfinished, which is not checked if partitions can be lost.

mod progress;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::driver::parts;
use cursus_consumer::{Batch, Batching, Cause, Consumer, Failure, Handler, HandlerError, Ordering, RunOptions};
use cursus_embedded::{Cluster, Options, WireVersion};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use self::progress::{Backlog, Pending};
use crate::draw::Draw;
use crate::fingerprint::{self, with_fixed_location};
use crate::handlers::HandlerOutcome;
use crate::scene::{Scene, play};
use crate::starvation::{BAD_KEYS, SLOW_CALL, Trouble, TroubledPartitions};

const DEAD_LETTERS: &str = "dead";
const BAD_KEY: u8 = 7;
const MALFORMED_KEY: u8 = 8;

/// The budget's minute, less the time that a failure callback or a letter may take to be seen.
const BUDGET_WINDOW: Duration = Duration::from_millis(59_500);

/// The letters with which a run starts if it has a failure ratio.
const INITIAL_SAVINGS: u32 = 20;

/// The `assume_outage_for` of every third seed. Some bad deploys outlast it, and others do not.
const ASSUMED_OUTAGE: Duration = Duration::from_secs(15);

/// A check of progress that allows more time than this is cut short, and counted.
const LONGEST_CHECK: Duration = Duration::from_secs(300);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Release {
    /// Fails on the bad and the malformed key.
    Usual,
    Broken,
    /// Fails only on the malformed key.
    Fixed,
}

/// What happened to one record. Each assignment is identified by its records' origin.
#[derive(Default)]
struct Fate {
    handled_in: Option<[u64; 3]>,
    has_changed_hands: bool,
    last_called_in: Option<[u64; 3]>,
    /// The run of the last call that failed, unless that was for the outage.
    failed_in_run: Option<usize>,
    failures: u64,
    /// The keys of the last call, if that failed.
    failed_with: Arc<[u8]>,
    letters_at_last_call: u64,
    letters: u32,
}

#[derive(Default)]
struct RunLog {
    calls: Vec<Instant>,
    handled: usize,
    /// One entry for each record that counts towards the budget.
    given_up: Vec<Instant>,
}

#[derive(Default)]
struct Ledger {
    is_database_down: bool,
    /// The keys below this one are unavailable.
    keys_down: u8,
    has_resets: bool,
    troubled: Option<TroubledPartitions>,
    /// No call takes time, except in a slow partition.
    checks_starvation: bool,
    /// The key of each record, by partition and offset.
    keys: BTreeMap<u32, Vec<u8>>,
    fates: BTreeMap<(u32, u64), Fate>,
    runs: Vec<RunLog>,
    /// The assignment of each partition's last call.
    owners: BTreeMap<u32, [u64; 3]>,
    /// An assignment began at a record that the previous one had handled, and so could have committed.
    has_missed_commit: bool,
    /// When each letter was first seen, by its offset.
    letter_times: Vec<Instant>,
    counts: BTreeMap<&'static str, u64>,
}

impl Ledger {
    fn on_call(&mut self, partition: u32, assignment: [u64; 3], cluster: &Cluster) {
        // The last element counts the rewinds within an assignment.
        let previous = self.owners.insert(partition, assignment).filter(|previous| previous[..2] != assignment[..2]);
        if previous.is_some() {
            let start = cluster.committed("g", "t").get(&partition).copied().unwrap_or(0);
            self.has_missed_commit |= self.fates.get(&(partition, start)).is_some_and(|it| it.handled_in == previous);
        }
    }

    fn change_database(&mut self, event: &str, draw: &Draw) {
        self.is_database_down = event == "outage";
        match event {
            "partial outage" => self.keys_down = draw.pick(&[1, 1, 3, 20]),
            "resets" => self.has_resets = true,
            "recovery" => (self.keys_down, self.has_resets, self.troubled) = (0, false, None),
            _ => {}
        }
    }

    fn trouble_of(&self, partition: u32) -> Option<Trouble> {
        self.troubled?.trouble_of(partition)
    }

    fn count(&mut self, kind: &'static str) -> &'static str {
        *self.counts.entry(kind).or_default() += 1;
        kind
    }
}

struct Service {
    cluster: Cluster,
    draw: Draw,
    protocol: &'static str,
    options: RunOptions,
    ordering: Ordering,
    concurrency: usize,
    budget: Option<u32>,
    ratio: Option<f64>,
    assumes_outages: bool,
    rate: Option<u32>,
    batch_size: Option<usize>,
    has_callback: bool,
    /// One call in this many takes time.
    slow_calls: u64,
    ledger: Mutex<Ledger>,
}

type Member = (Consumer, JoinHandle<Result<(), String>>);

impl Service {
    fn drawn(cluster: &Cluster, draw: Draw, protocol: &'static str, has_bursts: bool) -> Self {
        let budget = draw.pick(&[None, Some(0), Some(3), Some(10), Some(200)]);
        let rate = draw.pick(&[None, None, Some(if has_bursts { 3_000 } else { 20 })]);
        let batch_size = draw.pick(&[None, None, None, Some(5), Some(50)]);
        let splits = draw.one_in(2);
        let ordering = draw.pick(&[Ordering::Partition, Ordering::Key, Ordering::Key, Ordering::None]);
        let concurrency = draw.pick(&[1, 4, 64]);
        let mut options = RunOptions::default()
            .dead_letter_topic(DEAD_LETTERS)
            .ordering(ordering)
            .concurrency(concurrency)
            .max_retries(draw.pick(&[0, 3]))
            .split_on_failure(splits);
        if let Some(budget) = budget {
            options = options.max_failures_per_minute(budget);
        } else {
            options = options.max_consecutive_failures(10);
        }
        // Malformed records count with a ratio, so they need a budget that lets the service finish.
        let ratio =
            draw.pick(&[None, Some(0.02), Some(0.1)]).filter(|_| budget >= Some(if has_bursts { 200 } else { 10 }));
        if let Some(ratio) = ratio {
            options = options.max_failure_ratio(ratio);
        }
        if let Some(rate) = rate {
            options = options.max_calls_per_second(rate.into());
        }
        // The letters of a batch may be written long after it was given up, so only the callback shows that time.
        let has_callback = draw.one_in(2) || batch_size.is_some() && !splits;
        let (cluster, slow_calls) = (cluster.clone(), if has_bursts { 1_000 } else { 2 });
        Self {
            cluster,
            draw,
            protocol,
            options,
            ordering,
            concurrency,
            budget,
            ratio,
            assumes_outages: false,
            rate,
            batch_size,
            has_callback,
            slow_calls,
            ledger: Mutex::default(),
        }
    }

    fn assuming_outages(self) -> Self {
        Self { options: self.options.assume_outage_for(ASSUMED_OUTAGE), assumes_outages: true, ..self }
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("the checks do not panic")
    }

    fn letters(&self) -> u64 {
        self.cluster.end_offsets(DEAD_LETTERS)[&0]
    }

    async fn handle(self: Arc<Self>, run: usize, release: Release, batch: Batch) -> Result<(), Failure> {
        fingerprint::add_batch(&batch);
        self.ledger().runs[run].calls.push(Instant::now());
        let part = parts(&batch).next().expect("a batch is never empty");
        let trouble = self.ledger().trouble_of(part.partition().partition);
        if trouble == Some(Trouble::Slow) {
            self.ledger().count("slow partition");
            sleep(SLOW_CALL).await;
        } else if !self.ledger().checks_starvation && self.draw.one_in(self.slow_calls) {
            sleep(Duration::from_millis(self.draw.pick(&[1, 5, 40]))).await;
        }
        let (mut ledger, letters) = (self.ledger(), self.letters());
        let has_key = |key| batch.iter().any(|record| record.key() == [key]);
        let kind = match release {
            _ if batch.iter().all(|record| record.offset() % 3 == 0) => "ignored",
            _ if has_key(MALFORMED_KEY) => "malformed",
            _ if ledger.is_database_down => "unavailable",
            _ if trouble == Some(Trouble::Down) => "unavailable partition",
            _ if (0..ledger.keys_down).any(has_key) => "unavailable key",
            _ if ledger.has_resets && self.draw.one_in(10 + self.slow_calls / 5) => "unavailable once",
            _ if ledger.checks_starvation && BAD_KEYS.into_iter().any(has_key) => "bad record during an outage",
            Release::Broken => "broken",
            Release::Usual if has_key(BAD_KEY) => "bad key",
            _ => "handled",
        };
        let cause = format!("{run}: {}", ledger.count(kind));
        let result = match kind {
            "ignored" | "handled" => Ok(()),
            "malformed" => Err(Failure::permanent(cause)),
            "unavailable" if self.draw.one_in(10) => Err(Failure::unavailable_for(Duration::from_secs(1), cause)),
            _ if kind.starts_with("unavailable") => Err(Failure::unavailable(cause)),
            _ => Err(Failure::new(cause)),
        };
        ledger.runs[run].handled += if result.is_ok() { batch.len() } else { 0 };
        ledger.on_call(part.partition().partition, part.origin().into(), &self.cluster);
        let assignment = Some(part.origin().into());
        let failed_with: Arc<[u8]> = batch.iter().filter(|_| result.is_err()).map(|record| record.key()[0]).collect();
        for record in batch.iter() {
            let fate = ledger.fates.entry((record.partition().partition, record.offset())).or_default();
            fate.has_changed_hands |= fate.last_called_in.is_some() && fate.last_called_in != assignment;
            fate.last_called_in = assignment;
            fate.letters_at_last_call = letters;
            fate.failed_with = failed_with.clone();
            fate.failed_in_run = (result.is_err() && !kind.starts_with("unavailable")).then_some(run);
            fate.failures += u64::from(fate.failed_in_run.is_some());
            if result.is_ok() {
                fate.handled_in = assignment;
            }
        }
        result.map_err(with_fixed_location)
    }

    async fn run<T: Send + 'static, F: Future<Output = Result<(), cursus_consumer::AnyError>> + Send + 'static>(
        self: &Arc<Self>,
        consumer: &Consumer,
        run: usize,
        mut handler: Handler<T, impl Fn(T) -> F + Send + Sync + 'static>,
        size: fn(&T) -> usize,
    ) -> Result<(), HandlerError> {
        if self.has_callback {
            let service = self.clone();
            handler = handler.on_failure(move |item, cause: Cause| {
                fingerprint::add(("failure callback", size(&item)));
                if service.ratio.is_some() || !cause.to_string().ends_with("malformed") {
                    service.ledger().runs[run].given_up.extend(std::iter::repeat_n(Instant::now(), size(&item)));
                }
                std::future::ready(Ok(()))
            });
        }
        consumer.run_with(self.options.clone(), handler).await
    }

    async fn run_once(self: &Arc<Self>, consumer: &Consumer, release: Release) -> Result<(), HandlerError> {
        let (service, run) = (self.clone(), self.ledger().runs.len());
        self.ledger().runs.push(RunLog::default());
        let handle = move |batch| service.clone().handle(run, release, batch);
        if let Some(size) = self.batch_size {
            let batching = Batching::new(size, Duration::from_millis(20))?;
            return self.run(consumer, run, Handler::each_batch(batching, handle), Batch::len).await;
        }
        let single = |record| Batch::from_records([&record]).expect("one record has one consumer");
        self.run(consumer, run, Handler::each_record(move |record| handle(single(record))), |_| 1).await
    }

    /// Starts a member. Without a budget its run may fail, and starts again.
    fn member(self: &Arc<Self>, scene: &Scene, release: Release) -> Member {
        let consumer =
            scene.consumer(&[("group_protocol", self.protocol.into()), ("max_poll_interval_ms", 15_000u64.into())]);
        let (service, own) = (self.clone(), consumer.clone());
        let task = tokio::spawn(async move {
            loop {
                match service.run_once(&own, release).await {
                    Err(HandlerError::Failed { .. }) if service.budget.is_none() => {
                        service.ledger().count("failed run")
                    }
                    Err(HandlerError::Consumer(error)) if error.kind() == cursus_consumer::ErrorKind::Closed => {
                        return Ok(());
                    }
                    result => return result.map_err(|error| error.to_string()),
                };
                sleep(Duration::from_secs(3)).await;
            }
        });
        (consumer, task)
    }

    /// Replaces the members one by one.
    async fn deploy(
        self: &Arc<Self>,
        scene: &Scene,
        members: &mut Vec<Member>,
        release: Release,
    ) -> Result<(), String> {
        for _ in 0..members.len() {
            stop(members.remove(0)).await?;
            members.push(self.member(scene, release));
        }
        Ok(())
    }

    fn backlog(&self) -> Backlog {
        let (ledger, committed, mut backlog) = (self.ledger(), self.cluster.committed("g", "t"), Backlog::default());
        let is_failing = |key: &u8| *key < ledger.keys_down || [BAD_KEY, MALFORMED_KEY].contains(key);
        // A batch holds up a group of keys, which only the engine knows.
        let is_grouped = self.ordering == Ordering::Key && self.batch_size.is_some();
        let ordering = if is_grouped { Ordering::Partition } else { self.ordering };
        for (partition, keys) in &ledger.keys {
            let trouble = ledger.trouble_of(*partition);
            let is_failing = |key: &u8| is_failing(key) || trouble == Some(Trouble::Down);
            let records = (committed.get(partition).copied().unwrap_or(0)..keys.len() as u64).map(|offset| {
                let (key, fate) = (keys[offset as usize], ledger.fates.get(&(*partition, offset)));
                let has_failing_batch = fate.is_some_and(|fate| fate.failed_with.iter().any(is_failing));
                let is_handled = fate.is_some_and(|fate| fate.handled_in.is_some());
                Pending { offset, key, is_handled, fails: offset % 3 != 0 && is_failing(&key) || has_failing_batch }
            });
            let extra_call_time = if trouble == Some(Trouble::Slow) { SLOW_CALL } else { Duration::ZERO };
            backlog.add(*partition, ordering, extra_call_time, records);
        }
        backlog
    }

    fn produce(&self, partition: u32, keys: &[u8]) {
        self.cluster.produce("t", partition, keys.iter().map(|key| (vec![*key], "v"))).expect("the topic exists");
        self.ledger().keys.entry(partition).or_default().extend(keys);
    }

    /// The time between calls that the rate limit requires.
    fn spacing(&self) -> Duration {
        self.rate.map_or(Duration::ZERO, |rate| Duration::from_secs(1) / rate)
    }

    /// Begins the trouble of some partitions, which lasts until the next recovery.
    async fn check_starvation(&self, troubled: TroubledPartitions) -> Result<(), String> {
        self.ledger().troubled = Some(troubled);
        self.ledger().checks_starvation = true;
        let is_handled =
            |partition, offset| self.ledger().fates.get(&(partition, offset)).is_some_and(|it| it.handled_in.is_some());
        let produce = |partition, keys: &[u8]| self.produce(partition, keys);
        troubled.check(self.spacing(), produce, is_handled).await?;
        let set_repaired = |is_repaired: bool| self.ledger().troubled = (!is_repaired).then_some(troubled);
        troubled.check_repair(set_repaired, produce, is_handled).await?;
        self.ledger().checks_starvation = false;
        Ok(())
    }

    /// Waits until the records that can run now are handled.
    async fn check_progress(&self) -> Result<(), String> {
        let (began, backlog) = (Instant::now(), self.backlog());
        let time_per_call = self.spacing() + Duration::from_millis(40) / self.slow_calls as u32;
        let mut left = backlog.runnable.clone();
        *self.ledger().counts.entry("record checked for progress").or_default() += left.len() as u64;
        // Records that the run has taken for an outage count as waiting, which can make it back off.
        let assumed = if self.assumes_outages { ASSUMED_OUTAGE } else { Duration::ZERO };
        let limit_of = |(partition, _): &(u32, u64)| backlog.time_limit(*partition, time_per_call) + assumed;
        while let Some((limit, record)) = left.iter().map(|record| (limit_of(record), record)).min() {
            if began.elapsed() > limit {
                return Err(format!("no progress: record {record:?} could have run for {limit:?}"));
            }
            if began.elapsed() > LONGEST_CHECK {
                self.ledger().count("check of progress cut short");
                break;
            }
            sleep(Duration::from_secs(2)).await;
            left = &left & &self.backlog().runnable;
        }
        Ok(())
    }

    async fn watch_letters(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(250)).await;
            self.ledger().letter_times.resize(self.letters() as usize, Instant::now());
        }
    }

    async fn check_letters(&self, scene: &Scene, loses_partitions: bool) -> Result<(), String> {
        let reader = scene.consumer(&[
            ("topic", DEAD_LETTERS.into()),
            ("group_id", "readers".into()),
            ("commit_mode", "auto".into()),
        ]);
        let mut left = self.letters();
        while left > 0 {
            for letter in reader.poll(None).await.map_err(|error| error.to_string())?.iter() {
                let metadata =
                    serde_json::from_slice(letter.details().metadata.unwrap_or_default()).unwrap_or_default();
                self.check_letter(letter.offset(), &metadata, loses_partitions)
                    .map_err(|rule| format!("{rule}: {metadata}"))?;
                left -= 1;
            }
        }
        reader.close(None).await;
        Ok(())
    }

    fn check_letter(
        &self,
        offset: u64,
        metadata: &serde_json::Value,
        loses_partitions: bool,
    ) -> Result<(), &'static str> {
        let number = |key| metadata[key].as_u64().unwrap_or(u64::MAX);
        let (run, kind) = metadata["cause"].as_str().and_then(|cause| cause.split_once(": ")).ok_or("no cause")?;
        let (run, ledger) = (run.parse::<usize>().map_err(|_| "no run")?, &mut *self.ledger());
        if !self.has_callback && (self.ratio.is_some() || kind != "malformed") {
            ledger.runs[run].given_up.push(ledger.letter_times[offset as usize]);
        }
        ledger.count("dead letter");
        let fate = ledger.fates.get_mut(&(number("partition") as u32, number("offset"))).ok_or("never called")?;
        fate.letters += 1;
        if kind.starts_with("unavailable") || number("attempts") > fate.failures {
            return Err("an outage spent an attempt or led to a letter");
        }
        if fate.letters > 1 || fate.letters_at_last_call > offset || fate.failed_in_run != Some(run) {
            if !loses_partitions || !fate.has_changed_hands {
                return Err("a record was delivered again after its letter");
            }
            ledger.count("excused: letter of a lost partition");
        } else if fate.handled_in == fate.last_called_in {
            return Err("a handled record has a letter");
        } else if fate.handled_in.is_some() {
            ledger.count("excused: letter of a handled record that could not be committed");
        }
        Ok(())
    }

    fn check_totals(&self, loses_partitions: bool) -> Result<(), &'static str> {
        let ledger = self.ledger();
        if ledger.has_missed_commit && !loses_partitions {
            return Err("a handled record came again, although no unfinished one preceded it");
        }
        let finished = ledger.fates.values().filter(|fate| fate.handled_in.is_some() || fate.letters > 0).count();
        if finished as u64 != self.cluster.end_offsets("t").values().sum::<u64>() {
            return Err("a record was neither handled nor dead-lettered");
        }
        if ledger.runs.iter().any(|run| exceeds(&run.calls, self.rate, Duration::from_secs(1))) {
            return Err("max_calls_per_second was exceeded");
        }
        let earned = |run: &RunLog| self.ratio.map_or(0, |ratio| INITIAL_SAVINGS + (run.handled as f64 * ratio) as u32);
        if ledger
            .runs
            .iter()
            .any(|run| exceeds(&run.given_up, self.budget.map(|limit| limit + earned(run)), BUDGET_WINDOW))
        {
            return Err("the failure budget was exceeded");
        }
        Ok(())
    }
}

fn exceeds(times: &[Instant], limit: Option<u32>, window: Duration) -> bool {
    let Some(limit) = limit.map(|limit| limit as usize) else { return false };
    times.windows(limit + 1).any(|times| times[limit] - times[0] < window)
}

async fn stop((consumer, task): Member) -> Result<(), String> {
    consumer.stop(None);
    task.await.map_err(|panic| panic.to_string())?
}

/// Runs one seed.
///
/// # Errors
///
/// A description of the first violation.
pub fn run_incidents(seed: u64) -> HandlerOutcome {
    let (draw, mut config) = (Draw::seeded(seed), Options::default());
    let protocol = draw.pick(&["classic", "cooperative"]);
    config.wire_version = if protocol == "classic" && draw.one_in(4) { WireVersion::V1 } else { WireVersion::V2 };
    config.cooperative_groups = config.wire_version == WireVersion::V2;
    play(config, async |scene| {
        let (cluster, partitions, has_bursts) = (&scene.cluster, draw.between(1, 3), draw.one_in(6));
        cluster.create_topic("t", partitions as u32).expect("the topic is new");
        cluster.create_topic(DEAD_LETTERS, 1).expect("the topic is new");
        let service = Service::drawn(cluster, draw.fork(), protocol, has_bursts);
        let service = Arc::new(if seed % 3 == 2 { service.assuming_outages() } else { service });
        tokio::spawn(service.clone().watch_letters());
        let mut members: Vec<_> = (0..draw.between(1, 2)).map(|_| service.member(scene, Release::Usual)).collect();
        let (loses_partitions, keys) = (protocol == "classic" && members.len() > 1, draw.pick(&[5, 30, 200]));
        if let Some(troubled) = TroubledPartitions::drawn(seed, partitions as u32, service.concurrency) {
            service.check_starvation(troubled).await?;
        }
        let mut release = Release::Usual;
        for _ in 0..6 {
            let count = draw.between(1, if has_bursts { 3_000 } else { 100 });
            let (partition, drawn) =
                (draw.below(partitions) as u32, Vec::from_iter((0..count).map(|_| draw.below(keys) as u8)));
            service.produce(partition, &drawn);
            sleep(Duration::from_millis(draw.pick(&[0, 30, 500]))).await;
            let event = draw.pick(&["outage", "partial outage", "resets", "recovery", "bad deploy", "restart"]);
            service.ledger().count(event);
            if ["bad deploy", "restart"].contains(&event) {
                release = if event == "restart" { Release::Usual } else { Release::Broken };
                service.deploy(scene, &mut members, release).await?;
            } else {
                service.ledger().change_database(event, &draw);
            }
            if release == Release::Usual && !service.ledger().is_database_down && !draw.one_in(3) {
                service.check_progress().await?;
            }
            sleep(Duration::from_millis(draw.pick(&[50, 50, 2_000, 2_000, 2_000, 20_000, 75_000]))).await;
            if let Some((consumer, _)) = members.iter().find(|(consumer, _)| !consumer.health().live) {
                return Err(format!("a member is not live: {:?}", consumer.health().reason));
            }
        }
        service.deploy(scene, &mut members, Release::Fixed).await?;
        sleep(Duration::from_secs(2)).await;
        service.ledger().change_database("recovery", &draw);
        let deadline = Instant::now() + Duration::from_secs(600);
        let total = |offsets: BTreeMap<u32, u64>| offsets.values().sum::<u64>();
        while total(cluster.committed("g", "t")) < total(cluster.end_offsets("t"))
            || members.iter().any(|(consumer, _)| !consumer.health().ready)
        {
            if Instant::now() > deadline {
                return Err(format!("the service did not recover, and committed {:?}", cluster.committed("g", "t")));
            }
            sleep(Duration::from_millis(500)).await;
        }
        for member in members {
            stop(member).await?;
        }
        sleep(Duration::from_millis(500)).await;
        service.check_letters(scene, loses_partitions).await?;
        service.check_totals(loses_partitions)?;
        Ok(std::mem::take(&mut service.ledger().counts))
    })
}
