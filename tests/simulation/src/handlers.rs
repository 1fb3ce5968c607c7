//! Seeded runs of failing, slow and stuck handlers, while members restart, seek and pause, and brokers fail.
//!
//! In one seed of six, thousands of records arrive at once and few calls are unusual. Half of those seeds use only options
//! that allow leases, which then reach their full size.
//! In half of the seeds failed records go to a dead-letter topic, whose leader fails too.
//! In some seeds, partitions are slow or down from the start, and must not starve the others. Those that are down must
//! resume after a repair, while the others have bad records.
//!
//! The checks never call the consumer from a handler, because that would revoke the leases of fast handlers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_consumer::driver::parts;
use cursus_consumer::{Batch, Batching, Consumer, Failure, Handler, HandlerError, Ordering, RunOptions};
use cursus_embedded::{Cluster, Options, WireVersion};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::draw::Draw;
use crate::fingerprint::{self, with_fixed_location};
use crate::scene::{Scene, play};
use crate::starvation::{BAD_KEYS, SLOW_CALL, Trouble, TroubledPartitions};

const DEAD_LETTERS: &str = "dead";

const FAULTS: [&str; 6] = ["restart", "pause", "seek", "cut connections", "lost commit reply", "failover"];
const DEAD_LETTER_FAULTS: [&str; 4] =
    ["dead-letter leader killed", "dead-letter leader moved", "lost publish reply", "refused publish"];

/// The calls per second of the runs that have a limit.
const RATE_LIMIT: u32 = 1_000;

/// After this many immediate successes in a row, a job that may have leases has had the largest.
const LONG_STREAK: u64 = 600;

/// The number of times that each kind of event occurred, or the first violation.
pub type HandlerOutcome = Result<BTreeMap<&'static str, u64>, String>;

#[derive(Default)]
struct History {
    /// Per partition, the offsets that no handler or failure callback has finished, and their keys.
    unfinished: BTreeMap<u32, BTreeMap<u64, u64>>,
    /// The partitions and offsets that were passed without being handled, each with the dead-letter topic's end offsets at
    /// that time. The topic must have a letter for each before those offsets.
    passed: BTreeMap<(u32, u64), BTreeMap<u32, u64>>,
    /// Per assignment and lane, the last offset that finished.
    last: BTreeMap<([u64; 3], u64), u64>,
    /// The assignment and offset of each record that a call has left unfinished. With key ordering, its key may continue
    /// before its letter is written. `last` then shows any further call for it.
    failed: BTreeSet<([u64; 3], u64)>,
    /// The consumer, partition and lane of each record in progress.
    running: BTreeSet<(u64, u32, u64)>,
    calls: BTreeMap<u64, usize>,
    /// The number of calls since the last that was not an immediate success.
    streak: u64,
    is_settling: bool,
    /// No call is unusual, except in the troubled partitions.
    checks_starvation: bool,
    is_repaired: bool,
    counts: BTreeMap<&'static str, u64>,
    violation: Option<String>,
}

struct Trial {
    cluster: Cluster,
    draw: Draw,
    ordering: Ordering,
    concurrency: usize,
    max_pending: u64,
    /// One call in this many is not an immediate success.
    rarity: u64,
    /// The most records that arrive at once.
    burst: u64,
    has_long_leases: bool,
    has_dead_letters: bool,
    troubled: Option<TroubledPartitions>,
    history: Mutex<History>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Handler,
    FailureCallback,
}

/// A call in progress. Cancellation drops it.
struct Call<'a> {
    trial: &'a Trial,
    origin: [u64; 3],
    partition: u32,
    /// Offsets and lanes.
    records: Vec<(u64, u64)>,
}

impl History {
    fn require(&mut self, holds: bool, rule: &str, partition: u32, offset: u64) {
        if !holds {
            self.violation.get_or_insert(format!("{rule}: offset {offset} of partition {partition}"));
        }
    }
}

impl<'a> Call<'a> {
    fn begin(trial: &'a Trial, batch: &Batch) -> Self {
        let part = parts(batch).next().expect("a batch is never empty");
        let (origin, partition) = (<[u64; 3]>::from(part.origin()), part.partition().partition);
        let lane = |offset, key| match trial.ordering {
            Ordering::Partition => 0,
            Ordering::Key => key,
            Ordering::None => offset,
        };
        let records: Vec<_> = batch.iter().map(|it| (it.offset(), lane(it.offset(), it.key()[0].into()))).collect();
        let history = &mut *trial.history();
        let letters_free_keys = trial.has_dead_letters && trial.ordering == Ordering::Key;
        let failed = std::mem::take(&mut history.failed);
        let is_given_up = |offset| letters_free_keys && failed.contains(&(origin, offset));
        for (index, &(offset, own)) in records.iter().enumerate() {
            trial.expect_dead_letters(history, partition, offset, |at, key| {
                let is_overtaken = lane(at, key) == own && !records[..index].contains(&(at, own));
                is_overtaken && !is_given_up(at) || at + trial.max_pending <= offset
            });
            let mut earlier = history.unfinished[&partition].range(..offset);
            let is_bounded = earlier.clone().next().is_none_or(|(first, _)| offset < first + trial.max_pending);
            let overtakes = earlier.any(|(at, key)| {
                lane(*at, *key) == own && !records[..index].contains(&(*at, own)) && !is_given_up(*at)
            });
            let rules = [
                (is_bounded, "max_pending was exceeded"),
                (!overtakes, "an unfinished record was overtaken"),
                (history.last.get(&(origin, own)) < Some(&offset), "a record was repeated within an assignment"),
                (!history.running.contains(&(origin[0], partition, own)), "calls of one lane overlap"),
            ];
            rules.into_iter().for_each(|(holds, rule)| history.require(holds, rule, partition, offset));
        }
        history.failed = failed;
        history.running.extend(records.iter().map(|(_, lane)| (origin[0], partition, *lane)));
        let calls = *history.calls.entry(origin[0]).and_modify(|calls| *calls += 1).or_insert(1);
        history.require(calls <= trial.concurrency, "the concurrency was exceeded", partition, records[0].0);
        Self { trial, origin, partition, records }
    }

    /// Committed offsets only grow, so a premature commit is still visible when the record first finishes.
    fn finish(self) {
        let committed = self.trial.cluster.committed("g", "t").get(&self.partition).copied().unwrap_or(0);
        let mut history = self.trial.history();
        self.trial.expect_dead_letters(&mut history, self.partition, committed, |_, _| true);
        for &(offset, lane) in &self.records {
            let is_first = history.unfinished.entry(self.partition).or_default().remove(&offset).is_some();
            history.require(
                !is_first || committed <= offset,
                "an unfinished record was committed",
                self.partition,
                offset,
            );
            history.last.insert((self.origin, lane), offset);
        }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        let mut history = self.trial.history();
        self.records.iter().for_each(|(_, lane)| _ = history.running.remove(&(self.origin[0], self.partition, *lane)));
        for (offset, _) in &self.records {
            if history.unfinished[&self.partition].contains_key(offset) {
                history.failed.insert((self.origin, *offset));
            }
        }
        history.calls.entry(self.origin[0]).and_modify(|calls| *calls -= 1);
    }
}

impl Trial {
    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("the checks do not panic")
    }

    fn count(&self, kind: &'static str) -> &'static str {
        *self.history().counts.entry(kind).or_default() += 1;
        kind
    }

    fn track_streak(&self, is_fast: bool) {
        let mut history = self.history();
        history.streak = if is_fast { history.streak + 1 } else { 0 };
        if history.streak == LONG_STREAK && self.has_long_leases {
            *history.counts.entry("long streak").or_default() += 1;
        }
    }

    fn millis(&self, choices: &[u64]) -> Duration {
        Duration::from_millis(self.draw.pick(choices))
    }

    /// With a dead-letter topic, the unfinished records below `end` that `is_passed` selects by offset and key must be in
    /// it by now.
    fn expect_dead_letters(
        &self,
        history: &mut History,
        partition: u32,
        end: u64,
        is_passed: impl Fn(u64, u64) -> bool,
    ) {
        let Some(unfinished) = history.unfinished.get_mut(&partition).filter(|_| self.has_dead_letters) else { return };
        for (offset, _) in unfinished.extract_if(..end, |offset, key| is_passed(*offset, *key)) {
            history.passed.insert((partition, offset), self.cluster.end_offsets(DEAD_LETTERS));
        }
    }

    fn check_commits(&self) {
        for (partition, committed) in self.cluster.committed("g", "t") {
            self.expect_dead_letters(&mut self.history(), partition, committed, |_, _| true);
        }
    }

    /// Reads the dead-letter topic, and checks that each record was in it by the time that it was passed.
    async fn check_dead_letters(&self, scene: &Scene) -> Result<(), String> {
        let ends = self.cluster.end_offsets(DEAD_LETTERS);
        let reader = scene.consumer(&[
            ("topic", DEAD_LETTERS.into()),
            ("group_id", "readers".into()),
            ("commit_mode", "auto".into()),
        ]);
        let mut left: u64 = ends.values().sum();
        while left > 0 {
            for letter in reader.poll(None).await.map_err(|error| error.to_string())?.iter() {
                let metadata: serde_json::Value = serde_json::from_slice(letter.details().metadata.unwrap_or_default())
                    .map_err(|error| format!("a dead letter's metadata is not JSON: {error}"))?;
                let number = |key| metadata[key].as_u64().unwrap_or(u64::MAX);
                let origin = (number("partition") as u32, number("offset"));
                let partition = &letter.partition().partition;
                let mut history = self.history();
                history.require(
                    letter.value() == value(origin.0, origin.1).as_bytes(),
                    "a dead letter differs",
                    origin.0,
                    origin.1,
                );
                if history.passed.get(&origin).is_some_and(|ends| letter.offset() < ends[partition]) {
                    history.passed.remove(&origin);
                }
                *history.counts.entry("dead letter").or_default() += 1;
                left -= 1;
            }
        }
        reader.close(None).await;
        match self.history().passed.keys().next() {
            Some((partition, offset)) => Err(format!(
                "offset {offset} of partition {partition} was passed, but neither handled nor dead-lettered"
            )),
            None => Ok(()),
        }
    }

    /// Kills the leader of a dead-letter partition, and restarts it later.
    fn kill_dead_letter_leader(&self) {
        let (cluster, downtime) = (self.cluster.clone(), self.millis(&[50, 2_000, 8_000]));
        let Ok(leader) = cluster.leader(DEAD_LETTERS, 0) else { return };
        tokio::spawn(async move {
            if cluster.kill_broker(leader).await.is_ok() {
                sleep(downtime).await;
                drop(cluster.restart_broker(leader).await);
            }
        });
    }

    /// Serves as the handler and as the failure callback. A callback that precedes a dead letter finishes nothing.
    async fn handle(self: Arc<Self>, batch: Batch, role: Role) -> Result<(), Failure> {
        fingerprint::add_batch(&batch);
        let call = Call::begin(&self, &batch);
        let is_settling = self.history().is_settling;
        let is_repaired = is_settling || self.history().is_repaired;
        let trouble = self.troubled.and_then(|it| it.trouble_of(call.partition)).filter(|_| !is_repaired);
        let is_bad = self.history().checks_starvation && batch.iter().any(|it| BAD_KEYS.contains(&it.key()[0]));
        let is_fast = is_settling || self.history().checks_starvation || !self.draw.one_in(self.rarity);
        let kind = match self.draw.below(30) {
            _ if trouble == Some(Trouble::Slow) => "call of a slow partition",
            _ if trouble == Some(Trouble::Down) => "call of a partition that is down",
            _ if is_bad && role == Role::Handler => "bad record during an outage",
            _ if is_fast => "fast call",
            0 => "stuck call",
            1..10 => "failed call",
            _ => "slow call",
        };
        self.track_streak(kind == "fast call");
        match self.count(kind) {
            "stuck call" => std::future::pending().await,
            "failed call" => {
                let failure = match self.draw.below(5) {
                    0 => Failure::permanent("drawn"),
                    1 => Failure::retry_after(self.millis(&[0, 700]), "drawn"),
                    2 => Failure::unavailable("drawn"),
                    _ => Failure::new("drawn"),
                };
                return Err(with_fixed_location(failure));
            }
            "call of a slow partition" => sleep(SLOW_CALL).await,
            "call of a partition that is down" => return Err(with_fixed_location(Failure::unavailable("drawn"))),
            "bad record during an outage" => return Err(with_fixed_location(Failure::new("drawn"))),
            "slow call" => sleep(self.millis(&[1, 5, 20, 400])).await,
            _ => {}
        }
        if role == Role::Handler || !self.has_dead_letters {
            call.finish();
        }
        Ok(())
    }

    async fn run_once(self: &Arc<Self>, consumer: &Consumer) -> Result<(), HandlerError> {
        let (draw, handler, callback) = (&self.draw, self.clone(), self.clone());
        let options = RunOptions::default().ordering(self.ordering).concurrency(self.concurrency);
        let mut options = options.max_pending(self.max_pending as usize).max_retries(draw.pick(&[0, 1, 3]));
        if draw.one_in(2) && !self.has_long_leases {
            // A slow partition's calls must not end the run by timing out.
            let least = if self.troubled.is_some() { 2 * SLOW_CALL } else { Duration::ZERO };
            options = options.handler_timeout(self.millis(&[10, 300]).max(least));
        }
        if draw.one_in(4) {
            options = options.max_failures_per_minute(draw.pick(&[0, 5, 100]));
        }
        if draw.one_in(6) && !self.has_long_leases {
            options = options.max_calls_per_second(RATE_LIMIT.into());
        }
        if self.has_dead_letters {
            options = options.dead_letter_topic(DEAD_LETTERS);
        }
        let options = options.max_consecutive_failures(draw.pick(&[0, 0, 2, 10])).split_on_failure(draw.one_in(2));
        let report = move |batch| {
            callback.count("failure callback");
            let call = callback.clone().handle(batch, Role::FailureCallback);
            async { Ok(call.await?) }
        };
        if draw.one_in(3) && !self.has_long_leases {
            let batching = Batching::new(draw.pick(&[2, 7, 100]), self.millis(&[0, 50]))?;
            let handler = Handler::each_batch(batching, move |batch| handler.clone().handle(batch, Role::Handler));
            let handler = if draw.one_in(2) { handler.on_failure(move |batch, _| report(batch)) } else { handler };
            return consumer.run_with(options, handler).await;
        }
        let single = |record| Batch::from_records([&record]).expect("one record has one consumer");
        let handler = Handler::each_record(move |record| handler.clone().handle(single(record), Role::Handler));
        let handler =
            if draw.one_in(2) { handler.on_failure(move |record, _| report(single(record))) } else { handler };
        consumer.run_with(options, handler).await
    }

    /// Starts a member that runs handlers again after each failure, until it is closed.
    fn member(self: &Arc<Self>, scene: &Scene, protocol: &str) -> (Consumer, JoinHandle<()>) {
        let fetch_size: u64 = if self.has_long_leases { 1_000 } else { self.draw.pick(&[7, 1_000]) };
        let consumer = scene.consumer(&[
            ("group_protocol", protocol.into()),
            ("auto_commit_interval_ms", self.draw.pick(&[50u64, 1_000]).into()),
            ("max_poll_interval_ms", 5_000u64.into()),
            ("revocation_timeout_ms", 2_000u64.into()),
            ("fetch_batch_size", fetch_size.into()),
        ]);
        let (trial, own) = (self.clone(), consumer.clone());
        let task = tokio::spawn(async move {
            loop {
                match timeout(trial.millis(&[2_000, 1 << 30, 1 << 30]), trial.run_once(&own)).await {
                    Ok(Ok(())) => return,
                    Ok(Err(HandlerError::Failed { .. })) => trial.count("failed run"),
                    Ok(Err(HandlerError::Consumer(error))) => {
                        return trial.history().violation = Some(error.to_string());
                    }
                    Err(_) => trial.count("dropped run"),
                };
                // The calls of a dropped run end when their tasks are next polled.
                sleep(Duration::from_millis(1)).await;
            }
        });
        (consumer, task)
    }

    async fn stop(&self, (consumer, task): (Consumer, JoinHandle<()>)) -> Result<(), String> {
        let limit = self.millis(&[200, 4_000]);
        consumer.stop(Some(limit));
        let ended = timeout(limit + Duration::from_millis(50), task).await.map_err(|_| "a stop missed its deadline")?;
        ended.map_err(|panic| panic.to_string())
    }

    fn produce(&self, partition: u32, key_count: u64) {
        let keys = (0..self.draw.between(1, self.burst)).map(|_| self.draw.below(key_count) as u8);
        self.produce_keys(partition, &Vec::from_iter(keys));
    }

    fn produce_keys(&self, partition: u32, keys: &[u8]) {
        let first = self.cluster.end_offsets("t")[&partition];
        let records = (first..).zip(keys).map(|(offset, key)| (vec![*key], value(partition, offset)));
        self.cluster.produce("t", partition, records).expect("the topic exists");
        let keys = keys.iter().copied().map(u64::from);
        self.history().unfinished.entry(partition).or_default().extend((first..).zip(keys));
    }

    async fn check_starvation(&self) -> Result<(), String> {
        let Some(troubled) = self.troubled else { return Ok(()) };
        self.history().checks_starvation = true;
        let produce = |partition, keys: &[u8]| self.produce_keys(partition, keys);
        let is_handled = |partition, offset| !self.history().unfinished[&partition].contains_key(&offset);
        troubled.check(Duration::from_secs(1) / RATE_LIMIT, produce, is_handled).await?;
        troubled.check_repair(|is_repaired| self.history().is_repaired = is_repaired, produce, is_handled).await?;
        self.history().checks_starvation = false;
        Ok(())
    }
}

fn value(partition: u32, offset: u64) -> String {
    format!("{partition}@{offset}")
}

/// Runs one seed. It checks the order of calls, their bounds, and that exactly the records that were handled or
/// dead-lettered are committed in the end.
///
/// # Errors
///
/// A description of the first violation.
pub fn run_handlers(seed: u64) -> HandlerOutcome {
    let (draw, mut config) = (Draw::seeded(seed), Options::default());
    let (version, protocol) =
        draw.pick(&[(WireVersion::V1, "classic"), (WireVersion::V2, "classic"), (WireVersion::V2, "cooperative")]);
    (config.wire_version, config.cooperative_groups) = (version, version == WireVersion::V2);
    config.min_in_sync_replicas = if version == WireVersion::V2 { 2 } else { 1 };
    play(config, async |scene| {
        let (cluster, partitions, keys) = (&scene.cluster, draw.between(1, 4), draw.pick(&[1, 5, 100]));
        cluster.create_topic("t", partitions as u32).expect("the topic is new");
        let has_bursts = draw.one_in(6);
        let has_long_leases = has_bursts && draw.one_in(2);
        let ordering = draw.pick(&[Ordering::Partition, Ordering::Key, Ordering::Key, Ordering::None]);
        let (own_draw, concurrency) = (draw.fork(), draw.pick(&[1, 3, 32]));
        let trial = Arc::new(Trial {
            cluster: cluster.clone(),
            draw: own_draw,
            ordering: if has_long_leases { Ordering::Partition } else { ordering },
            concurrency,
            max_pending: if has_bursts { 4_000 } else { draw.pick(&[1, 20, 1_000]) },
            rarity: if has_bursts { draw.pick(&[100, 1_000]) } else { draw.pick(&[1, 4, 30]) },
            burst: if has_bursts { 2_000 } else { 80 },
            has_long_leases,
            has_dead_letters: draw.one_in(2),
            troubled: TroubledPartitions::drawn(seed, partitions as u32, concurrency),
            history: Mutex::default(),
        });
        let mut faults = FAULTS.to_vec();
        if trial.has_dead_letters {
            cluster.create_topic(DEAD_LETTERS, draw.between(1, 2) as u32).expect("the topic is new");
            faults.extend(DEAD_LETTER_FAULTS);
            let watcher = trial.clone();
            tokio::spawn(async move {
                loop {
                    sleep(Duration::from_millis(20)).await;
                    watcher.check_commits();
                }
            });
        }
        let mut members: Vec<_> = (0..draw.between(1, 3)).map(|_| trial.member(scene, protocol)).collect();
        trial.check_starvation().await?;
        for _ in 0..12 {
            trial.produce(draw.below(partitions) as u32, keys);
            sleep(trial.millis(&[5, 200, 1_500])).await;
            let consumer = members[0].0.clone();
            let assigned = consumer.assignment();
            // A fault has no effect if it races with a rebalance.
            match trial.count(draw.pick(&faults)) {
                "restart" => {
                    trial.stop(members.remove(0)).await?;
                    members.push(trial.member(scene, protocol));
                }
                "pause" => {
                    drop(consumer.pause(&assigned));
                    sleep(trial.millis(&[1, 700])).await;
                    drop(consumer.resume(&consumer.paused()));
                }
                "seek" => {
                    crate::scene::allow_interrupted_replays(&consumer);
                    drop(assigned.first().map(|partition| consumer.seek(partition, 0)));
                }
                "cut connections" => drop(cluster.cut_connections(None)),
                "lost commit reply" => drop(cluster.lose_reply("BATCH_COMMIT", 1)),
                "dead-letter leader killed" => trial.kill_dead_letter_leader(),
                "dead-letter leader moved" => drop(cluster.move_leader(DEAD_LETTERS, 0, draw.below(3) as usize)),
                "lost publish reply" => drop(cluster.lose_reply("BATCH", 1)),
                "refused publish" => drop(cluster.fail_next("BATCH", draw.pick(&[1, 8]), "replication_unavailable")),
                _ => drop(cluster.move_coordinator("g", draw.below(3) as usize)),
            }
        }
        trial.history().is_settling = true;
        let deadline = Instant::now() + Duration::from_secs(180);
        let total = |offsets: BTreeMap<u32, u64>| offsets.values().sum::<u64>();
        while total(cluster.committed("g", "t")) < total(cluster.end_offsets("t")) {
            if Instant::now() > deadline {
                return Err(format!("commits stalled at {:?}", cluster.committed("g", "t")));
            }
            sleep(Duration::from_millis(200)).await;
        }
        for member in members {
            trial.stop(member).await?;
        }
        if trial.has_dead_letters {
            trial.check_commits();
            trial.check_dead_letters(scene).await?;
        }
        let history = std::mem::take(&mut *trial.history());
        let lost = history.unfinished.iter().find(|(_, offsets)| !offsets.is_empty());
        history.violation.or(lost.map(|lost| format!("records were lost: {lost:?}"))).map_or(Ok(history.counts), Err)
    })
}
