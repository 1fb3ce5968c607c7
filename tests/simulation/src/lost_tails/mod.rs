//! Seeded runs in which brokers lose the ends of their logs, and move leaders and coordinators routinely.
//!
//! Three runs in four repeat one value. Members pause, restarted brokers serve outdated copies, a third of the runs
//! have jobs with `stop_at_end`, and a fifth lose up to 1,200 records at once.

mod ledger;
mod member;
mod positions;
mod reports;
mod traffic;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use cursus_embedded::{Cluster, Options, WireVersion};
use cursus_wire::batch::RecordDetails;
use tokio::time::{Instant, sleep};

use crate::draw::Draw;
use crate::handlers::HandlerOutcome;
use crate::scene::{Scene, play};
use ledger::{Content, Ledger};
use member::Member;
use traffic::Traffic;

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(180);

/// The faults of every run. Only some runs have member restarts, stale leaders, jobs and lost tails.
const FAULTS: [&str; 6] =
    ["broker restart", "network partition", "pause", "half-open connections", "control record", "coordinator move"];

/// Where a run's logs repeat a value: nowhere, periodically, at random, or in long series.
const PINGS: [fn(&Draw, u64) -> bool; 4] =
    [|_, _| false, |_, offset| offset % 4 == 3, |draw, _| draw.one_in(2), |draw, _| !draw.one_in(10)];

struct Trial {
    cluster: Cluster,
    draw: Draw,
    /// How long a restarted broker serves nothing.
    recovery: Duration,
    partitions: u32,
    members: u64,
    has_jobs: bool,
    largest_loss: u64,
    protocol: &'static str,
    /// Whether the record at an offset has the repeated value.
    is_ping: fn(&Draw, u64) -> bool,
    ledger: Arc<Mutex<Ledger>>,
    traffic: Arc<Traffic>,
    /// The start of the run, if its events are printed.
    traced_since: Option<Instant>,
}

impl Trial {
    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().expect("the checks do not panic")
    }

    #[allow(clippy::print_stderr)]
    fn trace(&self, event: fmt::Arguments<'_>) {
        if let Some(start) = self.traced_since {
            let committed = self.cluster.committed("g", "t");
            eprintln!("{:>8.3} {event}; committed {committed:?}", start.elapsed().as_secs_f64());
        }
    }

    async fn wait(&self, choices: &[u64]) {
        sleep(Duration::from_millis(self.draw.pick(choices))).await;
    }

    fn any_partition(&self) -> u32 {
        self.draw.below(self.partitions.into()) as u32
    }

    fn any_broker(&self) -> usize {
        self.draw.below(self.cluster.brokers().len() as u64) as usize
    }

    fn is_next_a_job(&self) -> bool {
        self.has_jobs && self.draw.one_in(2)
    }

    fn produce(&self, partition: u32, count: u64) {
        let mut ledger = self.ledger();
        for _ in 0..count {
            let is_ping = (self.is_ping)(&self.draw, ledger.end(partition));
            let id = ledger.write(partition, if is_ping { Content::Ping } else { Content::Unique });
            let value = if is_ping { "ping".to_owned() } else { id.to_string() };
            let mut details = RecordDetails::default();
            details.producer_epoch = Some(id as i64);
            self.cluster.produce_record("t", partition, ("", value), details).expect("the topic exists");
        }
        self.trace(format_args!("partition {partition} grows to {}", ledger.end(partition)));
    }

    /// Loses a partition's tail with a crash, an election or a restart too quick for a failover. New records may arrive
    /// before any consumer can reconnect.
    async fn lose_tail(&self, partition: u32) {
        let leader = self.cluster.leader("t", partition).expect("the topic exists");
        let is_down = self.draw.one_in(2) && self.cluster.kill_broker(leader).await.is_ok();
        let lost = self.draw.pick(&[1, 10, 40, self.largest_loss]);
        let end = self.ledger().end(partition).saturating_sub(lost);
        self.ledger().lose_tail(partition, end);
        self.trace(format_args!("partition {partition} is truncated to {end}"));
        self.cluster.lose_tail("t", partition, end).expect("the topic exists");
        if self.draw.one_in(3) {
            self.cluster.move_leader("t", partition, self.any_broker()).expect("the broker exists");
        }
        self.produce(partition, self.draw.pick(&[0, 0, lost / 2, lost, lost + 5]));
        if is_down {
            self.wait(&[50, 2_000, 7_000]).await;
            self.cluster.restart_broker(leader).await.expect("the broker is down");
        }
    }

    /// Restarts a leader whose partition has grown elsewhere. Returns as it begins to serve its outdated copy.
    async fn restart_after_failover(&self, partition: u32) {
        // New members ask this broker first.
        let broker = 0;
        self.cluster.move_leader("t", partition, broker).expect("the broker exists");
        self.cluster.kill_broker(broker).await.expect("the broker is running");
        self.produce(partition, 20);
        self.wait(&[7_000, 15_000]).await;
        self.cluster.restart_broker(broker).await.expect("the broker is down");
        sleep(self.recovery).await;
    }

    /// Waits for each job to end, and replaces it with a member that stays.
    async fn finish_jobs(self: &Arc<Self>, scene: &Scene, members: &mut [Member]) -> Result<(), String> {
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        for member in members.iter_mut().filter(|member| member.consumer.settings().stop_at_end()) {
            while !member.has_ended() {
                if Instant::now() > deadline {
                    return Err(format!("a job did not end: {:?}", member.consumer.health().reason));
                }
                sleep(Duration::from_millis(500)).await;
            }
            member.restart(self, scene, false).await?;
        }
        Ok(())
    }

    async fn apply(self: &Arc<Self>, fault: &str, scene: &Scene, members: &mut [Member]) -> Result<(), String> {
        let (partition, broker) = (self.any_partition(), self.any_broker());
        self.trace(format_args!("{fault}"));
        match fault {
            "lost tail" => self.lose_tail(partition).await,
            "member restart" | "stale leader" => {
                if fault == "stale leader" {
                    self.restart_after_failover(partition).await;
                }
                let index = self.draw.below(members.len() as u64) as usize;
                members[index].restart(self, scene, self.is_next_a_job()).await?;
            }
            "broker restart" => {
                self.cluster.kill_broker(broker).await.expect("the broker is running");
                self.wait(&[50, 2_000, 7_000]).await;
                self.cluster.restart_broker(broker).await.expect("the broker is down");
            }
            "network partition" => {
                scene.isolate(broker as u16);
                if self.draw.one_in(3) && self.ledger().has_losses() {
                    self.lose_tail(partition).await;
                }
                self.wait(&[500, 4_000]).await;
                scene.heal();
            }
            "pause" => {
                let consumer = &members[0].consumer;
                drop(consumer.pause(&consumer.assignment()));
                if self.draw.one_in(2) && self.ledger().has_losses() {
                    self.produce(partition, 20);
                    self.lose_tail(partition).await;
                }
                self.wait(&[10, 3_000]).await;
                drop(consumer.resume(&consumer.paused()));
            }
            "half-open connections" => scene.forget_connections(),
            "control record" => {
                self.ledger().write(partition, Content::Control);
                self.cluster.append_marker("t", partition).expect("the topic exists");
            }
            _ => self.cluster.move_coordinator("g", broker).expect("the broker exists"),
        }
        Ok(())
    }

    /// Writes past every lost offset, and waits until all records are processed and committed.
    async fn settle(&self) -> Result<(), String> {
        self.wait(&[0, 15_000]).await;
        let committed = self.cluster.committed("g", "t");
        for partition in 0..self.partitions {
            let highest = self.ledger().highest_end(partition);
            let end = self.ledger().end(partition);
            self.produce(partition, highest - end + 1);
        }
        let deadline = Instant::now() + RECOVERY_TIMEOUT;
        loop {
            let ends = self.cluster.end_offsets("t");
            let uncommitted = (self.cluster.committed("g", "t") != ends).then(|| format!("{ends:?} was not committed"));
            let Some(problem) = self.ledger().missing().or(uncommitted) else { return Ok(()) };
            if Instant::now() > deadline {
                return Err(format!("{problem}; the committed offsets were {committed:?} when the faults ended"));
            }
            sleep(Duration::from_millis(500)).await;
        }
    }
}

/// Runs one seed. It checks that every record that survives is processed, whatever its offset, that a consumer goes back
/// only as far as a lost tail justifies, and that jobs end neither early nor never.
/// With `is_traced`, it prints the events on standard error.
///
/// # Errors
///
/// A description of the first violation.
pub fn run_lost_tails(seed: u64, wire_version: WireVersion, is_cooperative: bool, is_traced: bool) -> HandlerOutcome {
    let draw = Draw::seeded(seed);
    let options = if draw.one_in(2) { Options::realistic() } else { Options::default() };
    let mut config = Options { brokers: draw.pick(&[1, 3, 3]), ..options };
    (config.wire_version, config.cooperative_groups) = (wire_version, is_cooperative);
    config.stale_leadership = Duration::from_secs(1);
    let recovery = config.recovery;
    // Only long logs and losses reach the bound on repeats.
    let is_long = draw.one_in(5);
    play(config, async |scene| {
        let ledger = Arc::default();
        let traffic = Arc::new(Traffic::new(scene.cluster.clone(), Arc::clone(&ledger), is_traced.then(Instant::now)));
        scene.tap(traffic.clone());
        let trial = Arc::new(Trial {
            cluster: scene.cluster.clone(),
            draw: draw.fork(),
            recovery,
            members: draw.between(1, 3),
            has_jobs: draw.one_in(3),
            largest_loss: if is_long { 1_200 } else { 300 },
            partitions: if !is_long && draw.one_in(16) { 30 } else { draw.between(1, 4) as u32 },
            protocol: if is_cooperative { "cooperative" } else { "classic" },
            is_ping: draw.pick(&PINGS),
            ledger,
            traffic,
            traced_since: is_traced.then(Instant::now),
        });
        scene.cluster.create_topic("t", trial.partitions).expect("the topic is new");
        let pace = Duration::from_millis(draw.pick(&[0, 100]));
        scene.cluster.pace_streams(pace).expect("the cluster is running");
        let lengths = if is_long { [60, 1_500, 1_500, 1_500] } else { [5, 60, 60, 400] };
        (0..trial.partitions).for_each(|partition| trial.produce(partition, draw.pick(&lengths)));
        let mut members: Vec<_> =
            (0..trial.members).map(|_| Member::start(&trial, scene, trial.is_next_a_job())).collect();
        let mut faults = FAULTS.to_vec();
        if draw.one_in(2) {
            faults.extend(["member restart", "stale leader"]);
        }
        if !draw.one_in(8) {
            faults.extend(["lost tail"; 3]);
        }
        let mut counts = BTreeMap::new();
        for _ in 0..12 {
            trial.produce(trial.any_partition(), draw.between(1, 60));
            trial.wait(&[5, 300, 2_000, 6_000]).await;
            if draw.one_in(2) {
                *counts.entry("leader move").or_default() += 1;
                scene.cluster.move_leader("t", trial.any_partition(), trial.any_broker()).expect("the broker exists");
            }
            let fault = draw.pick(&faults);
            *counts.entry(fault).or_default() += 1;
            trial.apply(fault, scene, &mut members).await?;
            for member in members.iter_mut().filter(|member| member.has_ended()) {
                *counts.entry("job that reached its end").or_default() += u64::from(member.consumer.reached_end());
                member.restart(&trial, scene, true).await?;
            }
        }
        trial.finish_jobs(scene, &mut members).await?;
        trial.settle().await?;
        let mut truncations = 0;
        for member in &mut members {
            truncations += member.stop().await?;
        }
        let mut ledger = trial.ledger();
        if truncations > 0 && !ledger.has_losses() && !ledger.has_lagging_leaders() {
            return Err("a consumer reported a truncated log, although no tail was lost".to_owned());
        }
        let (identical, different) = ledger.count_skipped();
        counts.insert("truncation reported", truncations);
        counts.insert("record processed at a reused offset", ledger.count_processed_at_reused_offsets());
        counts.insert("record skipped and excused, identical to the one processed at its offset", identical);
        counts.insert("record skipped and excused, with new content", different);
        let (caught_up, bounded) = ledger.count_skipped_by_bounds();
        counts.insert("skip before the lowest end of a log that caught up", caught_up);
        counts.insert("skip beyond the bound of 500 repeats", bounded);
        ledger.violation.take().map_or(Ok(counts), Err)
    })
}
